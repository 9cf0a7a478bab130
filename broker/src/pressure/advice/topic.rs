//! The ways to free the space of one topic in one directory.

use std::ops::Range;

use admin::loss::Inventory;

use super::usage::{Freed, ReplicaUsage, SegmentUsage};
use super::{Action, Advice, Need, Note, Remedy, Retention, Risk, Snapshot, Trim, Work, WorkKind, trim};

const MIB: u64 = 1 << 20;
/// A replica without records counts as empty only if it uses less disk space than this. One with preallocated space
/// or large producer snapshots can use more, and is then still worth deleting.
const EMPTY_BYTES_MAX: u64 = MIB;
/// A saturated directory surely compacts a log that has this much to gain.
const COMPACTION_BYTES_MIN: u64 = MIB;
/// The lowest `segment.bytes`.
const SEGMENT_BYTES_MIN: u64 = MIB;

pub(super) struct TopicAdvisor<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) inventory: &'a Inventory,
    pub(super) topic: &'a str,
    /// The topic's replicas in the directory.
    pub(super) here: Vec<&'a ReplicaUsage>,
    pub(super) need: Need,
}

impl TopicAdvisor<'_> {
    pub(super) fn advise(&self, advice: &mut Advice) {
        let Some(first) = self.here.first() else { return };
        if self.snapshot.holders.remote_storage_problem.is_none() {
            if first.can_tier {
                advice.remedies.push(Remedy::new(
                    Risk::Lossless,
                    self.topic,
                    Action::Tier,
                    self.offloadable(),
                ));
            } else if first.is_uploading {
                advice.work.push(Work::new(WorkKind::Upload, self.topic, self.offloadable().bytes));
            }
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
        advice.work.push(Work::new(WorkKind::Trim, self.topic, self.trimmed_at_leaders()));
        if first.deletes || first.compacts {
            self.trims(advice, !first.deletes);
        }
        advice.remedies.extend(self.here.iter().filter_map(|replica| self.confirm_removal(replica)));
        advice.remedies.extend(self.delete_topic());
    }

    fn partitions(&self) -> Vec<i32> {
        let names = self.snapshot.assignments.keys().filter(|name| name.topic.as_str() == self.topic);
        names.map(|name| name.partition).collect()
    }

    /// Suggests deleting the topic. If it is empty in this directory, that frees almost no bytes, so it is
    /// suggested only when inodes are short.
    fn delete_topic(&self) -> Option<Remedy> {
        let mut is_worthwhile = false;
        let mut freed = Freed::default();
        for replica in &self.here {
            // The need of an online directory already allows for expired segments. Earlier releases do not mark them.
            let is_trimmed = |segment: &&SegmentUsage| {
                !self.need.is_saturated
                    && segment.size_bytes > 0
                    && (segment.is_expired || segment.next_offset <= replica.start_offset)
            };
            let trimmed = replica.segments.iter().filter(is_trimmed);
            let space = replica.space().without(trimmed.clone().map(SegmentUsage::space).sum());
            let is_empty = !replica.segments.is_empty()
                && replica.size_bytes() == trimmed.map(|segment| segment.size_bytes).sum::<u64>()
                && space.bytes < EMPTY_BYTES_MAX;
            is_worthwhile |= !is_empty || self.snapshot.holders.short_of_inodes.contains(&replica.directory);
            freed = freed + space;
        }
        if !is_worthwhile {
            return None;
        }
        Some(Remedy::new(Risk::WholeTopic, self.topic, Action::DeleteTopic(self.partitions()), freed))
    }

    /// Adds a note to `advice` for each thing that keeps compaction or tiering from freeing the replica's space.
    fn name_obstacles(&self, replica: &ReplicaUsage, advice: &mut Advice) {
        if let Some(transaction) = replica.open_transaction
            && (replica.compacts || replica.is_tiered)
        {
            let held_bytes = replica.bytes_behind(transaction.first_offset);
            advice.notes.push(Note::OpenTransaction { partition: replica.name(), transaction, held_bytes });
        }
        if !replica.damage.is_empty() {
            advice.notes.push(Note::Damaged(replica.name()));
            advice.remedies.extend(drop_damaged(replica));
        }
    }

    /// The local space that tiered storage frees. Active segments count only in a saturated directory, the only case
    /// in which they are offloaded too.
    fn offloadable(&self) -> Freed {
        let offloaded = |replica: &&ReplicaUsage| {
            let stable_offset = replica.open_transaction.map_or(i64::MAX, |open| open.first_offset);
            let closed = replica.segments.len().saturating_sub(usize::from(!self.need.is_saturated));
            let segments = replica.segments.iter().take(closed).filter(|segment| segment.size_bytes > 0);
            let end_offset = stable_offset.min(replica.high_watermark);
            segments.take_while(|it| it.next_offset <= end_offset).map(SegmentUsage::space).sum::<Freed>()
        };
        self.here.iter().filter(|replica| !replica.is_detached()).map(offloaded).sum()
    }

    fn compact(&self, advice: &mut Advice, has_lag: bool) {
        let intact = self.here.iter().filter(|replica| replica.damage.is_empty());
        let possible = intact.filter(|replica| !self.need.is_saturated || has_room_to_compact(replica));
        let gains: Vec<_> = possible.filter_map(|replica| replica.compaction).collect();
        let freed = Freed::bytes(gains.iter().map(|gain| gain.bytes).sum());
        if has_lag {
            advice.notes.push(Note::CompactionLag(self.topic.to_owned()));
        }
        if self.need.is_saturated {
            // Segments that do not fit yet count too, because compacting the others may make room for them. Too high
            // a figure makes `free` wait longer. Too low a figure would let it delete records during the compaction.
            return advice.work.push(Work::new(WorkKind::Compaction, self.topic, freed.bytes));
        }

        let remedy =
            Remedy::new(Risk::SupersededRecords, self.topic, Action::Compact(self.partitions()), freed);
        advice
            .remedies
            .push(Remedy { is_lower_bound: gains.iter().any(|gain| gain.is_lower_bound), ..remedy });
        let active = self.here.iter().filter_map(|replica| replica.segments.last());
        let active_bytes = active.map(|segment| segment.size_bytes).sum();
        if active_bytes > freed.bytes {
            advice.notes.push(Note::NotRolled(self.topic.to_owned(), active_bytes));
        }
    }

    /// The size of the records that the leaders have deleted, but the replicas here not yet.
    fn trimmed_at_leaders(&self) -> u64 {
        let trimmed = |replica: &&ReplicaUsage| {
            let start = self.inventory.offsets(&replica.name())?.start;
            (start > replica.start_offset).then(|| replica.bytes_before(start).max(1))
        };
        self.here.iter().filter_map(trimmed).sum()
    }

    /// Suggests trims of the size that the directory needs, each at the lowest risk that describes it.
    fn trims(&self, advice: &mut Advice, is_only_compacted: bool) {
        // Below its high watermark a directory needs nothing yet, so only a trim without a size is offered.
        let goal = Some(self.need.goal()).filter(|goal| *goal != Freed::default());
        let mut add = |risk,
                       goal: Option<Freed>,
                       limit: &dyn Fn(&ReplicaUsage, &Range<i64>) -> Option<i64>| {
            let allowed = self.here.iter().filter(|replica| !replica.is_detached()).filter_map(|replica| {
                let log = self.inventory.offsets(&replica.name())?;
                Some((*replica, log.start..limit(replica, &log)?.min(log.end)))
            });
            let planned = trim::plan(&Vec::from_iter(allowed), goal, self.need.is_saturated);
            let is_emptying = risk == Risk::AllRecords && goal.is_none();
            let trim = Trim { is_emptying, is_only_compacted, ..self.describe(&planned) };
            advice.remedies.push(Remedy::new(risk, self.topic, Action::Trim(trim), planned.freed));
            advice.wanted_splits.extend(planned.wanted);
            planned.freed
        };

        // A trim frees local space only after it has deleted all of a partition's records in remote storage, and a
        // compacted topic's records count even after every group has read them.
        if !is_only_compacted {
            add(Risk::ConsumedRecords, goal, &|replica, _| {
                if replica.has_remote_only() { None } else { self.inventory.consumed(&replica.name()) }
            });
        }
        if let Some(goal) = goal {
            let older_half = |replica: &ReplicaUsage, _: &Range<i64>| {
                if replica.has_remote_only() {
                    None
                } else {
                    self.snapshot.middles.get(&replica.name()).copied()
                }
            };
            // The oldest records of a compacted topic are the current values of their keys.
            if is_only_compacted || !add(Risk::OldestRecords, Some(goal), &older_half).covers(goal) {
                add(Risk::AllRecords, Some(goal), &|_, log| Some(log.end));
            }
        }
        if !is_only_compacted {
            add(Risk::AllRecords, None, &|_, log| Some(log.end));
        }
    }

    fn describe(&self, planned: &trim::Trim) -> Trim {
        let mut trimmed = self.here.iter().filter(|replica| planned.offsets.contains_key(&replica.partition));
        Trim {
            offsets: planned.offsets.clone(),
            leaves_no_record: trimmed.clone().any(|replica| {
                let end = self.inventory.offsets(&replica.name()).map(|log| log.end);
                planned.offsets.get(&replica.partition).copied() == end
            }),
            deletes_remote: trimmed.any(|replica| replica.has_remote_only()),
            lasting: self.lasting_retention(planned.freed.bytes),
            ..Trim::default()
        }
    }

    /// The limits that keep the topic's replicas at their mean size after `freed_bytes` are deleted. There are none
    /// if a replica here is not the whole log, because they would apply to the other replicas and remote storage too.
    fn lasting_retention(&self, freed_bytes: u64) -> Option<Retention> {
        let is_whole = |replica: &&ReplicaUsage| {
            let log = self.inventory.offsets(&replica.name());
            replica.deletes && !replica.is_tiered && log.is_some_and(|log| log.end <= replica.high_watermark)
        };
        let segments = self.here.iter().flat_map(|replica| &replica.segments);
        let size_bytes: u64 = segments.filter(|it| !it.is_expired).map(|it| it.size_bytes).sum();
        let kept_bytes = size_bytes.saturating_sub(freed_bytes).checked_div(self.here.len() as u64)?;
        if !self.here.iter().all(is_whole) || kept_bytes < 2 * SEGMENT_BYTES_MIN {
            return None;
        }

        // A log exceeds `retention.bytes` by up to a segment.
        let segment_bytes = (kept_bytes / 4 / MIB * MIB).max(SEGMENT_BYTES_MIN);
        let is_too_large =
            self.here.iter().any(|it| it.segment_bytes.is_none_or(|bytes| bytes > segment_bytes));
        Some(Retention {
            size_bytes: (kept_bytes - segment_bytes) / MIB * MIB,
            segment_bytes: is_too_large.then_some(segment_bytes),
        })
    }

    fn confirm_removal(&self, replica: &ReplicaUsage) -> Option<Remedy> {
        let removed = || replica.segments.iter().filter(|segment| segment.is_removed);
        let action = Action::ConfirmRemoval {
            partition: replica.partition,
            offsets: replica.start_offset..removed().next_back()?.next_offset,
        };
        Some(Remedy::new(Risk::RemovedSegments, self.topic, action, removed().map(SegmentUsage::space).sum()))
    }
}

