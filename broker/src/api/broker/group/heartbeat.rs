//! Heartbeat: renews a member's session and reports a rebalance.

use std::sync::Arc;

use coordinator::group::Groups;
use coordinator::journal::Reply;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{HeartbeatRequest, HeartbeatResponse};

use super::{await_write, error_code, require_group_id};
use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: HeartbeatRequest,
) -> HeartbeatResponse {
    match heartbeat(broker, &request).await {
        // Report success while the coordinator is loading. The member cannot expire in the meantime, because session
        // timeouts start only once loading ends.
        Err(ResponseError::CoordinatorLoadInProgress) => HeartbeatResponse::default(),
        outcome => HeartbeatResponse::default().with_error_code(error_code(outcome)),
    }
}

async fn heartbeat(broker: &Broker, request: &HeartbeatRequest) -> Result<(), ResponseError> {
    let group_id = &request.group_id;
    require_group_id(group_id)?;

    let mut outcome = Ok(());
    let step = |groups: &mut Groups, reply: Reply<_>, now| {
        outcome = groups.heartbeat(request, now);
        match outcome {
            Ok(()) | Err(ResponseError::RebalanceInProgress) => groups.after_changes(group_id, reply),
            Err(error) => reply.send(Err(error)),
        }
    };
    await_write(broker, broker.coordinators.ask_groups(group_id, step)).await??;
    outcome
}
