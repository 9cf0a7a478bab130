//! What the members of a group have read and committed.

use std::collections::BTreeMap;
use std::time::Duration;

use super::history::Read;
use super::packed::{Packed, to_column, to_time};
use super::record::Stamp;
use super::sent_log::RECORDS_MAX;

/// The maximum number of stored reads. It is twice the limit on sent records, to allow for redelivery.
pub(crate) const READS_MAX: usize = 2 * RECORDS_MAX;

/// A member's offset commit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Commit {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    /// If false, the commit may or may not have taken effect.
    pub(crate) is_acknowledged: bool,
    /// When the outcome was known.
    pub(crate) done_at: Duration,
}

/// Where a member began to read a partition that was assigned to it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Resumption {
    pub(crate) partition: i32,
    /// The offset of the first record that the member received.
    pub(crate) offset: i64,
    pub(crate) assigned_at: Duration,
}

#[derive(Default)]
pub(crate) struct Consumption {
    pub(crate) commits: Vec<Commit>,
    pub(crate) resumptions: Vec<Resumption>,
    reads: Packed<8>,
    count: u64,
    /// The offset ranges that were read, as a map from (partition, first offset) to last offset.
    ranges: BTreeMap<(i32, i64), i64>,
    last_offsets: BTreeMap<i32, i64>,
    /// When each partition was assigned, by member and partition. An entry is removed when its first record
    /// arrives.
    assigned: BTreeMap<(u32, i32), Duration>,
    /// The offset of the latest read of each partition, unless the partition has been assigned again since.
    positions: BTreeMap<i32, i64>,
}

impl Consumption {
    pub(super) fn assign(&mut self, member: u32, partition: i32, at: Duration) {
        self.assigned.insert((member, partition), at);
        self.positions.remove(&partition);
    }

    pub(super) fn add(&mut self, read: &Read) {
        let Read { reader, assignment, partition, offset, stamp, read_at } = *read;
        self.count += 1;
        let last = self.last_offsets.entry(partition).or_insert(offset);
        *last = offset.max(*last);
        self.positions.insert(partition, offset);
        if self.is_full() {
            return;
        }

        if let Some(assigned_at) = self.assigned.remove(&(reader, partition)) {
            self.resumptions.push(Resumption { partition, offset, assigned_at });
        }
        match self.ranges.range_mut((partition, i64::MIN)..=(partition, offset)).next_back() {
            Some((_, last)) if offset <= last.saturating_add(1) => *last = offset.max(*last),
            _ => drop(self.ranges.insert((partition, offset), offset)),
        }

        let [producer, sequence, transaction] = stamp.map_or([-1; 3], Stamp::to_columns);
        let [reader, assignment] = [reader, assignment].map(i64::from);
        let read_at = to_column(read_at);
        self.reads.push([
            reader,
            assignment,
            partition.into(),
            offset,
            producer,
            sequence,
            transaction,
            read_at,
        ]);
    }

    /// Whether `READS_MAX` reads are stored. Further reads are only counted.
    pub(crate) const fn is_full(&self) -> bool {
        self.reads.len() >= READS_MAX
    }

    pub(super) const fn count(&self) -> u64 {
        self.count
    }

    pub(crate) fn has_read(&self, partition: i32, offset: i64) -> bool {
        let range = self.ranges.range((partition, i64::MIN)..=(partition, offset)).next_back();
        range.is_some_and(|(_, last)| offset <= *last)
    }

    /// A partition whose owner has read records, and has no acknowledgement of their commit yet.
    pub(crate) fn uncommitted(&self) -> Option<i32> {
        for (&partition, &read) in &self.positions {
            let covers = |it: &Commit| it.is_acknowledged && it.partition == partition && it.offset > read;
            if !self.commits.iter().rev().any(covers) {
                return Some(partition);
            }
        }
        None
    }

    /// The highest offset that was read, by partition.
    pub(super) const fn last_offsets(&self) -> &BTreeMap<i32, i64> {
        &self.last_offsets
    }

    pub(crate) fn reads(&self) -> impl Iterator<Item = Read> {
        self.reads.iter().filter_map(|row| {
            let [reader, assignment, partition, offset, producer, sequence, transaction, read_at] = row;
            Some(Read {
                reader: reader.try_into().ok()?,
                assignment: assignment.try_into().ok()?,
                partition: partition.try_into().ok()?,
                offset,
                stamp: Stamp::from_columns([producer, sequence, transaction]),
                read_at: to_time(read_at),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_due_until_it_covers_the_latest_read_or_the_partition_moves() {
        let at = Duration::ZERO;
        let read = |offset| Read { reader: 0, assignment: 0, partition: 1, offset, stamp: None, read_at: at };
        let commit = |offset| Commit { partition: 1, offset, is_acknowledged: true, done_at: at };
        let mut consumption = Consumption::default();
        consumption.add(&read(9));
        consumption.commits.push(commit(9));
        consumption.commits.push(Commit { is_acknowledged: false, ..commit(10) });
        assert_eq!(consumption.uncommitted(), Some(1));
        consumption.commits.push(commit(10));
        assert_eq!(consumption.uncommitted(), None);
        consumption.add(&read(10));
        consumption.assign(2, 1, at);
        assert_eq!(consumption.uncommitted(), None);
    }

    #[test]
    fn offsets_that_arrive_in_any_order_are_known_exactly() {
        let offsets = [5, 6, 2, 9, 4, 3, 6, 5];
        let mut consumption = Consumption::default();
        for offset in offsets {
            let read_at = Duration::ZERO;
            consumption.add(&Read { reader: 0, assignment: 0, partition: 1, offset, stamp: None, read_at });
        }
        let known: Vec<_> = (0..12).filter(|offset| consumption.has_read(1, *offset)).collect();
        assert_eq!(known, [2, 3, 4, 5, 6, 9]);
        assert!(!consumption.has_read(2, 9));
        assert!(consumption.reads().map(|read| read.offset).eq(offsets));
    }
}
