//! FetchSnapshot: serves a snapshot to a broker that is behind the log's start (KIP-630).

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_snapshot_request::PartitionSnapshot as Wanted;
use kafka_protocol::messages::fetch_snapshot_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionSnapshot, SnapshotId, TopicSnapshot,
};
use kafka_protocol::messages::{FetchSnapshotRequest, FetchSnapshotResponse};
use kafka_protocol::protocol::StrBytes;
use wire::ids::BrokerId;

use super::ControllerNode;
use crate::network::RequestContext;

pub(super) async fn handle(
    node: &Arc<ControllerNode>,
    _context: &RequestContext,
    request: FetchSnapshotRequest,
) -> FetchSnapshotResponse {
    if request.cluster_id.as_ref().is_some_and(|cluster| **cluster != *node.cluster_id) {
        return FetchSnapshotResponse::default().with_error_code(ResponseError::InconsistentClusterId.code());
    }
    let bytes_max = usize::try_from(request.max_bytes).unwrap_or_default();
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|wanted| part(node, wanted, bytes_max));
        TopicSnapshot::default().with_name(topic.name.clone()).with_partitions(partitions.collect())
    });
    let endpoints = node.member.leadership().borrow().leader.clone().map(|(id, voter)| {
        NodeEndpoint::default()
            .with_node_id(id.0.into())
            .with_host(StrBytes::from_string(voter.host))
            .with_port(voter.port)
    });
    FetchSnapshotResponse::default()
        .with_topics(topics.collect())
        .with_node_endpoints(endpoints.into_iter().collect())
}

fn part(node: &ControllerNode, wanted: &Wanted, bytes_max: usize) -> PartitionSnapshot {
    let leadership = node.member.leadership().borrow().clone();
    let leader = leadership.leader.map_or(BrokerId::NONE, |(id, _)| id);
    let leader =
        LeaderIdAndEpoch::default().with_leader_id(leader.0.into()).with_leader_epoch(leadership.epoch.0);
    let response = PartitionSnapshot::default().with_index(wanted.partition).with_current_leader(leader);
    let refused = |error: ResponseError| response.clone().with_error_code(error.code());
    let snapshot = node.member.log().snapshot();
    let end = snapshot.id.end.0;
    let epoch = snapshot.id.epoch.0;
    if !leadership.active {
        return refused(ResponseError::NotLeaderOrFollower);
    }
    if (wanted.snapshot_id.end_offset, wanted.snapshot_id.epoch) != (end, epoch) {
        return refused(ResponseError::SnapshotNotFound);
    }
    let rest = usize::try_from(wanted.position).ok().and_then(|position| snapshot.bytes.get(position..));
    let Some(rest) = rest.filter(|rest| !rest.is_empty()) else {
        return refused(ResponseError::PositionOutOfRange);
    };
    let bytes = snapshot.bytes.slice_ref(rest.get(..bytes_max).unwrap_or(rest));
    response
        .with_snapshot_id(SnapshotId::default().with_end_offset(end).with_epoch(epoch))
        .with_size(i64::try_from(snapshot.bytes.len()).unwrap_or(i64::MAX))
        .with_position(wanted.position)
        .with_unaligned_records(bytes)
}
