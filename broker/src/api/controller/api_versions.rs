//! ApiVersions of a controller.

use std::sync::Arc;

use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};

use super::ControllerNode;
use crate::api::versions::served;
use crate::network::{RequestContext, Service};

pub(super) async fn handle(
    node: &Arc<ControllerNode>,
    context: &RequestContext,
    _request: ApiVersionsRequest,
) -> ApiVersionsResponse {
    let committed = node.member.log().committed().borrow().clone();
    served(ControllerNode::APIS, context, &committed.image, committed.end)
}
