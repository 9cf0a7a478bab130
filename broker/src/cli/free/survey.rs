//! Collects the suggested ways to free space on every broker, and merges those that are alike.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use admin::client::Admin;
use admin::terminal::Failures;
use futures::future::join_all;
use serde::Serialize;

use super::allowance::Allowances;
use super::disks::{self, Disk, Place};
use super::merge::{Merged, merge};
use crate::cli::advice::{self, Style, Suggestion};
use crate::cli::describe;
use crate::pressure::advice::usage::Freed;
use crate::pressure::advice::{Action, Middles, Remedy, WorkKind};
use crate::pressure::report::DirectoryPressure;

#[derive(Default, Serialize)]
pub(super) struct Survey {
    pub(super) directories: Vec<Disk>,
    /// The ways to free space, the least harmful first.
    pub(super) options: Vec<Choice>,
    pub(super) under_way: Vec<UnderWay>,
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

/// Work that frees space in a log directory without any further command.
#[derive(Clone, Serialize)]
pub(super) struct UnderWay {
    #[serde(flatten)]
    pub(super) gain: Gain,
    pub(super) topic: String,
    pub(super) description: String,
    #[serde(skip)]
    pub(super) kind: WorkKind,
}

#[derive(Serialize)]
pub(super) struct Note {
    pub(super) brokers: BTreeSet<i32>,
    pub(super) text: String,
}

impl Gain {
    fn new(place: &Place, freed: Freed) -> Self {
        Self { place: place.clone(), freed_bytes: freed.bytes, freed_inodes: freed.inodes }
    }

    pub(super) const fn freed(&self) -> Freed {
        Freed { bytes: self.freed_bytes, inodes: self.freed_inodes }
    }

    pub(super) fn disk<'a>(&self, disks: &'a [Disk]) -> Option<&'a Disk> {
        disks.iter().find(|disk| disk.place == self.place)
    }
}

impl Survey {
    /// Surveys the `largest` topics of each directory. If there are `topics`, it lists only the options for them.
    pub(super) async fn take(
        admin: &Admin,
        is_for_script: bool,
        topics: &[String],
        largest: usize,
        allowances: &Allowances,
        middles: &mut Middles,
    ) -> anyhow::Result<Self> {
        let mut survey = Self::default();
        let brokers = disks::read_brokers(admin, &mut survey.failures).await?;
        survey.directories = brokers.iter().flat_map(Disk::all_of).collect();
        for disk in survey.directories.iter().filter(|disk| disk.is_need_unknown) {
            survey
                .failures
                .add(&disk.place, "the broker cannot measure how much space it needs; see the broker's log");
        }
        let (facts, advised) = advice::gather(admin, &brokers, topics, largest, middles).await?;

        let mut remedies = Vec::new();
        for (broker, advised) in brokers.iter().zip(advised) {
            let id = broker.report.broker;
            let connection = broker.client.connection();
            let advised =
                survey.failures.check(format_args!("broker {id}"), advised.map_err(|it| describe(&it)));
            for (directory, advice) in advised.into_iter().flatten() {
                let place = Place { broker: id, path: directory.path.clone() };
                for text in advice::explanations(&advice, &Style { connection: &connection, is_for_script }) {
                    survey.add_note(id, text);
                }
                survey.under_way.extend(advice.work.iter().map(|work| UnderWay {
                    gain: Gain::new(&place, Freed::bytes(work.bytes)),
                    topic: work.topic.clone(),
                    description: advice::describe_work(work),
                    kind: work.kind,
                }));

                let are_inodes_short =
                    broker.pressure_of(directory).is_some_and(DirectoryPressure::is_short_of_inodes);
                let is_wanted = |it: &Remedy| {
                    topics.is_empty() || topics.contains(&it.topic) || it.action == Action::ReleaseHold
                };
                remedies.extend(advice.remedies.into_iter().filter(is_wanted).map(|remedy| Merged {
                    directories: vec![Gain::new(&place, remedy.freed)],
                    remedy,
                    connection: connection.clone(),
                    are_inodes_short,
                }));
            }
        }

        let mut merged = merge(remedies, &survey.directories, |disk| allowances.has_had_enough(disk));
        merged.sort_by_cached_key(|it| (it.remedy.rank(&facts.inventory), Reverse(it.remedy.freed.bytes)));
        let options =
            merged.into_iter().map(async |Merged { remedy, connection, are_inodes_short, directories }| {
                let style = Style { connection: &connection, is_for_script };
                let suggestion = Suggestion::new(&remedy, &facts.inventory, &style, are_inodes_short);
                Choice { suggestion: suggestion.with_undo(admin).await, directories }
            });
        survey.options = join_all(options).await;
        Ok(survey)
    }

    fn add_note(&mut self, broker: i32, text: String) {
        match self.notes.iter_mut().find(|note| note.text == text) {
            Some(note) => drop(note.brokers.insert(broker)),
            None => self.notes.push(Note { brokers: [broker].into(), text }),
        }
    }

    pub(super) fn full(&self) -> impl Iterator<Item = &Disk> {
        self.directories.iter().filter(|disk| disk.is_full())
    }
}
