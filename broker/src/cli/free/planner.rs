//! Turns the brokers' remedies into the cluster's options, also after moves that are only assumed. No I/O.

use std::cmp::Reverse;
use std::collections::HashMap;

use admin::loss::Inventory;
use wire::ids::BrokerId;

use super::allowance::Allowances;
use super::choice::{Choice, Gain};
use super::disks::{Disk, Place};
use super::merge::{Merged, merge};
use crate::cli::advice::{Style, Suggestion};
use crate::pressure::advice::{Need, Remedy, Snapshot};

/// The facts that a survey has gathered.
#[derive(Default)]
pub(super) struct Planner {
    pub(super) inventory: Inventory,
    pub(super) brokers: HashMap<i32, BrokerFacts>,
    pub(super) is_for_script: bool,
}

pub(super) struct BrokerFacts {
    pub(super) snapshot: Snapshot,
    /// The options with which a command connects to the broker.
    pub(super) connection: Vec<String>,
}

impl Planner {
    /// The options that carry out the remedies of each directory, the least harmful first.
    pub(super) fn options(
        &self,
        advised: Vec<(Place, Vec<Remedy>)>,
        disks: &[Disk],
        allowances: &Allowances,
    ) -> Vec<Choice> {
        let mut all = Vec::new();
        for (place, remedies) in advised {
            let Some(broker) = self.brokers.get(&place.broker) else { continue };
            all.extend(remedies.into_iter().map(|remedy| Merged {
                directories: vec![Gain::new(&place, remedy.freed)],
                remedy,
                connection: broker.connection.clone(),
                are_inodes_short: broker.snapshot.holders.short_of_inodes.contains(&place.path),
            }));
        }
        let mut merged = merge(all, disks, |disk| allowances.has_had_enough(disk));
        merged.sort_by_cached_key(|it| (it.remedy.rank(&self.inventory), Reverse(it.remedy.freed.bytes)));
        let options =
            merged.into_iter().map(|Merged { remedy, connection, are_inodes_short, directories }| {
                let style = Style { connection: &connection, is_for_script: self.is_for_script };
                Choice {
                    suggestion: Suggestion::new(&remedy, &self.inventory, &style, are_inodes_short),
                    directories,
                }
            });
        options.collect()
    }

    /// The options for the present needs of `disks`.
    pub(super) fn plan(&self, disks: &[Disk], allowances: &Allowances) -> Vec<Choice> {
        let advised = disks.iter().filter(|disk| disk.is_short()).filter_map(|disk| {
            let snapshot = &self.brokers.get(&disk.place.broker)?.snapshot;
            let need = Need {
                is_saturated: disk.is_full(),
                missing: disk.needed(),
                deleted_bytes: disk.deleted_bytes,
            };
            Some((disk.place.clone(), snapshot.advise(&self.inventory, &disk.place.path, need).remedies))
        });
        self.options(advised.collect(), disks, allowances)
    }

    pub(super) fn assume_deleted_logs_gone(&mut self) {
        for BrokerFacts { snapshot, .. } in self.brokers.values_mut() {
            if let Some(later) = snapshot.targets.after_deletions() {
                snapshot.targets = later;
            }
        }
    }

    pub(super) fn assume_moved(&mut self, Choice { suggestion, directories }: &Choice) {
        for gain in directories {
            for broker in self.brokers.values_mut() {
                broker.snapshot.assume_moved(
                    BrokerId(gain.place.broker),
                    &suggestion.topic,
                    &suggestion.action,
                );
            }
        }
    }
}
