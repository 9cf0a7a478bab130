//! The persisted state of one share partition, and its log records.

use wire::ids::{LeaderEpoch, Offset};
use wire::records::share_state::{ShareSnapshotValue, StateBatch};

use super::ranges::Ranges;
use crate::journal::Millis;

/// The placeholder start offset that is stored until the partition leader has chosen a real one.
pub(super) const UNINITIALIZED_OFFSET: Offset = Offset(-1);

/// The sentinel for an unknown count of completed deliveries, used when the partition leader does not report one.
pub(super) const UNKNOWN_COUNT: i32 = -1;

/// The highest fencing token that `write_token` returns. It is negative, so tokens cannot collide with state
/// epochs.
const TOKEN_MAX: i32 = i32::MIN / 2;

/// A share group's progress in a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareState {
    /// Increases whenever the share partition is reinitialized.
    pub state_epoch: i32,
    /// The highest leader epoch seen, which fences older leaders.
    pub leader_epoch: LeaderEpoch,
    /// The share-partition start offset; -1 until the leader has chosen one.
    pub start: Offset,
    /// The number of completed deliveries from `start` on, as the leader last reported it; -1 if unknown.
    pub complete_count: i32,
    /// The delivery state code and delivery count of the records from `start` on.
    batches: Ranges<(i8, i16)>,
    /// When this state was initialized. Each initialization of a share partition gets a distinct time.
    pub(super) created_at: Millis,
}

impl ShareState {
    pub(super) fn new(state_epoch: i32, start: Offset, created_at: Millis) -> Self {
        let complete_count = if start == UNINITIALIZED_OFFSET { UNKNOWN_COUNT } else { 0 };
        Self {
            state_epoch,
            leader_epoch: LeaderEpoch(0),
            start,
            complete_count,
            batches: Ranges::default(),
            created_at,
        }
    }

    /// Returns a token that identifies this initialization of the share partition. The partition leader sends it in
    /// the state epoch field of its writes. State epochs start over when a group is deleted and recreated, so an
    /// epoch alone could let a leader write the deleted group's progress into the new group.
    #[must_use]
    pub fn write_token(&self) -> i32 {
        TOKEN_MAX - (self.created_at.rem_euclid(1 << 30) as i32)
    }

    /// Whether a write's state epoch is a [`write_token`](Self::write_token).
    #[must_use]
    pub const fn is_write_token(state_epoch: i32) -> bool {
        state_epoch <= TOKEN_MAX
    }

    /// Whether a write with this state epoch or write token must be rejected, because the share partition has been
    /// reinitialized since the writer read it.
    pub(super) fn fences(&self, state_epoch: i32) -> bool {
        if Self::is_write_token(state_epoch) {
            state_epoch != self.write_token()
        } else {
            state_epoch < self.state_epoch
        }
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

    pub(super) fn update(
        &mut self,
        leader_epoch: LeaderEpoch,
        start: Offset,
        complete_count: i32,
        batches: &[StateBatch],
    ) {
        self.complete_count = complete_count;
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
            create_timestamp: self.created_at,
            write_timestamp: now,
            state_batches: self.batches(),
            delivery_complete_count: self.complete_count,
        }
    }
}

impl From<&ShareSnapshotValue> for ShareState {
    fn from(value: &ShareSnapshotValue) -> Self {
        let mut state = Self::new(value.state_epoch, value.start_offset, value.create_timestamp);
        state.update(
            value.leader_epoch,
            value.start_offset,
            value.delivery_complete_count,
            &value.state_batches,
        );
        state
    }
}
