//! LeaveGroup: removes members, at their own or an administrator's request.

use std::sync::Arc;

use coordinator::group::Groups;
use coordinator::journal::Reply;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};

use super::{await_write, error_code, require_group_id};
use crate::api::broker::Broker;
use crate::network::RequestContext;

/// The first version in which several members can leave at once (KIP-345).
const BATCHED: i16 = 3;

/// The maximum number of members in one request. It is limited because removing each member takes time proportional
/// to the group's size.
const MEMBERS_MAX: usize = 10_000;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: LeaveGroupRequest,
) -> LeaveGroupResponse {
    let alone = MemberIdentity::default().with_member_id(request.member_id);
    let members = if context.api_version < BATCHED { vec![alone] } else { request.members };
    let group_id = &request.group_id;
    let checked = if members.len() > MEMBERS_MAX { Err(ResponseError::InvalidRequest) } else { Ok(()) };
    if let Err(error) = require_group_id(group_id).and(checked) {
        return LeaveGroupResponse::default().with_error_code(error.code());
    }

    let mut results = Vec::new();
    let step = |groups: &mut Groups, reply: Reply<_>, now| {
        for member in members {
            let result =
                MemberResponse::default().with_error_code(error_code(groups.leave(group_id, &member, now)));
            results.push(
                result.with_member_id(member.member_id).with_group_instance_id(member.group_instance_id),
            );
        }
        groups.after_changes(group_id, reply);
    };
    let written = await_write(broker, broker.coordinators.ask_groups(group_id, step)).await.flatten();

    match written.map(|()| results) {
        Err(error) => LeaveGroupResponse::default().with_error_code(error.code()),
        Ok(members) if context.api_version < BATCHED => {
            let error_code = members.first().map_or(0, |member| member.error_code);
            LeaveGroupResponse::default().with_error_code(error_code)
        }
        Ok(members) => LeaveGroupResponse::default().with_members(members),
    }
}
