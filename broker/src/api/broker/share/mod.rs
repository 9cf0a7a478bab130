//! The requests of share groups (KIP-932).

pub(super) mod acknowledge;
mod acknowledgements;
pub(super) mod alter_offsets;
pub(super) mod delete_offsets;
pub(super) mod describe;
pub(super) mod describe_offsets;
pub(super) mod fetch;
pub(super) mod heartbeat;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use coordinator::share::AcknowledgeType;
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use security::acl::Operation::Read;
use tokio::time::{Instant, timeout_at};
use wire::ids::TopicId;
use wire::messages::{AcknowledgementBatch, ShareTopic};

use crate::api::broker::Broker;
use crate::api::policy::Access;
use crate::join::join_all;
use crate::share::{Member, SessionAction, Shared, Shares};

use acknowledgements::{GivenBatch, acknowledgements};

/// The maximum length of a member id, which is the length of a UUID in text form.
const MEMBER_ID_LENGTH_MAX: usize = 36;

/// How long a request may wait for share coordinators, in all its steps together. Clients give up after 30 s by default.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(15);

/// A member's acknowledgements for one partition.
struct Given {
    partition: Shared,
    batches: Vec<GivenBatch>,
}

/// A request within a member's share session.
struct SessionRequest {
    peer: SocketAddr,
    access: Access,
    member: Member,
    epoch: i32,
    given: Vec<Given>,
    forgotten: Vec<Shared>,
    /// Whether the request can renew acquisition locks.
    can_renew: bool,
    /// When the request stops waiting for share coordinators.
    deadline: Instant,
}

impl SessionRequest {
    /// Advances the member's session. If `reads` is set, the request's partitions are added to it.
    fn begin(&self, broker: &Broker, reads: bool) -> Result<SessionAction, ResponseError> {
        if self.member.group_id.is_empty()
            || !(1..=MEMBER_ID_LENGTH_MAX).contains(&self.member.member_id.len())
        {
            return Err(ResponseError::InvalidRequest);
        }
        // A request that opens a session cannot carry acknowledgements.
        if self.epoch == 0 && self.given.iter().any(|given| !given.batches.is_empty()) {
            return Err(ResponseError::InvalidRequest);
        }
        let added = self.given.iter().map(|given| given.partition).filter(|_| reads);
        let sessions = &broker.shares.sessions;
        sessions.next(&self.member, self.peer, self.epoch, added, &self.forgotten, Instant::now())
    }

    /// Applies the request's acknowledgements, and returns the result for each partition that has any. Those that time
    /// out may still take effect.
    async fn acknowledge(&self, broker: &Broker) -> Vec<(Shared, Result<(), ResponseError>)> {
        // If a partition is listed more than once, its last entry wins.
        let given: BTreeMap<_, _> = self.given.iter().map(|given| (given.partition, given)).collect();
        let given = given.into_values().filter(|given| !given.batches.is_empty());
        let outcomes = given.map(async |Given { partition, batches }| {
            let outcome = async {
                let acknowledgements = acknowledgements(batches)?;
                self.access.check_topic_id(Read, partition.0)?;
                let renews = acknowledgements.iter().any(|given| given.verdict == AcknowledgeType::Renew);
                if renews && !self.can_renew {
                    return Err(ResponseError::InvalidRequest);
                }
                if renews && !broker.shares.may_renew(&self.member.group_id) {
                    return Err(ResponseError::InvalidRecordState);
                }
                let open = broker.shares.open(&self.member.group_id, *partition).await?;
                open.acknowledge(&broker.shares, &self.member.member_id, &acknowledgements).await
            };
            let outcome = timeout_at(self.deadline, outcome).await;
            (*partition, outcome.unwrap_or(Err(ResponseError::CoordinatorNotAvailable)))
        });
        join_all(outcomes).await
    }

    /// Releases the records of a session that this request has ended.
    async fn end(&self, broker: &Broker, partitions: Vec<Shared>) {
        // The task continues after the deadline.
        let task = tokio::spawn(abandon(Arc::clone(&broker.shares), self.member.clone(), partitions));
        let _ = timeout_at(self.deadline, task).await;
    }
}

/// Releases the records of members whose connection has closed, so that others can acquire them at once.
pub(super) fn left(broker: &Arc<Broker>, peer: SocketAddr) {
    for (member, partitions) in broker.shares.sessions.left(peer) {
        tokio::spawn(abandon(Arc::clone(&broker.shares), member, partitions));
    }
}

/// Releases a member's acquired records in these partitions.
async fn abandon(shares: Arc<Shares>, member: Member, partitions: Vec<Shared>) {
    let each = partitions.iter().map(async |partition| {
        if let Some(open) = shares.find(&member.group_id, *partition).await {
            open.abandon(&member.member_id);
        }
    });
    join_all(each).await;
}

/// The value for both the leader id and the leader epoch in a partition's result. After a leadership error it is
/// -1, which makes the client refresh its metadata. Otherwise clients ignore it.
fn current_leader(error_code: i16) -> i32 {
    let has_moved = [ResponseError::NotLeaderOrFollower, ResponseError::FencedLeaderEpoch];
    if has_moved.iter().any(|error| error.code() == error_code) { -1 } else { 0 }
}

fn given(topics: Vec<ShareTopic>) -> Vec<Given> {
    let batch = |batch: AcknowledgementBatch| GivenBatch {
        first: batch.first_offset,
        last: batch.last_offset,
        types: batch.acknowledge_types,
    };
    let partitions = topics.into_iter().flat_map(|ShareTopic { topic_id, partitions }| {
        partitions.into_iter().map(move |partition| Given {
            partition: (topic_id, partition.partition_index),
            batches: partition.acknowledgement_batches.into_iter().map(batch).collect(),
        })
    });
    partitions.collect()
}

fn member(group_id: Option<StrBytes>, member_id: Option<StrBytes>) -> Member {
    Member { group_id: group_id.unwrap_or_default(), member_id: member_id.unwrap_or_default() }
}

/// Groups partition results by topic.
fn by_topic<T, R>(
    partitions: Vec<(Shared, T)>,
    new: impl Fn(TopicId) -> R,
    push: impl Fn(&mut R, i32, T),
) -> Vec<R> {
    let mut topics: Vec<(TopicId, R)> = Vec::new();
    for ((topic_id, partition), result) in partitions {
        if topics.last().is_none_or(|(last, _)| *last != topic_id) {
            topics.push((topic_id, new(topic_id)));
        }
        if let Some((_, topic)) = topics.last_mut() {
            push(topic, partition, result);
        }
    }
    topics.into_iter().map(|(_, topic)| topic).collect()
}
