//! Drives the real [`Deliveries`] of one partition in the same steps as the broker's `share::SharePartition`.

use coordinator::journal::{Millis, Reply};
use coordinator::share::{AcquireSize, Acquired, Deliveries, ShareState, ShareStates, StateWrite};
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use tokio::sync::oneshot::Receiver;
use tokio::sync::oneshot::error::TryRecvError;
use wire::ids::{LeaderEpoch, Offset};

use super::persister::{self, Persister, key};
use super::records::Records;
use crate::generated::plan::Setup;
use crate::generated::request::Request;
use crate::generated::topics::Partition;

#[derive(Debug, Default)]
enum State {
    #[default]
    Closed,
    Reading(Receiver<Result<ShareState, ResponseError>>),
    Open {
        state_epoch: i32,
        deliveries: Box<Deliveries>,
        write: Option<Request>,
    },
}

#[derive(Debug, Default)]
pub(super) struct Leader {
    epoch: i32,
    state: State,
}

impl Leader {
    pub(super) fn begin_epoch(&mut self) {
        self.epoch += 1;
        self.state = State::Closed;
    }

    pub(super) fn deliveries(&mut self) -> Option<&mut Deliveries> {
        if let State::Open { deliveries, .. } = &mut self.state { Some(deliveries) } else { None }
    }

    pub(super) fn open(&mut self, partition: Partition, states: &mut ShareStates, now: Millis) {
        if matches!(self.state, State::Closed) {
            let (reply, response) = Reply::channel();
            states.read(key(partition), LeaderEpoch(self.epoch), reply, now);
            self.state = State::Reading(response);
        }
    }

    /// Drops the leader's cached share state if the share coordinator's state was reset. Runs when a share session
    /// starts, because leaders are not notified of resets.
    pub(super) fn close_if_state_epoch_changed(&mut self, partition: Partition, states: &ShareStates) {
        let current = states.get(&key(partition)).map(ShareState::write_token);
        if matches!(self.state, State::Open { state_epoch, .. } if Some(state_epoch) != current) {
            self.state = State::Closed;
        }
    }

    /// Expires acquisition locks and sends the next share state write. Returns whether a write was sent.
    pub(super) fn write(
        &mut self,
        partition: Partition,
        persister: &mut Persister,
        states: Option<&mut ShareStates>,
        now: Millis,
    ) -> bool {
        let State::Open { state_epoch, deliveries, write: write @ None } = &mut self.state else {
            return false;
        };
        while let Some(letters) = deliveries.next_dead_letters() {
            deliveries.archive(letters.first, letters.last);
        }
        deliveries.tick(now);
        let Some(change) = deliveries.take_write(now) else { return false };

        let complete_count = deliveries.complete_count(change.start);
        let change = StateWrite {
            state_epoch: *state_epoch,
            leader_epoch: LeaderEpoch(self.epoch),
            start: change.start,
            batches: change.batches,
        };
        persister.requests += 1;
        *write = Some(Request::send(|reply| {
            if let Some(states) = states {
                states.write_with_count(key(partition), change, complete_count, reply, now);
            }
        }));
        true
    }

    /// Handles the share coordinator's response, or simulates a timeout if `succeeds` is false. Returns whether a
    /// request completed.
    pub(super) fn receive(&mut self, succeeds: bool, setup: &Setup, log_start: i64, now: Millis) -> bool {
        use ResponseError::{FencedLeaderEpoch, FencedStateEpoch, InvalidRequest};

        match &mut self.state {
            State::Closed => return false,
            State::Reading(response) => match response.try_recv() {
                Ok(Ok(state)) if succeeds => {
                    let is_new = state.start.0 < 0;
                    let start = if is_new { Offset(log_start) } else { state.start };
                    let mut deliveries =
                        Box::new(Deliveries::new(setup.limits, start, is_new, &state.batches()));
                    deliveries.set_dead_letter_queue(setup.has_dead_letter_queue);
                    self.state = State::Open { state_epoch: state.write_token(), deliveries, write: None };
                }
                Err(TryRecvError::Empty) if succeeds => return false,
                _ => self.state = State::Closed,
            },
            State::Open { deliveries, write, .. } => {
                let result = write.as_ref().and_then(|write| persister::result(write.outcome(), succeeds));
                let Some(result) = result else { return false };
                *write = None;
                deliveries.written(result, now);
                if matches!(result, Err(FencedStateEpoch | FencedLeaderEpoch | InvalidRequest)) {
                    self.state = State::Closed;
                }
            }
        }
        true
    }
}

/// Reads the log from the next available offset until the member gets records, or there are none for it.
pub(super) fn acquire(
    deliveries: &mut Deliveries,
    records: &Records,
    member_id: &StrBytes,
    size: AcquireSize,
    now: Millis,
) -> Vec<Acquired> {
    deliveries.trim(Offset(records.log_start));
    while let Some(from) = deliveries.next() {
        let batches = records.read(from);
        let Some((_, last)) = batches.last() else { break };
        let acquired = deliveries.acquire(member_id, (from, last.plus(1)), &batches, size, now);
        if !acquired.is_empty() || deliveries.next() == Some(from) {
            return acquired;
        }
    }
    Vec::new()
}
