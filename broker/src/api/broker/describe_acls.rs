//! DescribeAcls: the ACLs that this broker enforces.

use std::sync::Arc;

use kafka_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};

use super::Broker;
use crate::api::acls::describe;
use crate::network::RequestContext;

pub(super) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: DescribeAclsRequest,
) -> DescribeAclsResponse {
    describe(&broker.authorization, &broker.image(), &request)
}
