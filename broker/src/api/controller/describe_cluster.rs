//! DescribeCluster: the controllers, for tools that ask one of them directly (KIP-919).

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use kafka_protocol::protocol::StrBytes;
use wire::ids::BrokerId;

use super::ControllerNode;
use crate::network::RequestContext;

/// The endpoints asked for are those of controllers.
const CONTROLLERS: i8 = 2;

pub(super) async fn handle(
    node: &Arc<ControllerNode>,
    _context: &RequestContext,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    if request.endpoint_type != CONTROLLERS {
        return DescribeClusterResponse::default()
            .with_error_code(ResponseError::MismatchedEndpointType.code())
            .with_error_message(Some(StrBytes::from_static_str(
                "this is a controller: request the controller endpoint type",
            )));
    }
    let leader = node.member.leadership().borrow().leader.as_ref().map_or(BrokerId::NONE, |(id, _)| *id);
    let controllers = node.member.voters().into_iter().map(|state| {
        DescribeClusterBroker::default()
            .with_broker_id(state.id.0.into())
            .with_host(StrBytes::from_string(state.voter.host))
            .with_port(state.voter.port.into())
    });
    DescribeClusterResponse::default()
        .with_endpoint_type(CONTROLLERS)
        .with_cluster_id(StrBytes::from_string(node.cluster_id.clone()))
        .with_controller_id(leader.0.into())
        .with_brokers(controllers.collect())
}
