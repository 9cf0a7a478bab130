//! Collects the suggested ways to free space on every broker.

use std::collections::BTreeSet;

use admin::client::Admin;
use admin::terminal::Failures;
use futures::future::join_all;
use serde::Serialize;

use super::allowance::Allowances;
use super::choice::{Choice, Gain, UnderWay};
use super::disks::{self, Disk, Place};
use super::planner::{BrokerFacts, Planner};
use crate::cli::advice::{self, Style};
use crate::cli::describe;
use crate::pressure::advice::Middles;
use crate::pressure::advice::usage::Freed;

#[derive(Default, Serialize)]
pub(super) struct Survey {
    pub(super) directories: Vec<Disk>,
    /// The ways to free space, the least harmful first.
    pub(super) options: Vec<Choice>,
    pub(super) under_way: Vec<UnderWay>,
    pub(super) notes: Vec<Note>,
    #[serde(skip)]
    pub(super) failures: Failures,
    #[serde(skip)]
    pub(super) planner: Planner,
}

#[derive(Serialize)]
pub(super) struct Note {
    pub(super) brokers: BTreeSet<i32>,
    pub(super) text: String,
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

        survey.planner = Planner { inventory: facts.inventory, is_for_script, ..Planner::default() };
        let mut remedies = Vec::new();
        for (broker, advised) in brokers.iter().zip(advised) {
            let id = broker.report.broker;
            let connection = broker.client.connection();
            let advised =
                survey.failures.check(format_args!("broker {id}"), advised.map_err(|it| describe(&it)));
            let Some((snapshot, advised)) = advised else { continue };
            for (directory, advice) in advised {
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
                remedies.push((place, advice.remedies));
            }
            survey.planner.brokers.insert(id, BrokerFacts { snapshot, connection });
        }

        let options = survey.planner.options(remedies, &survey.directories, allowances);
        survey.options = join_all(options.into_iter().map(|choice| choice.with_undo(admin))).await;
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
