//! Heartbeat: renews a member's session and reports a rebalance.

use std::sync::Arc;

use kafka_protocol::messages::{HeartbeatRequest, HeartbeatResponse};

use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: HeartbeatRequest,
) -> HeartbeatResponse {
    let heard =
        broker.coordinators.with_groups(&request.group_id, |groups, now| groups.heartbeat(&request, now));
    let error_code = heard.flatten().map_or_else(|error| error.code(), |()| 0);
    HeartbeatResponse::default().with_error_code(error_code)
}
