//! Fetch on a controller: serves the metadata log to brokers.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::{
    EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData, SnapshotId,
};
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use kafka_protocol::protocol::StrBytes;
use metadata::quorum::{Leadership, Read};
use wire::ids::{BrokerId, LeaderEpoch, Offset};

use super::ControllerNode;
use super::describe_quorum::METADATA_TOPIC;
use crate::network::{Answer, RequestContext};

const METADATA_TOPIC_ID: uuid::Uuid = uuid::Uuid::from_u128(1);
/// The longest time that a fetch waits for new records.
const WAIT_MAX: Duration = Duration::from_secs(30);

pub(super) async fn handle(
    node: &Arc<ControllerNode>,
    _context: &RequestContext,
    request: FetchRequest,
) -> Answer<FetchResponse> {
    let node = Arc::clone(node);
    // Respond asynchronously, so that this long poll does not block other requests on the connection.
    Answer::Later(async move { fetch(&node, request).await }.boxed())
}

async fn fetch(node: &ControllerNode, request: FetchRequest) -> FetchResponse {
    if request.cluster_id.as_ref().is_some_and(|cluster| **cluster != *node.cluster_id) {
        return FetchResponse::default().with_error_code(ResponseError::InconsistentClusterId.code());
    }
    let Some((topic, partition)) = request
        .topics
        .first()
        .and_then(|topic| Some((topic, topic.partitions.first()?)))
        .filter(is_metadata_log)
    else {
        return FetchResponse::default().with_error_code(ResponseError::InvalidRequest.code());
    };
    // From version 15 on, the replica id is in `replica_state`.
    let replica = BrokerId(request.replica_id.0.max(request.replica_state.replica_id.0));
    node.observe(replica, partition);
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or_default()).min(WAIT_MAX);
    node.wait_for_change(partition, wait).await;
    let leadership = node.member.leadership().borrow().clone();
    let data = node.read(partition, &leadership, usize::try_from(request.max_bytes).unwrap_or(usize::MAX));
    let topic = FetchableTopicResponse::default()
        .with_topic(topic.topic.clone())
        .with_topic_id(topic.topic_id)
        .with_partitions(vec![data]);
    FetchResponse::default().with_responses(vec![topic]).with_node_endpoints(endpoints(node, &leadership))
}

/// Whether a fetch targets the metadata partition. Depending on the request version, the topic id or name is
/// unset.
fn is_metadata_log((topic, partition): &(&FetchTopic, &FetchPartition)) -> bool {
    partition.partition == 0
        && (topic.topic_id.is_nil() || topic.topic_id == METADATA_TOPIC_ID)
        && (topic.topic.is_empty() || *topic.topic == METADATA_TOPIC)
}

/// Returns the quorum leader's endpoint, so that a client that fetched from a standby controller can find the leader.
fn endpoints(node: &ControllerNode, leadership: &Leadership) -> Vec<NodeEndpoint> {
    let endpoint = |(id, voter): &(BrokerId, metadata::quorum::Voter)| {
        let address = node.peers.current_address(*id, voter)?;
        let (host, port) = wire::address::split(&address)?;
        let host = StrBytes::from_string(host.to_owned());
        Some(NodeEndpoint::default().with_node_id(id.0.into()).with_host(host).with_port(port.into()))
    };
    leadership.leader.iter().filter_map(endpoint).collect()
}

impl ControllerNode {
    /// Waits for new records after the fetch offset, or for a change of leadership.
    async fn wait_for_change(&self, partition: &FetchPartition, wait: Duration) {
        let mut committed = self.member.log().committed();
        let mut leadership = self.member.leadership();
        let known = (Offset(partition.fetch_offset), Offset(partition.high_watermark));
        let epoch = LeaderEpoch(partition.current_leader_epoch);
        // Ignore errors from `wait_for`: they mean that the controller is stopping, so the wait should end anyway.
        let changed = async {
            tokio::select! {
                _ = committed.wait_for(|log| log.end != known.0 || log.end > known.1) => {}
                _ = leadership.wait_for(|now| !now.active || (epoch.0 >= 0 && now.epoch != epoch)) => {}
            }
        };
        // Ignore a timeout, which is the normal outcome on an idle log.
        let _ = tokio::time::timeout(wait, changed).await;
    }

    fn read(&self, partition: &FetchPartition, leadership: &Leadership, bytes_max: usize) -> PartitionData {
        let leader = leadership.leader.as_ref().map_or(BrokerId::NONE, |(id, _)| *id);
        let leader =
            LeaderIdAndEpoch::default().with_leader_id(leader.0.into()).with_leader_epoch(leadership.epoch.0);
        let data =
            PartitionData::default().with_partition_index(partition.partition).with_current_leader(leader);
        let epoch = LeaderEpoch(partition.current_leader_epoch);
        let error = match leadership.active {
            false => Some(ResponseError::NotLeaderOrFollower),
            true if epoch.0 >= 0 && epoch < leadership.epoch => Some(ResponseError::FencedLeaderEpoch),
            true if epoch > leadership.epoch => Some(ResponseError::UnknownLeaderEpoch),
            true => None,
        };
        if let Some(error) = error {
            return data.with_error_code(error.code()).with_high_watermark(-1);
        }
        let log = self.member.log();
        let end = log.committed().borrow().end.0;
        let data = data
            .with_high_watermark(end)
            .with_last_stable_offset(end)
            .with_log_start_offset(log.start().0)
            .with_records(Some(bytes::Bytes::new()));
        match log.read(Offset(partition.fetch_offset), LeaderEpoch(partition.last_fetched_epoch), bytes_max) {
            Read::Batches(batches) => data.with_records(Some(batches)),
            Read::Snapshot(id) => {
                data.with_snapshot_id(SnapshotId::default().with_end_offset(id.end.0).with_epoch(id.epoch.0))
            }
            Read::Diverged(at) => {
                let at = EpochEndOffset::default().with_end_offset(at.end.0).with_epoch(at.epoch.0);
                data.with_diverging_epoch(at)
            }
        }
    }
}
