//! Heartbeat: renews a member's session and reports a rebalance.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{HeartbeatRequest, HeartbeatResponse};

use super::{error_code, require_group_id};
use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: HeartbeatRequest,
) -> HeartbeatResponse {
    let heard = require_group_id(&request.group_id).and_then(|()| {
        broker.coordinators.with_groups(&request.group_id, |groups, now| groups.heartbeat(&request, now))
    });
    match heard {
        // Sessions start when loading ends, so the member has nothing to do.
        Err(ResponseError::CoordinatorLoadInProgress) => HeartbeatResponse::default(),
        heard => HeartbeatResponse::default().with_error_code(error_code(heard.flatten())),
    }
}
