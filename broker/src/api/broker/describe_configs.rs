//! DescribeConfigs of a broker.

use std::sync::Arc;

use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};

use crate::api::broker::Broker;
use crate::api::configs::describe;
use crate::network::RequestContext;

pub(super) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    describe(broker.node_id, &broker.properties, &broker.image(), &request)
}
