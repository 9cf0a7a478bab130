//! Ranks the ways to free space in one log directory, from harmless to destructive.

pub(crate) mod groups;
pub(crate) mod holders;
pub(crate) mod superseded;
#[cfg(test)]
mod tests;
mod topic;
pub(crate) mod usage;

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

use serde::Serialize;
use wire::ids::{BrokerId, TopicPartition};

use super::moves::plan::Candidate;
pub(crate) use super::moves::plan::{Target, Targets};
use crate::coordinators::internal_topics::is_internal;
use groups::{GroupOffsets, Unread};
use holders::Holders;
use topic::TopicAdvisor;
use usage::{Freed, OpenTransaction, ReplicaUsage};

/// The advice considers this many of a directory's top topics, ranked by size and by segment count.
pub(crate) const TOPICS_MAX: usize = 5;
/// The maximum number of replica moves that the advice suggests.
const MOVES_MAX: usize = 5;

/// The facts about the cluster that the advice is based on.
#[derive(Clone, Debug, Default)]
pub(crate) struct Snapshot {
    /// The replicas of the topics under consideration, on all brokers that responded.
    pub(crate) replicas: Vec<ReplicaUsage>,
    pub(crate) assignments: HashMap<TopicPartition, Vec<BrokerId>>,
    /// The log directories that could receive replicas from the broker that is short of space.
    pub(crate) targets: Targets,
    pub(crate) groups: GroupOffsets,
    pub(crate) holders: Holders,
}

/// The kind of data that is lost by an action that frees space. The variants are ordered from least to most harmful.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, clap::ValueEnum)]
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
    Compact {
        has_lag: bool,
    },
    /// Sends DeleteRecords. Holds each partition's index and new log start offset.
    DeleteRecords(Vec<(i32, i64)>),
    ConfirmRemoval {
        partition: i32,
    },
    Retain {
        bytes: u64,
        is_only_compacted: bool,
    },
    DeleteTopic,
}

/// One way to free space. Its estimates assume that no other remedy is applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Remedy {
    pub(crate) risk: Risk,
    pub(crate) topic: String,
    pub(crate) action: Action,
    pub(crate) freed: Freed,
    pub(crate) is_lower_bound: bool,
    pub(crate) unread: Vec<Unread>,
    /// Whether the list of groups that would lose unread records, or their counts, may be incomplete.
    pub(crate) is_unread_incomplete: bool,
}

/// A remark in the advice: what else uses disk space, or why a usual way to free space is not suggested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Note {
    NoRoomElsewhere,
    /// The topic's cleanup policy is only `compact`, so retention does not apply to it.
    OnlyCompacted(String),
    /// The topic has the given number of bytes in active segments, which compaction does not clean.
    NotRolled(String, u64),
    /// Lowering retention would not help: it deletes whole segments, and the topic's oldest are too large.
    LargeSegments(String),
    /// The topic cannot be compacted, because `log.cleaner.enable` is off.
    CleanerOff(String),
    Damaged(TopicPartition),
    /// An open transaction blocks compaction and tiering from its first record onward.
    OpenTransaction {
        partition: TopicPartition,
        transaction: OpenTransaction,
        held_bytes: u64,
    },
    /// The replica leaves the directory when its reassignment completes.
    Leaving(TopicPartition),
    /// An internal topic uses a large part of the directory. Holds the topic's name and its size in bytes.
    Internal(String, u64),
    /// The number of bytes on the filesystem that are used by files other than the broker's logs.
    OtherFiles(u64),
    /// Local segments cannot be offloaded to remote storage. Holds the reason.
    RemoteStorageFails(String),
}

/// The suggested ways to free space in one log directory, with explanatory notes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Advice {
    pub(crate) remedies: Vec<Remedy>,
    pub(crate) notes: Vec<Note>,
}

impl Snapshot {
    pub(crate) fn advise(&self, directory: &Path, is_saturated: bool) -> Advice {
        let is_here = |replica: &&ReplicaUsage| {
            replica.broker == self.targets.source.0 && replica.directory == directory
        };
        // Set internal topics aside, because deleting from them would lose committed offsets and transaction
        // state.
        let (internal, here): (Vec<_>, Vec<_>) =
            self.replicas.iter().filter(is_here).partition(|it| is_internal(&it.topic));
        let mut advice = Advice { remedies: self.moves(directory, here.clone()), notes: Vec::new() };
        if advice.remedies.is_empty() {
            advice.notes.push(Note::NoRoomElsewhere);
        }
        for replica in internal.into_iter().filter(|replica| !replica.damage.is_empty()) {
            advice.notes.push(Note::Damaged(TopicPartition::new(&replica.topic, replica.partition)));
            advice.remedies.extend(topic::drop_damaged(replica));
        }
        self.holders.advise(self.targets.source.0, directory, is_saturated, &mut advice);

        let mut topics = BTreeMap::<&str, Vec<_>>::new();
        for replica in here {
            topics.entry(&replica.topic).or_default().push(replica);
        }
        for (topic, here) in topics {
            TopicAdvisor { snapshot: self, topic, here, is_saturated }.advise(&mut advice);
        }
        let counts_inodes = self.holders.short_of_inodes.iter().any(|short| short == directory);
        let gain = |remedy: &Remedy| if counts_inodes { remedy.freed.inodes } else { remedy.freed.bytes };
        let is_useful = |it: &Remedy| it.freed != Freed::default() || it.action == Action::ReleaseHold;
        advice.remedies.retain(is_useful);
        // Rank cancelling an incoming move or ending a `plimsoll hold` ahead of moving other replicas away.
        let is_undoing = |it: &Remedy| matches!(it.action, Action::CancelMove { .. } | Action::ReleaseHold);
        advice
            .remedies
            .sort_by_key(|it| (it.risk, !is_undoing(it), !it.unread.is_empty(), Reverse(gain(it))));
        advice
    }

    /// Suggests moving the largest replicas, such that the targets have room for all the moves together.
    fn moves(&self, directory: &Path, mut here: Vec<&ReplicaUsage>) -> Vec<Remedy> {
        let source = self.targets.source;
        let mut targets = self.targets.leaving(directory);
        here.retain(|replica| {
            !replica.is_detached()
                && (replica.segments.is_empty() || replica.size_bytes() > 0)
                && replica.damage.is_empty()
                && !self.holders.is_moving(&replica.topic, replica.partition)
        });
        here.sort_by_key(|replica| Reverse(replica.space().bytes));
        let plan = |replica: &ReplicaUsage| {
            let partition = TopicPartition::new(&replica.topic, replica.partition);
            let replicas = self.assignments.get(&partition)?.clone();
            let candidate =
                Candidate { partition, bytes: replica.space().bytes.max(replica.size_bytes()), replicas };
            let target = targets.reserve(&candidate)?;
            let replicas =
                candidate.replicas.iter().map(|id| if *id == source { target.broker } else { *id }).collect();
            let action = Action::Move { partition: replica.partition, target, replicas };
            Some(Remedy::new(Risk::Lossless, &replica.topic, action, replica.space()))
        };
        here.into_iter().filter_map(plan).take(MOVES_MAX).collect()
    }
}

impl Remedy {
    pub(crate) fn new(risk: Risk, topic: &str, action: Action, freed: Freed) -> Self {
        let topic = topic.to_owned();
        let unread = Vec::new();
        Self { risk, topic, action, freed, is_lower_bound: false, unread, is_unread_incomplete: false }
    }
}
