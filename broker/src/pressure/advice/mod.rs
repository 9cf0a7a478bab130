//! Ranks the ways to free space in one log directory, from harmless to destructive.

pub(crate) mod holders;
mod remedy;
pub(crate) mod superseded;
#[cfg(test)]
mod tests;
mod topic;
mod trim;
pub(crate) mod usage;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use admin::loss::Inventory;
use wire::ids::{BrokerId, TopicPartition};

use super::moves::plan::Candidate;
pub(crate) use super::moves::plan::{Target, Targets};
use crate::coordinators::internal_topics::is_internal;
use holders::Holders;
pub(crate) use remedy::{Action, Remedy, Retention, Risk, Trim};
use topic::TopicAdvisor;
pub(crate) use topic::middle;
use usage::{Freed, OpenTransaction, ReplicaUsage, SplitQuery};

/// The advice considers this many of a directory's top topics, ranked by size and by segment count.
pub(crate) const TOPICS_MAX: usize = 5;
/// The maximum number of replica moves that the advice suggests.
const MOVES_MAX: usize = 5;

/// For each partition, the offset before which its records count as the oldest ones.
pub(crate) type Middles = BTreeMap<TopicPartition, i64>;

/// The facts about one broker that the advice is based on.
#[derive(Clone, Debug, Default)]
pub(crate) struct Snapshot {
    /// The broker's replicas of the topics under consideration.
    pub(crate) replicas: Vec<ReplicaUsage>,
    /// If there are any, the advice has remedies only for these topics.
    pub(crate) named_topics: Vec<String>,
    /// The brokers of every partition of those topics.
    pub(crate) assignments: BTreeMap<TopicPartition, Vec<BrokerId>>,
    /// The size of the largest replica of each of those partitions, on any broker.
    pub(crate) largest_bytes: BTreeMap<TopicPartition, u64>,
    pub(crate) middles: Middles,
    /// The log directories that could receive replicas from the broker.
    pub(crate) targets: Targets,
    /// The brokers that no assignment may name, because their directories are all cordoned.
    pub(crate) cordoned: BTreeSet<BrokerId>,
    pub(crate) holders: Holders,
}

/// What a directory needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Need {
    pub(crate) is_saturated: bool,
    /// What it lacks to come back online, or else to get below its high watermark.
    pub(crate) missing: Freed,
    /// The bytes of deleted and expired records that are still on the disk.
    pub(crate) deleted_bytes: u64,
}

impl Need {
    /// What a trim is to free: what is missing, and half as much again as headroom.
    pub(crate) const fn goal(self) -> Freed {
        self.missing.and_part(2)
    }
}

/// Work that frees space without any further command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Work {
    pub(crate) kind: WorkKind,
    /// Empty for deletions, which are counted for the whole directory.
    pub(crate) topic: String,
    pub(crate) bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum WorkKind {
    /// Deleted and expired records leave the disk.
    Deletion,
    /// The replicas here follow a trim at their leaders.
    Trim,
    /// The replica of this partition moves to another broker or directory.
    Move(i32),
    Upload,
    Compaction,
    /// Deleted logs leave another directory, which then has room for a replica of this one.
    RoomElsewhere,
}

impl Work {
    fn new(kind: WorkKind, topic: &str, bytes: u64) -> Self {
        Self { kind, topic: topic.to_owned(), bytes }
    }
}

/// A remark in the advice: what else uses disk space, or why a usual way to free space is not suggested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Note {
    NoRoomElsewhere,
    /// The topic's cleanup policy is only `compact`, so retention does not apply to it.
    OnlyCompacted(String),
    /// The topic has the given number of bytes in active segments, which compaction does not clean.
    NotRolled(String, u64),
    /// Compaction leaves the topic's records alone for `min.compaction.lag.ms`.
    CompactionLag(String),
    /// The topic cannot be compacted, because `log.cleaner.enable` is off.
    CleanerOff(String),
    Damaged(TopicPartition),
    /// An open transaction blocks compaction and tiering from its first record onward.
    OpenTransaction {
        partition: TopicPartition,
        transaction: OpenTransaction,
        held_bytes: u64,
    },
    /// The number of bytes in replicas of topics that the user cannot list.
    Unlisted(u64),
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
    pub(crate) work: Vec<Work>,
    pub(crate) notes: Vec<Note>,
    /// The split points that would make trims smaller.
    pub(crate) wanted_splits: Vec<SplitQuery>,
}