/// The offset that leaves the newer half of a log's records.
pub(crate) const fn middle(log: &Range<i64>) -> i64 {
    log.start + (log.end - log.start) / 2
}

/// Whether a saturated directory can compact enough segments for a gain that counts.
fn has_room_to_compact(replica: &ReplicaUsage) -> bool {
    let fitting = replica.segments.iter().filter(|segment| has_room_to_compact_segment(replica, segment));
    let fitting_bytes: u64 = fitting.map(|segment| superseded_bytes(replica, segment)).sum();
    replica.compaction.is_some_and(|gain| gain.bytes.min(fitting_bytes) >= COMPACTION_BYTES_MIN)
}

/// Whether it can copy what compaction keeps of a segment.
fn has_room_to_compact_segment(replica: &ReplicaUsage, segment: &SegmentUsage) -> bool {
    // A limit of 0 says only that no segment can be split.
    let Some(bytes_max @ 1..) = replica.split_bytes_max else { return true };
    segment.size_bytes - superseded_bytes(replica, segment) <= bytes_max
}

/// If the broker does not tell, any segment may have the whole gain.
fn superseded_bytes(replica: &ReplicaUsage, segment: &SegmentUsage) -> u64 {
    let gain_bytes = replica.compaction.map_or(0, |gain| gain.bytes);
    segment.superseded_bytes.unwrap_or(gain_bytes).min(segment.size_bytes)
}

