//! The controllers' quorum.

use kafka_protocol::messages::DescribeQuorumRequest;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::describe_quorum_response::ReplicaState;
use wire::ids::{BrokerId, DirectoryId};

use super::{Admin, Error, Route, check, topic_name};

/// A quorum member counts as unresponsive if it has not fetched for this long.
const SILENCE_MAX_MS: i64 = 5000;

/// The quorum as its leader sees it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Quorum {
    /// The active controller.
    pub leader: BrokerId,
    /// The leader's epoch.
    pub epoch: i32,
    /// The name of the listener at which the controllers reach each other.
    pub listener: Option<String>,
    /// The controllers that vote.
    pub voters: Vec<QuorumMember>,
    /// The brokers, and the controllers that do not vote.
    pub observers: Vec<QuorumMember>,
}

/// A node that replicates the metadata log.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct QuorumMember {
    /// Its `node.id`.
    pub id: BrokerId,
    /// The id of its metadata directory.
    pub directory: DirectoryId,
    /// How many records the node is behind the metadata log's high watermark.
    pub lag: i64,
    /// Whether the node has fetched from the quorum leader in the last few seconds.
    pub responds: bool,
}

impl Admin {
    /// Describes the quorum.
    ///
    /// # Errors
    /// If no active controller responds in time, or it refuses.
    pub async fn quorum(&self) -> Result<Quorum, Error> {
        let log = TopicData::default()
            .with_topic_name(topic_name("__cluster_metadata"))
            .with_partitions(vec![PartitionData::default()]);
        self.call(Route::Any, DescribeQuorumRequest::default().with_topics(vec![log]), |response| {
            check(response.error_code, response.error_message.as_deref())?;
            let log =
                response.topics.first().and_then(|topic| topic.partitions.first()).ok_or(Error::Omitted)?;
            check(log.error_code, log.error_message.as_deref())?;

            // Take the current time from the quorum leader's clock, to avoid clock skew. The leader reports its
            // current time as its own last fetch timestamp, so that is the newest timestamp in the list.
            let now_ms =
                log.current_voters.iter().map(|voter| voter.last_fetch_timestamp).max().unwrap_or_default();
            let member = |state: &ReplicaState| QuorumMember {
                id: BrokerId(state.replica_id.0),
                directory: DirectoryId(state.replica_directory_id),
                lag: log.high_watermark.saturating_sub(state.log_end_offset).max(0),
                responds: now_ms.saturating_sub(state.last_fetch_timestamp) <= SILENCE_MAX_MS,
            };
            let mut listeners = response.nodes.iter().flat_map(|node| &node.listeners);
            Ok(Quorum {
                leader: BrokerId(log.leader_id.0),
                epoch: log.leader_epoch,
                listener: listeners.next().map(|listener| listener.name.to_string()),
                voters: log.current_voters.iter().map(member).collect(),
                observers: log.observers.iter().map(member).collect(),
            })
        })
        .await
    }
}
