//! The ways to free the space of one topic in one directory.

use std::collections::HashSet;

use wire::ids::TopicPartition;

use super::usage::{Cut, Freed, ReplicaUsage, SegmentUsage};
use super::{Action, Advice, Note, Remedy, Risk, Snapshot};

/// A replica without records counts as empty only if it uses less disk space than this. One with preallocated space
/// or large producer snapshots can use more, and is then still worth deleting.
const EMPTY_BYTES_MAX: u64 = 1 << 20;

pub(super) struct TopicAdvisor<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) topic: &'a str,
    /// The topic's replicas in the directory.
    pub(super) here: Vec<&'a ReplicaUsage>,
    pub(super) is_saturated: bool,
}

impl<'a> TopicAdvisor<'a> {
    pub(super) fn advise(&self, advice: &mut Advice) {
        let Some(first) = self.here.first() else { return };
        if first.can_tier {
            advice.remedies.push(self.tier());
        }
        if first.compacts && first.is_cleaner_off {
            advice.notes.push(Note::CleanerOff(self.topic.to_owned()));
        } else if first.compacts {
            self.compact(advice, first.has_compaction_lag);
        }
        self.here.iter().for_each(|replica| self.name_obstacles(replica, advice));
        if first.compacts && !first.deletes {
            advice.notes.push(Note::OnlyCompacted(self.topic.to_owned()));
        }
        if first.deletes {
            let consumed =
                |replica: &ReplicaUsage| self.snapshot.groups.consumed(self.topic, replica.partition);
            advice.remedies.push(self.delete_records(Risk::ConsumedRecords, consumed));
            advice
                .remedies
                .push(self.delete_records(Risk::AllRecords, |replica| Some(replica.high_watermark)));
        }
        if first.deletes || first.compacts {
            let retain = self.retain(!first.deletes);
            if retain.freed.bytes == 0 && first.deletes && self.here.iter().any(|it| it.size_bytes() > 0) {
                advice.notes.push(Note::LargeSegments(self.topic.to_owned()));
            }
            advice.remedies.push(retain);
        }
        advice.remedies.extend(self.here.iter().map(|replica| self.confirm_removal(replica)));
        advice.remedies.extend(self.delete_topic());
    }

    /// Suggests deleting the topic. If it is empty in this directory, that frees almost no bytes, so it is
    /// suggested only when inodes are short.
    fn delete_topic(&self) -> Option<Remedy> {
        let is_worthwhile = |replica: &&ReplicaUsage| {
            let is_empty = !replica.segments.is_empty()
                && replica.size_bytes() == 0
                && replica.space().bytes < EMPTY_BYTES_MAX;
            !is_empty || self.snapshot.holders.short_of_inodes.contains(&replica.directory)
        };
        if !self.here.iter().any(is_worthwhile) {
            return None;
        }

        let freed = self.here.iter().map(|replica| replica.space()).sum();
        let deletion = Remedy::new(Risk::WholeTopic, self.topic, Action::DeleteTopic, freed);
        Some(self.on_every_broker(deletion, |replica| Some(replica.high_watermark)))
    }

    /// Adds a note to `advice` for each thing that keeps compaction or tiering from freeing the replica's space.
    fn name_obstacles(&self, replica: &ReplicaUsage, advice: &mut Advice) {
        let partition = TopicPartition::new(self.topic, replica.partition);
        if let Some(transaction) = replica.open_transaction.filter(|_| replica.compacts || replica.is_tiered)
        {
            let held_bytes = replica.bytes_behind(transaction.first_offset);
            advice.notes.push(Note::OpenTransaction {
                partition: partition.clone(),
                transaction,
                held_bytes,
            });
        }
        if replica.damage.is_empty() {
            return;
        }
        advice.notes.push(Note::Damaged(partition));
        advice.remedies.extend(drop_damaged(replica));
    }

    /// Suggests enabling tiered storage for the topic, and estimates the local space that this frees. Active segments
    /// count only in a saturated (full) directory, the only case in which they are offloaded too.
    fn tier(&self) -> Remedy {
        let offloaded = |replica: &&ReplicaUsage| {
            let active = replica.segments.last()?;
            let stable_offset = replica.open_transaction.map_or(i64::MAX, |open| open.first_offset);
            replica.cut_while(|segment| {
                (self.is_saturated || segment != active) && segment.next_offset <= stable_offset
            })
        };
        let attached = self.here.iter().filter(|replica| !replica.is_detached());
        let freed = attached.filter_map(offloaded).map(|cut| cut.freed).sum();
        Remedy::new(Risk::Lossless, self.topic, Action::Tier, freed)
    }

