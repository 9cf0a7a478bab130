//! ShareGroupHeartbeat: membership and assignment in a share group.

use std::sync::Arc;
use std::time::Duration;

use coordinator::group::{Groups, ShareHeartbeat, is_blank};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::broker::Broker;
use crate::api::broker::group::{await_write, client};
use crate::network::RequestContext;

/// A join gets longer than a write, because it may have to wait for `__share_group_state` to be created.
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    let refused = |error: ResponseError, message: Option<&'static str>| {
        ShareGroupHeartbeatResponse::default()
            .with_error_code(error.code())
            .with_error_message(message.map(StrBytes::from_static_str))
    };
    if broker.metadata.borrow().image.feature("share.version") < 1 {
        return refused(
            ResponseError::UnsupportedVersion,
            Some("Share groups need the feature level share.version=1."),
        );
    }
    if let Some(fault) = fault(&request) {
        return refused(ResponseError::InvalidRequest, Some(fault));
    }
    let group_id = request.group_id.clone();
    let client = client(context);
    let joins = request.member_epoch == 0;
    let step = |groups: &mut Groups, reply, now| {
        groups.share_heartbeat(ShareHeartbeat { request, client, reply }, now);
    };
    let response = broker.coordinators.ask_groups(&group_id, step);
    let response = if joins {
        tokio::time::timeout(JOIN_TIMEOUT, response)
            .await
            .unwrap_or(Err(ResponseError::CoordinatorNotAvailable))
    } else {
        await_write(broker, response).await
    };
    response.unwrap_or_else(|error| refused(error, None))
}

/// The reason why a request is invalid, if it is.
fn fault(request: &ShareGroupHeartbeatRequest) -> Option<&'static str> {
    let subscribes = request.subscribed_topic_names.as_ref().is_some_and(|names| !names.is_empty());
    if is_blank(Some(&request.member_id)) {
        Some("MemberId can't be empty.")
    } else if is_blank(Some(&request.group_id)) {
        Some("GroupId can't be empty.")
    } else if is_blank(request.rack_id.as_ref()) {
        Some("RackId can't be empty.")
    } else if request.member_epoch == 0 && !subscribes {
        Some("SubscribedTopicNames must be set in first request.")
    } else if request.member_epoch < -1 {
        Some("MemberEpoch is invalid.")
    } else {
        None
    }
}
