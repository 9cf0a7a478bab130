//! DescribeQuorum: the voters and observers, and their progress (KIP-595).

use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_quorum_response::{
    Listener, Node, PartitionData, ReplicaState, TopicData,
};
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse};
use kafka_protocol::protocol::StrBytes;
use metadata::quorum::VoterState;
use storage::now_ms;
use uuid::Uuid;
use wire::ids::{BrokerId, Offset};

use super::ControllerNode;
use crate::network::{Answer, RequestContext};

/// An observer that has not fetched for this long is no longer listed.
const SILENT_MAX: Duration = Duration::from_secs(300);

/// A broker's position in the metadata log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Observer {
    directory: Uuid,
    end_offset: i64,
    fetched_at: Instant,
    caught_up_at: Option<Instant>,
}

pub(super) const METADATA_TOPIC: StrBytes = StrBytes::from_static_str("__cluster_metadata");

pub(super) async fn handle(
    node: &Arc<ControllerNode>,
    context: &RequestContext,
    request: DescribeQuorumRequest,
) -> Answer<DescribeQuorumResponse> {
    let is_metadata_log = matches!(request.topics.as_slice(), [topic] if *topic.topic_name == METADATA_TOPIC
        && matches!(topic.partitions.as_slice(), [partition] if partition.partition_index == 0));
    if !is_metadata_log {
        return Answer::Now(unknown_partitions(request));
    }
    let leadership = node.member.leadership().borrow().clone();
    let Some((leader, _)) = leadership.leader.filter(|_| leadership.active) else {
        let error = ResponseError::NotLeaderOrFollower.code();
        return Answer::Now(DescribeQuorumResponse::default().with_error_code(error));
    };
    let voters = node.member.voters();
    let end = node.member.log().committed().borrow().end.0;
    let version = context.api_version;
    let known =
        |states: Vec<ReplicaState>| states.into_iter().map(|state| known_in(version, state)).collect();
    let partition = PartitionData::default()
        .with_leader_id(leader.0.into())
        .with_leader_epoch(leadership.epoch.0)
        .with_high_watermark(end)
        .with_current_voters(known(voters.iter().map(|state| voter(node, state, leader, end)).collect()))
        .with_observers(known(node.observers(&voters)));
    let topics =
        vec![TopicData::default().with_topic_name(METADATA_TOPIC.into()).with_partitions(vec![partition])];
    let nodes = voters.into_iter().filter(|_| version >= 2).map(described);
    Answer::Now(DescribeQuorumResponse::default().with_topics(topics).with_nodes(nodes.collect()))
}

fn unknown_partitions(request: DescribeQuorumRequest) -> DescribeQuorumResponse {
    let unknown = PartitionData::default().with_error_code(ResponseError::UnknownTopicOrPartition.code());
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic
            .partitions
            .iter()
            .map(|requested| unknown.clone().with_partition_index(requested.partition_index));
        TopicData::default().with_partitions(partitions.collect()).with_topic_name(topic.topic_name)
    });
    DescribeQuorumResponse::default().with_topics(topics.collect())
}

/// Clears the fields that `version` does not have.
fn known_in(version: i16, mut state: ReplicaState) -> ReplicaState {
    if version < 1 {
        (state.last_fetch_timestamp, state.last_caught_up_timestamp) = (-1, -1);
    }
    if version < 2 {
        state.replica_directory_id = Uuid::nil();
    }
    state
}

/// Describes a voter. Its offset lag is estimated as one record for each missing Raft entry, which is a lower
/// bound.
fn voter(node: &ControllerNode, state: &VoterState, leader: BrokerId, end: i64) -> ReplicaState {
    let is_leader = state.id == leader;
    let time_ms = if is_leader { now_ms() } else { timestamp(node.contacts.responded_at(&state.voter)) };
    let behind = i64::try_from(state.entries_behind.unwrap_or_default()).unwrap_or(end);
    ReplicaState::default()
        .with_replica_id(state.id.0.into())
        .with_replica_directory_id(state.voter.directory)
        .with_log_end_offset(end.saturating_sub(behind).max(0))
        .with_last_fetch_timestamp(time_ms)
        // Report -1 for a lagging voter, because the time when it was last caught up is not tracked.
        .with_last_caught_up_timestamp(if is_leader || behind == 0 { time_ms } else { -1 })
}

/// Converts an instant to wall-clock milliseconds, or -1 for `None`.
fn timestamp(at: Option<Instant>) -> i64 {
    at.and_then(|at| i64::try_from(at.elapsed().as_millis()).ok()).map_or(-1, |age_ms| now_ms() - age_ms)
}

fn described(state: VoterState) -> Node {
    let listener = Listener::default()
        .with_name(StrBytes::from_string(state.voter.listener))
        .with_host(StrBytes::from_string(state.voter.host))
        .with_port(state.voter.port);
    Node::default().with_node_id(state.id.0.into()).with_listeners(vec![listener])
}

impl ControllerNode {
    /// Records an observer's fetch position.
    pub(super) fn observe(&self, replica: BrokerId, partition: &FetchPartition) {
        if replica == BrokerId::NONE {
            return;
        }
        let now = Instant::now();
        let end = self.member.log().committed().borrow().end.0;
        let mut observers = self.observers.lock();
        let caught_up_at = observers.get(&replica).and_then(|last| last.caught_up_at);
        let observer = Observer {
            directory: partition.replica_directory_id,
            end_offset: partition.fetch_offset,
            fetched_at: now,
            caught_up_at: if partition.fetch_offset >= end { Some(now) } else { caught_up_at },
        };
        observers.insert(replica, observer);
        drop(observers);
        self.controller.followed(replica, Offset(partition.fetch_offset));
    }

    /// The time of a broker's last metadata fetch from this controller.
    pub(super) fn last_fetch_of(&self, broker: BrokerId) -> Option<Instant> {
        let observers = self.observers.lock();
        observers.get(&broker).map(|observer| observer.fetched_at)
    }

    fn observers(&self, voters: &[VoterState]) -> Vec<ReplicaState> {
        let mut observers = self.observers.lock();
        observers.retain(|_, observer| observer.fetched_at.elapsed() < SILENT_MAX);
        let others = observers.iter().filter(|(id, _)| voters.iter().all(|state| state.id != **id));
        others
            .map(|(id, observer)| {
                ReplicaState::default()
                    .with_replica_id(id.0.into())
                    .with_replica_directory_id(observer.directory)
                    .with_log_end_offset(observer.end_offset)
                    .with_last_fetch_timestamp(timestamp(Some(observer.fetched_at)))
                    .with_last_caught_up_timestamp(timestamp(observer.caught_up_at))
            })
            .collect()
    }
}
