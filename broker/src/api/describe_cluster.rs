//! The DescribeCluster logic that brokers and controllers share.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse};
use kafka_protocol::protocol::StrBytes;

use super::policy::Access;
use crate::network::{RequestContext, Screening};

/// The endpoint type of brokers.
pub(super) const BROKERS: i8 = 1;
/// The endpoint type of controllers (KIP-919).
pub(super) const CONTROLLERS: i8 = 2;

/// The authorized cluster operations without an authorizer: one bit each for CREATE, ALTER, DESCRIBE,
/// CLUSTER_ACTION, DESCRIBE_CONFIGS, ALTER_CONFIGS and IDEMPOTENT_WRITE.
const CLUSTER_OPERATIONS: i32 = 0b1_1111_1010_0000;
/// The value of an authorized operations field when the client did not request it.
pub(super) const OPERATIONS_OMITTED: i32 = i32::MIN;

/// The cluster as DescribeCluster reports it: either its brokers or its controllers, depending on the listener.
pub(super) struct Cluster<'a> {
    pub(super) id: &'a str,
    pub(super) endpoint_type: i8,
    pub(super) controller: BrokerId,
    pub(super) nodes: Vec<DescribeClusterBroker>,
}

pub(super) fn describe(
    context: &RequestContext,
    request: &DescribeClusterRequest,
    cluster: Cluster<'_>,
) -> DescribeClusterResponse {
    if request.endpoint_type != cluster.endpoint_type {
        let error = match request.endpoint_type {
            _ if context.api_version == 0 => ResponseError::InvalidRequest,
            BROKERS | CONTROLLERS => ResponseError::MismatchedEndpointType,
            _ => ResponseError::UnsupportedEndpointType,
        };
        let own = if cluster.endpoint_type == BROKERS { "broker" } else { "controller" };
        let message = format!("this is a {own} listener, which has endpoint type {}", cluster.endpoint_type);
        return DescribeClusterResponse::default()
            .with_error_code(error.code())
            .with_error_message(Some(StrBytes::from_string(message)));
    }
    let operations =
        if request.include_cluster_authorized_operations { CLUSTER_OPERATIONS } else { OPERATIONS_OMITTED };
    DescribeClusterResponse::default()
        .with_endpoint_type(cluster.endpoint_type)
        .with_cluster_id(StrBytes::from_string(cluster.id.to_owned()))
        .with_controller_id(cluster.controller)
        .with_brokers(cluster.nodes)
        .with_cluster_authorized_operations(operations)
}

/// Sets the response's authorized cluster operations according to the sender's ACLs, if the client requested them.
pub(super) fn with_operations(access: &Access) -> Screening<DescribeClusterResponse> {
    let access = access.clone();
    Screening::amend(move |response: &mut DescribeClusterResponse| {
        if response.cluster_authorized_operations != OPERATIONS_OMITTED {
            response.cluster_authorized_operations = access.cluster_operations();
        }
    })
}
