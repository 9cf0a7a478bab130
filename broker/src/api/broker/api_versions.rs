//! ApiVersions: what is served, so that every client finds a version that both know.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use wire::messages::{ApiVersionsRequest, ApiVersionsResponse};

use crate::api::broker::Broker;
use crate::api::versions::{Finalized, refused, served};
use crate::network::{RequestContext, Service};

pub(super) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: ApiVersionsRequest,
) -> ApiVersionsResponse {
    let metadata = broker.metadata.borrow().clone();
    let has_dynamic_quorum = broker.node.voters.is_empty();
    let finalized = Finalized { image: &metadata.image, end: metadata.offset, has_dynamic_quorum };
    let response = served(Broker::APIS, context, &request, &finalized);
    let is_other_node = |cluster: &str| cluster != broker.cluster_id || request.node_id != broker.node_id;
    if response.error_code == 0 && request.cluster_id.as_deref().is_some_and(is_other_node) {
        return refused(ResponseError::RebootstrapRequired);
    }
    response
}
