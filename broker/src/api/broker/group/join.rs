//! JoinGroup: a member joins the next generation of a classic group.

use std::sync::Arc;

use coordinator::group::{Join, refusal};
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};

use super::{client, require_group_id};
use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: JoinGroupRequest,
) -> JoinGroupResponse {
    let group_id = request.group_id.clone();
    let member_id = request.member_id.clone();
    if let Err(error) = require_group_id(&group_id) {
        return finish(refusal(member_id, error), context);
    }
    let join = Join {
        request,
        client: client(context),
        takes_id_first: context.api_version >= 4,
        can_skip_assignment: context.api_version >= 9,
    };
    let response =
        broker.coordinators.ask_groups(&group_id, |groups, reply, now| groups.join(join, reply, now)).await;
    finish(response.unwrap_or_else(|error| refusal(member_id, error)), context)
}

fn finish(mut response: JoinGroupResponse, context: &RequestContext) -> JoinGroupResponse {
    if context.api_version < 7 {
        // Send an empty string, because `protocol_name` is not nullable in older JoinGroup versions.
        response.protocol_name.get_or_insert_default();
    } else {
        response.protocol_name.take_if(|name| name.is_empty());
    }
    response
}