impl Snapshot {
    pub(crate) fn advise(&self, inventory: &Inventory, directory: &Path, need: Need) -> Advice {
        let is_here = |replica: &&ReplicaUsage| {
            replica.broker == self.targets.source.0 && replica.directory == directory
        };
        // Set internal topics aside, because deleting from them would lose committed offsets and transaction
        // state.
        let (internal, here): (Vec<_>, Vec<_>) =
            self.replicas.iter().filter(is_here).partition(|it| is_internal(&it.topic));
        let remedies = self.moves(&self.targets, directory, here.clone(), need);
        let mut advice = Advice { remedies, ..Advice::default() };
        advice.work.push(Work::new(WorkKind::Deletion, "", need.deleted_bytes));
        if advice.remedies.is_empty()
            && let Some(later) = self.targets.after_deletions()
        {
            let moves = self.moves(&later, directory, here.clone(), need);
            advice.work.push(Work::new(
                WorkKind::RoomElsewhere,
                "",
                moves.iter().map(|it| it.freed.bytes).sum(),
            ));
        }
        if advice.remedies.is_empty()
            && self.named_topics.is_empty()
            && !here.iter().all(|it| self.holders.is_moving(&it.name()))
        {
            advice.notes.push(Note::NoRoomElsewhere);
        }
        for replica in internal.into_iter().filter(|replica| !replica.damage.is_empty()) {
            advice.notes.push(Note::Damaged(replica.name()));
            advice.remedies.extend(topic::drop_damaged(replica));
        }
        self.holders.advise(self.targets.source.0, directory, need.is_saturated, &mut advice);
        // A replica that is no longer assigned to this broker is about to be deleted.
        let is_assigned = |it: &&ReplicaUsage| {
            self.assignments.get(&it.name()).is_none_or(|ids| ids.contains(&self.targets.source))
        };
        let (here, unassigned): (Vec<_>, Vec<_>) = here.into_iter().partition(is_assigned);
        advice.work.extend(
            unassigned.iter().map(|it| Work::new(WorkKind::Move(it.partition), &it.topic, it.size_bytes())),
        );

        let mut topics = BTreeMap::<&str, Vec<_>>::new();
        for replica in here {
            topics.entry(&replica.topic).or_default().push(replica);
        }
        for (topic, here) in topics {
            TopicAdvisor { snapshot: self, inventory, topic, here, need }.advise(&mut advice);
        }
        let counts_inodes = self.holders.short_of_inodes.iter().any(|short| short == directory);
        let gain = |remedy: &Remedy| if counts_inodes { remedy.freed.inodes } else { remedy.freed.bytes };
        let is_useful = |it: &Remedy| {
            (it.freed != Freed::default() && self.may_change(&it.topic)) || it.action == Action::ReleaseHold
        };
        advice.remedies.retain(is_useful);
        advice.remedies.sort_by_cached_key(|it| (it.rank(inventory), Reverse(gain(it))));
        // Of two trims with the same offsets, keep the one with the lower risk.
        let mut trims = Vec::new();
        advice.remedies.retain(|remedy| {
            let Action::Trim(trim) = &remedy.action else { return true };
            let key = (remedy.topic.clone(), trim.offsets.clone());
            let is_new = !trims.contains(&key);
            trims.push(key);
            is_new
        });
        advice.work.retain(|work| work.bytes > 0);
        advice
    }

    fn may_change(&self, topic: &str) -> bool {
        self.named_topics.is_empty() || self.named_topics.iter().any(|named| named == topic)
    }

    /// Changes the facts as if a move of `topic` from any broker, `source`, had completed. Other actions change nothing.
    pub(crate) fn assume_moved(&mut self, source: BrokerId, topic: &str, action: &Action) {
        let Action::Move { partition, target, replicas, copied_bytes } = action else { return };
        let is_moved =
            |it: &mut ReplicaUsage| it.broker == source.0 && it.partition == *partition && it.topic == topic;
        for moved in self.replicas.extract_if(.., is_moved) {
            if let Some(left) = self.targets.get_mut(source, &moved.directory) {
                left.usable_bytes += moved.space().bytes;
            }
        }
        if let Some(assigned) = self.assignments.get_mut(&TopicPartition::new(topic, *partition)) {
            assigned.clone_from(replicas);
        }
        for target in self.targets.sharing_mut(target) {
            target.room_bytes = target.room_bytes.saturating_sub(*copied_bytes);
            target.usable_bytes = target.usable_bytes.saturating_sub(*copied_bytes);
        }
    }

    /// Suggests moving the smallest replica that is enough, and the largest ones, such that the targets have room for
    /// all the moves together.
    fn moves(
        &self,
        targets: &Targets,
        directory: &Path,
        mut here: Vec<&ReplicaUsage>,
        need: Need,
    ) -> Vec<Remedy> {
        let source = targets.source;
        let mut targets = targets.leaving(directory);
        here.retain(|replica| {
            self.may_change(&replica.topic)
                && !replica.is_detached()
                && (replica.segments.is_empty()
                    || replica.segments.iter().any(|it| it.size_bytes > 0 && !it.is_expired))
                && replica.damage.is_empty()
                && !self.holders.is_moving(&replica.name())
        });
        // A new replica grows to the size of the leader's log, however far this one has fallen behind.
        let copied_bytes = |replica: &ReplicaUsage| {
            let largest_bytes = self.largest_bytes.get(&replica.name()).copied().unwrap_or(0);
            replica.space().bytes.max(replica.size_bytes()).max(largest_bytes)
        };
        let mut plan = |replica: &ReplicaUsage| {
            let partition = replica.name();
            let replicas = self.assignments.get(&partition).filter(|ids| ids.contains(&source))?.clone();
            let candidate = Candidate {
                partition,
                bytes: copied_bytes(replica),
                freed_bytes: replica.space().bytes,
                replicas,
            };
            let target = targets.reserve(&candidate)?;
            if target.broker != source
                && candidate.replicas.iter().any(|id| *id != source && self.cordoned.contains(id))
            {
                return None;
            }
            let replicas =
                candidate.replicas.iter().map(|id| if *id == source { target.broker } else { *id }).collect();
            let action = Action::Move {
                partition: replica.partition,
                target,
                replicas,
                copied_bytes: candidate.bytes,
            };
            Some(Remedy::new(Risk::Lossless, &replica.topic, action, replica.space()))
        };

        let mut smallest = None;
        if need.goal() != Freed::default() {
            here.sort_by_cached_key(|replica| copied_bytes(replica));
            let mut enough = here.iter().filter(|replica| replica.space().covers(need.goal()));
            smallest = enough.find_map(|replica| Some((replica.name(), plan(replica)?)));
        }
        let (name, smallest) = smallest.unzip();
        here.retain(|replica| Some(replica.name()) != name);
        here.sort_by_cached_key(|replica| Reverse(replica.space().bytes));
        smallest.into_iter().chain(here.into_iter().filter_map(plan)).take(MOVES_MAX).collect()
    }
}
