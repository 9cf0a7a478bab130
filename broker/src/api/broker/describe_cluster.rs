//! DescribeCluster: lists the brokers, including fenced ones on request.

use std::sync::Arc;

use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse};
use kafka_protocol::protocol::StrBytes;

use super::topics::is_listed;
use crate::api::broker::Broker;
use crate::api::describe_cluster::{BROKERS, Cluster, describe};
use crate::network::RequestContext;

pub(super) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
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
    let controller =
        brokers.iter().find(|broker| !broker.is_fenced).map_or(BrokerId(-1), |broker| broker.broker_id);
    describe(
        context,
        &request,
        Cluster { id: &broker.cluster_id, endpoint_type: BROKERS, controller, nodes: brokers },
    )
}
