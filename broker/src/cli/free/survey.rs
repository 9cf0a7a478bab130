//! Collects the suggested ways to free space on every broker, and merges duplicates.

use std::collections::BTreeSet;

use admin::client::Admin;
use admin::terminal::Failures;
use anyhow::Context as _;
use futures::future::join_all;
use serde::Serialize;

use super::disks::{self, Disk, Place};
use crate::cli::advice::{self, BrokerAdvice, Suggestion};
use crate::cli::connection::CommandConfig;
use crate::cli::describe;

/// The timeout for one broker's advice, as a multiple of the request timeout. Gathering it takes several requests
/// in sequence, each of which may time out.
const STEPS: u32 = 4;

#[derive(Default, Serialize)]
pub(super) struct Survey {
    pub(super) directories: Vec<Disk>,
    /// The ways to free space, the least harmful first.
    pub(super) options: Vec<Choice>,
    pub(super) notes: Vec<Note>,
    #[serde(skip)]
    pub(super) failures: Failures,
}

/// A suggested command, with the space that it frees in each log directory.
#[derive(Clone, Serialize)]
pub(super) struct Choice {
    #[serde(flatten)]
    pub(super) suggestion: Suggestion,
    pub(super) directories: Vec<Gain>,
}

/// The space that a suggested command frees in one log directory.
#[derive(Clone, Serialize)]
pub(super) struct Gain {
    #[serde(flatten)]
    pub(super) place: Place,
    pub(super) freed_bytes: u64,
    pub(super) freed_inodes: u64,
}

#[derive(Serialize)]
pub(super) struct Note {
    pub(super) brokers: BTreeSet<i32>,
    pub(super) text: String,
}

impl Survey {
    pub(super) async fn take(admin: &Admin, is_for_script: bool, topics: &[String]) -> anyhow::Result<Self> {
        let mut survey = Self::default();
        survey.directories = disks::measure(admin, &mut survey.failures).await?;

        let mut brokers = admin.cluster().await?.brokers;
        brokers.retain(|broker| survey.directories.iter().any(|disk| disk.place.broker == broker.id.0));
        let config = CommandConfig::from(admin.options());
        let gathered = brokers.iter().map(async |broker| {
            let gather = async {
                advice::gather(
                    &config.connect(&broker.address, "plimsoll-free").await?,
                    is_for_script,
                    topics,
                )
                .await
            };
            tokio::time::timeout(admin.options().timeout() * STEPS, gather)
                .await
                .context("its advice timed out")?
        });
        for (broker, advice) in brokers.iter().zip(join_all(gathered).await) {
            match advice {
                Ok(advice) => survey.add(broker.id.0, advice),
                Err(error) => survey.failures.add(format_args!("broker {}", broker.id), describe(&error)),
            }
        }
        survey.options.sort_by_key(|choice| choice.suggestion.risk);
        Ok(survey)
    }

    fn add(&mut self, broker: i32, advice: BrokerAdvice) {
        for directory in advice.directories {
            for suggestion in directory.options {
                self.add_option(Place { broker, path: directory.path.clone() }, suggestion);
            }
            for text in directory.notes {
                match self.notes.iter_mut().find(|note| note.text == text) {
                    Some(note) => drop(note.brokers.insert(broker)),
                    None => self.notes.push(Note { brokers: [broker].into(), text }),
                }
            }
        }
    }

    pub(super) fn add_option(&mut self, place: Place, suggestion: Suggestion) {
        let gain = Gain { place, freed_bytes: suggestion.freed_bytes, freed_inodes: suggestion.freed_inodes };
        let is_same = |choice: &&mut Choice| {
            choice.suggestion.risk == suggestion.risk
                && choice.suggestion.invocation.is_like(&suggestion.invocation)
        };
        let Some(choice) = self.options.iter_mut().find(is_same) else {
            return self.options.push(Choice { suggestion, directories: vec![gain] });
        };
        choice.suggestion.freed_bytes += gain.freed_bytes;
        choice.suggestion.freed_inodes += gain.freed_inodes;
        choice.suggestion.is_unread_incomplete |= suggestion.is_unread_incomplete;
        choice.directories.push(gain);
    }

    pub(super) fn full(&self) -> impl Iterator<Item = &Disk> {
        self.directories.iter().filter(|disk| disk.is_full())
    }
}
