//! ApiVersions of a controller.

use std::sync::Arc;

use wire::messages::{ApiVersionsRequest, ApiVersionsResponse};

use super::ControllerNode;
use crate::api::versions::{Finalized, served};
use crate::network::{RequestContext, Service};

pub(super) async fn handle(
    node: &Arc<ControllerNode>,
    context: &RequestContext,
    request: ApiVersionsRequest,
) -> ApiVersionsResponse {
    let committed = node.member.log().committed().borrow().clone();
    let has_dynamic_quorum = node.has_dynamic_quorum;
    let finalized = Finalized { image: &committed.image, end: committed.end, has_dynamic_quorum };
    served(ControllerNode::APIS, context, &request, &finalized)
}