/// Whether the broker can copy or split each damaged segment, and can then compact it.
fn has_room_to_drop_damaged(replica: &ReplicaUsage) -> bool {
    let Some(bytes_max) = replica.split_bytes_max else { return true };
    replica.damage.iter().all(|damage| {
        let segment = replica.segments.iter().find(|segment| segment.next_offset > damage.first_offset);
        let size_bytes = segment.map_or(0, |segment| segment.size_bytes);
        damage.has_room.unwrap_or(size_bytes <= bytes_max)
            && segment.is_none_or(|segment| has_room_to_compact_segment(replica, segment))
    })
}

/// Suggests dropping damaged records that no replica can repair. A damaged log cannot be compacted, so the estimated
/// gain is the space that compaction would free afterwards.
pub(super) fn drop_damaged(replica: &ReplicaUsage) -> Option<Remedy> {
    let gain = replica.compaction.filter(|_| replica.damage.iter().any(|damage| damage.is_unrepairable))?;
    if !has_room_to_drop_damaged(replica) {
        return None;
    }
    let offsets = replica.damage.iter().map(|damage| (damage.first_offset, damage.end_offset - 1)).collect();
    let action = Action::DropDamaged { partition: replica.partition, offsets };
    let remedy = Remedy::new(Risk::DamagedRecords, &replica.topic, action, Freed::bytes(gain.bytes));
    Some(Remedy { is_lower_bound: gain.is_lower_bound, ..remedy })
}
