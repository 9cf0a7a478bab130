//! ApiVersions: what is served, so that every client finds a version that both know.

use std::sync::Arc;

use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};

use crate::api::broker::Broker;
use crate::api::versions::served;
use crate::network::{RequestContext, Service};

pub(super) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    _request: ApiVersionsRequest,
) -> ApiVersionsResponse {
    let metadata = broker.metadata.borrow().clone();
    served(Broker::APIS, context, &metadata.image, metadata.offset)
}
