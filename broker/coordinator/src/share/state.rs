//! The persisted state of one share partition, and its log records.

use wire::ids::{LeaderEpoch, Offset};
use wire::records::share_state::{ShareSnapshotValue, ShareUpdateValue, StateBatch};

use super::ranges::Ranges;
use crate::journal::Millis;

/// The start of a partition that nobody of the group has read: its leader decides where to begin.
pub(super) const UNDECIDED: Offset = Offset(-1);

/// A share group's progress in a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareState {
    /// Grows whenever the group begins again.
    pub state_epoch: i32,
    /// The newest leader that has asked.
    pub leader_epoch: LeaderEpoch,
    /// Everything before is done with; -1 where nobody has read yet.
    pub start: Offset,
    /// The delivery state code and delivery count of the records from there on.
    batches: Ranges<(i8, i16)>,
}

impl ShareState {
    /// The state of a group that is to begin at `start`.
    pub(super) fn new(state_epoch: i32, start: Offset) -> Self {
        Self { state_epoch, leader_epoch: LeaderEpoch(0), start, batches: Ranges::default() }
    }

    /// The record states from the start offset on. Unlisted records await their first delivery.
    #[must_use]
    pub fn batches(&self) -> Vec<StateBatch> {
        let batch = |(first, last, (delivery_state, delivery_count)): (i64, i64, &(i8, i16))| StateBatch {
            first_offset: Offset(first),
            last_offset: Offset(last),
            delivery_state: *delivery_state,
            delivery_count: *delivery_count,
        };
        self.batches.iter().map(batch).collect()
    }

    pub(super) fn update(&mut self, leader_epoch: LeaderEpoch, start: Offset, batches: &[StateBatch]) {
        self.leader_epoch = self.leader_epoch.max(leader_epoch);
        self.start = self.start.max(start);
        for batch in batches {
            let value = (batch.delivery_state, batch.delivery_count);
            self.batches.set(batch.first_offset.0, batch.last_offset.0, value);
        }
        self.batches.remove_before(self.start.0);
    }

    pub(super) fn snapshot(&self, snapshot_epoch: i32, now: Millis) -> ShareSnapshotValue {
        ShareSnapshotValue {
            snapshot_epoch,
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch,
            start_offset: self.start,
            create_timestamp: now,
            write_timestamp: now,
            state_batches: self.batches(),
            ..ShareSnapshotValue::default()
        }
    }
}

impl From<&ShareSnapshotValue> for ShareState {
    fn from(value: &ShareSnapshotValue) -> Self {
        let mut state = Self::new(value.state_epoch, value.start_offset);
        state.update(value.leader_epoch, value.start_offset, &value.state_batches);
        state
    }
}

/// The record of a change to the snapshot of that epoch.
pub(super) fn update_record(
    snapshot_epoch: i32,
    leader_epoch: LeaderEpoch,
    start: Offset,
    batches: &[StateBatch],
) -> ShareUpdateValue {
    ShareUpdateValue {
        snapshot_epoch,
        leader_epoch,
        start_offset: start,
        state_batches: batches.to_vec(),
        ..ShareUpdateValue::default()
    }
}
