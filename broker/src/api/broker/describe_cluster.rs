//! DescribeCluster: the brokers, fenced ones too where asked for.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse};
use kafka_protocol::protocol::StrBytes;

use super::topics::{CLUSTER_OPERATIONS, OPERATIONS_OMITTED, is_listed};
use crate::api::broker::Broker;
use crate::network::RequestContext;

/// `endpoint_type` of a question for brokers; for controllers the controllers' own listener has to be asked.
const BROKERS: i8 = 1;

pub(super) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    let response = DescribeClusterResponse::default()
        .with_endpoint_type(BROKERS)
        .with_cluster_id(StrBytes::from_string(broker.cluster_id.clone()));
    if context.api_version >= 1 && request.endpoint_type != BROKERS {
        return response
            .with_error_code(ResponseError::MismatchedEndpointType.code())
            .with_error_message(Some(StrBytes::from_static_str("this is a broker, not a controller")));
    }
    let image = broker.image();
    let brokers: Vec<_> = image
        .brokers()
        .filter(|broker| is_listed(broker) || request.include_fenced_brokers)
        .filter_map(|broker| Some((broker, image.endpoint(broker.id, &context.listener)?)))
        .map(|(broker, endpoint)| {
            DescribeClusterBroker::default()
                .with_broker_id(BrokerId(broker.id.0))
                .with_host(StrBytes::from_string(endpoint.host.clone()))
                .with_port(i32::from(endpoint.port))
                .with_rack(broker.rack.clone().map(StrBytes::from_string))
                .with_is_fenced(broker.fenced && request.include_fenced_brokers)
        })
        .collect();
    let operations =
        if request.include_cluster_authorized_operations { CLUSTER_OPERATIONS } else { OPERATIONS_OMITTED };
    response
        .with_controller_id(
            brokers.iter().find(|broker| !broker.is_fenced).map_or(BrokerId(-1), |broker| broker.broker_id),
        )
        .with_brokers(brokers)
        .with_cluster_authorized_operations(operations)
}
