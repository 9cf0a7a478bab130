//! One way to free space, and what it deletes.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;

use admin::loss::{Inventory, Loss};
use admin::terminal::Failures;
use serde::Serialize;
use wire::ids::{BrokerId, TopicPartition};

use super::Target;
use super::usage::Freed;

/// The kind of data that is lost by an action that frees space. The variants are ordered from least to most harmful.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Risk {
    Lossless,
    SupersededRecords,
    ConsumedRecords,
    DamagedRecords,
    RemovedSegments,
    OldestRecords,
    AllRecords,
    StrayLog,
    WholeTopic,
}

/// An operation that frees space.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Moves a replica. `replicas` is the partition's assignment after the move.
    Move {
        partition: i32,
        target: Target,
        replicas: Vec<BrokerId>,
        /// The space that the new replica takes once it has caught up.
        copied_bytes: u64,
    },
    /// Cancels the move of a replica into the directory.
    CancelMove {
        partition: i32,
    },
    /// Resumes the operations that an operator paused with `plimsoll hold`.
    ReleaseHold,
    /// Drops corrupt records. `offsets` has the first and the last offset of each damaged range.
    DropDamaged {
        partition: i32,
        offsets: Vec<(i64, i64)>,
    },
    DeleteStray(PathBuf),
    /// Enables tiered storage.
    Tier,
    /// Compacts a topic with these partitions, whatever its share of new records.
    Compact(Vec<i32>),
    Trim(Trim),
    /// Releases the removed segments, which gives up `offsets`.
    ConfirmRemoval {
        partition: i32,
        offsets: Range<i64>,
    },
    /// Deletes a topic with these partitions.
    DeleteTopic(Vec<i32>),
}

impl Action {
    pub(crate) const fn trim(&self) -> Option<&Trim> {
        if let Self::Trim(trim) = self { Some(trim) } else { None }
    }
}

/// A deletion of the oldest records of some partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Trim {
    /// The new log start offset of each partition.
    pub(crate) offsets: BTreeMap<i32, i64>,
    /// Whether it deletes all that the directory has of the topic, however little is needed.
    pub(crate) is_emptying: bool,
    /// Whether it deletes every record of some partition.
    pub(crate) leaves_no_record: bool,
    /// Whether the topic's `cleanup.policy` lacks `delete`.
    pub(crate) is_only_compacted: bool,
    /// Whether it deletes records that are only in remote storage.
    pub(crate) deletes_remote: bool,
    /// The limits that would keep the topic at the size that remains.
    pub(crate) lasting: Option<Retention>,
}

/// Values for `retention.bytes` and `segment.bytes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Retention {
    pub(crate) size_bytes: u64,
    /// `None` if the segments are small enough.
    pub(crate) segment_bytes: Option<u64>,
}

/// One way to free space. Its estimates assume that no other remedy is applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Remedy {
    pub(crate) risk: Risk,
    pub(crate) topic: String,
    pub(crate) action: Action,
    pub(crate) freed: Freed,
    pub(crate) is_lower_bound: bool,
}

impl Remedy {
    pub(crate) fn new(risk: Risk, topic: &str, action: Action, freed: Freed) -> Self {
        Self { risk, topic: topic.to_owned(), action, freed, is_lower_bound: false }
    }

    /// The records that it deletes, on all brokers and in remote storage.
    pub(crate) fn loss(&self, inventory: &Inventory) -> Loss {
        let name = |partition: &i32| TopicPartition::new(&self.topic, *partition);
        match &self.action {
            Action::Move { .. } | Action::CancelMove { .. } | Action::ReleaseHold | Action::Tier => {
                Loss::default()
            }
            Action::Compact(partitions) => inventory.loss_of_all(partitions.iter().map(name)).at_most(),
            Action::Trim(trim) => {
                inventory.loss(trim.offsets.iter().map(|(it, offset)| (name(it), 0..*offset)))
            }
            Action::DropDamaged { partition, offsets } => inventory
                .loss_at_most(offsets.iter().map(|(first, last)| (name(partition), *first..last + 1))),
            Action::ConfirmRemoval { partition, offsets } => {
                inventory.loss_at_most([(name(partition), offsets.clone())])
            }
            Action::DeleteTopic(partitions) => inventory.loss_of_all(partitions.iter().map(name)),
            Action::DeleteStray(path) => {
                let mut unknown = Failures::default();
                unknown.add(path.display(), "no leader reports the offsets of a stray log");
                Loss::default().unless(&unknown)
            }
        }
    }

    /// The key that puts remedies in order: by risk, then those that undo an operator's action, then those that
    /// leave every key of a compacted topic, then by loss.
    pub(crate) fn rank(&self, inventory: &Inventory) -> (Risk, bool, bool, u64) {
        let is_undoing = matches!(self.action, Action::CancelMove { .. } | Action::ReleaseHold);
        let deletes_keys = self.action.trim().is_some_and(|trim| trim.is_only_compacted);
        (self.risk, !is_undoing, deletes_keys, self.loss(inventory).records_max().unwrap_or(u64::MAX))
    }

    /// Takes in the same remedy for another directory, and returns whether it is one. Two trims are alike only if
    /// they have the same partitions: one of others may be unnecessary once the first is done. The result has the
    /// higher offsets of the two.
    pub(crate) fn absorb(&mut self, other: &Self) -> bool {
        if (self.risk, &self.topic) != (other.risk, &other.topic) {
            return false;
        }
        match (&mut self.action, &other.action) {
            (Action::Trim(own), Action::Trim(theirs))
                if own.is_emptying == theirs.is_emptying
                    && (own.is_emptying || own.leaves_no_record == theirs.leaves_no_record)
                    && own.offsets.keys().eq(theirs.offsets.keys()) =>
            {
                for (partition, offset) in &theirs.offsets {
                    own.offsets
                        .entry(*partition)
                        .and_modify(|own| *own = (*offset).max(*own))
                        .or_insert(*offset);
                }
                own.leaves_no_record |= theirs.leaves_no_record;
                own.deletes_remote |= theirs.deletes_remote;
                own.lasting = own.lasting.min(theirs.lasting);
            }
            // These act on the files of one broker.
            (Action::DropDamaged { .. } | Action::DeleteStray(_) | Action::ConfirmRemoval { .. }, _) => {
                return false;
            }
            (own, theirs) if own == theirs => {}
            _ => return false,
        }
        self.freed = self.freed + other.freed;
        self.is_lower_bound |= other.is_lower_bound;
        true
    }
}
