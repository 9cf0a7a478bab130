//! DescribeCluster on a controller: lists the controllers for tools that connect to one directly (KIP-919).

use std::sync::Arc;

use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use kafka_protocol::protocol::StrBytes;
use wire::ids::BrokerId;

use super::ControllerNode;
use crate::api::describe_cluster::{CONTROLLERS, Cluster, describe};
use crate::network::RequestContext;

pub(super) async fn handle(
    node: &Arc<ControllerNode>,
    context: &RequestContext,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    let leader = node.member.leadership().borrow().leader.as_ref().map_or(BrokerId::NONE, |(id, _)| *id);
    let controllers = node.member.voters().into_iter().map(|state| {
        DescribeClusterBroker::default()
            .with_broker_id(state.id.0.into())
            .with_host(StrBytes::from_string(state.voter.host))
            .with_port(state.voter.port.into())
    });
    let controller = leader.0.into();
    let nodes = controllers.collect();
    describe(
        context,
        &request,
        Cluster { id: &node.cluster_id, endpoint_type: CONTROLLERS, controller, nodes },
    )
}