    fn compact(&self, advice: &mut Advice, has_lag: bool) {
        let gains = || {
            self.here
                .iter()
                .filter(|replica| replica.damage.is_empty())
                .filter_map(|replica| replica.compaction)
        };
        let freed_bytes = gains().map(|gain| gain.bytes).sum();
        let remedy = Remedy::new(
            Risk::SupersededRecords,
            self.topic,
            Action::Compact { has_lag },
            Freed::bytes(freed_bytes),
        );
        advice.remedies.push(Remedy { is_lower_bound: gains().any(|gain| gain.is_lower_bound), ..remedy });
        let active = self.here.iter().filter_map(|replica| replica.segments.last());
        let active_bytes = active.map(|segment| segment.size_bytes).sum();
        if !self.is_saturated && active_bytes > freed_bytes {
            advice.notes.push(Note::NotRolled(self.topic.to_owned(), active_bytes));
        }
    }

    /// Suggests DeleteRecords for the topic's partitions in this directory. `limit` gives each one's highest
    /// allowed new start offset.
    fn delete_records(&self, risk: Risk, limit: impl Fn(&ReplicaUsage) -> Option<i64>) -> Remedy {
        let attached = self.here.iter().filter(|replica| !replica.is_detached());
        let cut = |replica: &&'a ReplicaUsage| {
            Some((*replica, replica.cut_before(limit(replica)?, self.is_saturated)?))
        };
        let cuts: Vec<(&ReplicaUsage, Cut)> = attached.filter_map(cut).collect();
        let offsets = cuts.iter().map(|(replica, cut)| (replica.partition, cut.start_offset)).collect();
        let freed = cuts.iter().map(|(_, cut)| cut.freed).sum();
        let remedy = Remedy::new(risk, self.topic, Action::DeleteRecords(offsets), freed);
        self.with_losses(remedy, cuts.iter().map(|(replica, cut)| (*replica, cut.start_offset)))
    }

    /// Suggests setting `retention.bytes` to half the size of the largest replica. Unlike `retention.ms`, it frees
    /// a predictable amount.
    fn retain(&self, is_only_compacted: bool) -> Remedy {
        let bytes = self.here.iter().map(|replica| replica.size_bytes()).max().unwrap_or_default() / 2;
        let freed = self.here.iter().filter_map(|it| it.cut_to_size(bytes)).map(|cut| cut.freed).sum();
        let remedy =
            Remedy::new(Risk::OldestRecords, self.topic, Action::Retain { bytes, is_only_compacted }, freed);
        self.on_every_broker(remedy, |replica| Some(replica.cut_to_size(bytes)?.start_offset))
    }

    fn confirm_removal(&self, replica: &ReplicaUsage) -> Remedy {
        let removed = || replica.segments.iter().filter(|segment| segment.is_removed);
        let freed = removed().map(SegmentUsage::space).sum();
        let action = Action::ConfirmRemoval { partition: replica.partition };
        let last = removed().next_back().map(|segment| (replica, segment.next_offset));
        self.with_losses(Remedy::new(Risk::RemovedSegments, self.topic, action, freed), last)
    }

    /// Adds to a topic-wide `remedy` the unread records that groups would lose, counting replicas on all brokers.
    fn on_every_broker(&self, remedy: Remedy, start_offset: impl Fn(&ReplicaUsage) -> Option<i64>) -> Remedy {
        let everywhere =
            || self.snapshot.replicas.iter().filter(|it| it.topic == self.topic && !it.segments.is_empty());
        let reported: HashSet<i32> = everywhere().map(|replica| replica.partition).collect();
        let mut partitions =
            self.snapshot.assignments.keys().filter(|name| name.topic.as_str() == self.topic);
        let is_unreported = partitions.any(|name| !reported.contains(&name.partition));
        let remedy = self.with_losses(remedy, everywhere().filter_map(|it| Some((it, start_offset(it)?))));
        Remedy { is_unread_incomplete: remedy.is_unread_incomplete || is_unreported, ..remedy }
    }

    fn with_losses<'b>(
        &self,
        remedy: Remedy,
        cuts: impl IntoIterator<Item = (&'b ReplicaUsage, i64)>,
    ) -> Remedy {
        let groups = &self.snapshot.groups;
        Remedy { unread: groups.unread(cuts), is_unread_incomplete: groups.is_incomplete, ..remedy }
    }
}

/// Suggests dropping damaged records that no replica can repair. A damaged log cannot be compacted, so the estimated
/// gain is the space that compaction would free afterwards.
pub(super) fn drop_damaged(replica: &ReplicaUsage) -> Option<Remedy> {
    let gain = replica.compaction.filter(|_| replica.damage.iter().any(|damage| damage.is_unrepairable))?;
    let offsets = replica.damage.iter().map(|damage| (damage.first_offset, damage.end_offset - 1)).collect();
    let action = Action::DropDamaged { partition: replica.partition, offsets };
    let remedy = Remedy::new(Risk::DamagedRecords, &replica.topic, action, Freed::bytes(gain.bytes));
    Some(Remedy { is_lower_bound: gain.is_lower_bound, ..remedy })
}
