//! SyncGroup: the group leader submits the assignment, and each member receives its part.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{SyncGroupRequest, SyncGroupResponse};

use super::require_group_id;
use crate::api::broker::Broker;
use crate::network::RequestContext;

/// The first version in which a member must name the protocol (KIP-559).
const WITH_PROTOCOL: i16 = 5;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: SyncGroupRequest,
) -> SyncGroupResponse {
    let group_id = request.group_id.clone();
    let names_protocol = request.protocol_type.is_some() && request.protocol_name.is_some();
    if context.api_version >= WITH_PROTOCOL && !names_protocol {
        return SyncGroupResponse::default().with_error_code(ResponseError::InconsistentGroupProtocol.code());
    }
    if let Err(error) = require_group_id(&group_id) {
        return SyncGroupResponse::default().with_error_code(error.code());
    }
    let response = broker
        .coordinators
        .ask_groups(&group_id, |groups, reply, now| groups.sync(request, reply, now))
        .await;
    response.unwrap_or_else(|error| SyncGroupResponse::default().with_error_code(error.code()))
}
