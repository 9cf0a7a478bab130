//! DescribeConfigs of a controller, for `--bootstrap-controller` (KIP-919).

use std::sync::Arc;

use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};

use super::ControllerNode;
use crate::api::configs::describe;
use crate::network::RequestContext;

pub(super) async fn handle(
    node: &Arc<ControllerNode>,
    _context: &RequestContext,
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let image = node.member.log().committed().borrow().image.clone();
    describe(node.id, &node.properties, &image, &request)
}
