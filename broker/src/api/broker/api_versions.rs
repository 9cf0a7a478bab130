//! ApiVersions: lists the supported APIs and versions.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use wire::messages::{ApiVersionsRequest, ApiVersionsResponse};

use super::telemetry;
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
    let mut response = served(Broker::APIS, context, &request, &finalized);
    let is_other_node = |cluster: &str| cluster != broker.cluster_id || request.node_id != broker.node_id;
    if response.error_code == 0 && request.cluster_id.as_deref().is_some_and(is_other_node) {
        return refused(ResponseError::RebootstrapRequired);
    }
    if let Some(versions) = broker.controllers.forwarded_versions() {
        versions.limit(&mut response.api_keys);
    }
    if !broker.telemetry.is_exporting() {
        response.api_keys.retain(|api| !telemetry::API_KEYS.contains(&api.api_key));
    }
    broker.telemetry.identified(
        context.peer,
        &request.client_software_name,
        &request.client_software_version,
    );
    response
}
