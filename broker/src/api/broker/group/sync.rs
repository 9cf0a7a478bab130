//! SyncGroup: the leader brings the assignment, the others wait for theirs.

use std::sync::Arc;

use kafka_protocol::messages::{SyncGroupRequest, SyncGroupResponse};

use super::require_group_id;
use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: SyncGroupRequest,
) -> SyncGroupResponse {
    let group_id = request.group_id.clone();
    if let Err(error) = require_group_id(&group_id) {
        return SyncGroupResponse::default().with_error_code(error.code());
    }
    let answer = broker
        .coordinators
        .ask_groups(&group_id, |groups, reply, now| groups.sync(request, reply, now))
        .await;
    answer.unwrap_or_else(|error| SyncGroupResponse::default().with_error_code(error.code()))
}
