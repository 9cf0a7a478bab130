//! DescribeAcls of a controller, for `--bootstrap-controller`.

use std::sync::Arc;

use kafka_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};

use crate::api::acls::describe;
use crate::api::controller::ControllerNode;
use crate::network::RequestContext;

pub(in crate::api::controller) async fn handle(
    node: &Arc<ControllerNode>,
    _context: &RequestContext,
    request: DescribeAclsRequest,
) -> DescribeAclsResponse {
    let image = node.member.log().committed().borrow().image.clone();
    describe(&node.authorization, &image, &request)
}
