//! A simulated persister: forwards group coordinator requests to the share coordinator, and lets the test delay or
//! drop the responses.

use coordinator::group::{Groups, PersisterOperation, PersisterRequest};
use coordinator::journal::Millis;
use coordinator::share::ShareStates;
use kafka_protocol::ResponseError;
use wire::records::share_state::SharePartitionKey;

use crate::generated::plan::Health;
use crate::generated::request::{Outcome, Request};
use crate::generated::topics::Partition;
use crate::protocols::harness::GROUP;

#[derive(Debug, Default)]
pub(in crate::generated) struct Persister {
    pub(in crate::generated) health: Health,
    /// The number of requests sent to the share coordinator so far, by the group coordinator and by partition
    /// leaders.
    pub(in crate::generated) requests: usize,
    /// The persister requests in flight, each with one share coordinator request per partition.
    in_flight: Vec<(PersisterRequest, Vec<Request>)>,
}

pub(in crate::generated) fn key((topic_id, partition): Partition) -> SharePartitionKey {
    SharePartitionKey { group_id: GROUP.into(), topic_id, partition }
}

/// The result for the sender; `None` while the request is pending. If `succeeds` is false, the response times out.
pub(super) fn result(outcome: Outcome, succeeds: bool) -> Option<Result<(), ResponseError>> {
    match outcome {
        Outcome::Done if succeeds => Some(Ok(())),
        Outcome::Refused(error) if succeeds => Some(Err(error)),
        Outcome::Pending if succeeds => None,
        _ => Some(Err(ResponseError::CoordinatorNotAvailable)),
    }
}

impl Persister {
    /// Forwards the group coordinator's queued persister requests to the share coordinator. Returns whether there
    /// were any.
    pub(in crate::generated) fn send(
        &mut self,
        groups: &mut Groups,
        mut states: Option<&mut ShareStates>,
        now: Millis,
    ) -> bool {
        let before = self.requests;
        for request in groups.take_persister_requests() {
            let parts = match (&request.kind, states.as_deref_mut()) {
                (_, None) => vec![Request::send(drop)],
                (PersisterOperation::Initialize { state_epoch, partitions }, Some(states)) => partitions
                    .iter()
                    .map(|(topic_id, index, start)| {
                        let key = key((*topic_id, *index));
                        Request::send(|reply| states.initialize(key, *state_epoch, *start, reply, now))
                    })
                    .collect(),
                (PersisterOperation::Forget { partitions }, Some(states)) => partitions
                    .iter()
                    .map(|partition| Request::send(|reply| states.delete(key(*partition), reply, now)))
                    .collect(),
            };
            self.requests += 1;
            self.in_flight.push((request, parts));
        }
        self.requests > before
    }

    /// Gives the group coordinator the responses that are complete. Returns whether there was one.
    pub(in crate::generated) fn deliver_responses(
        &mut self,
        groups: &mut Groups,
        succeeds: bool,
        now: Millis,
    ) -> bool {
        let before = self.in_flight.len();
        self.in_flight.retain(|(request, parts)| {
            let results: Option<Result<(), _>> =
                parts.iter().map(|part| result(part.outcome(), succeeds)).collect();
            results.inspect(|outcome| groups.returned(request.clone(), *outcome, now)).is_none()
        });
        self.in_flight.len() < before
    }

    /// Discards the pending responses when the group coordinator stops. The requests may still take effect.
    pub(in crate::generated) fn forget_responses(&mut self) {
        self.in_flight.clear();
    }
}
