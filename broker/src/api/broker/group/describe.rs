//! DescribeGroups: classic groups with their members.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse, GroupId};

use super::{authorized_operations, limit_repeats};
use crate::api::broker::Broker;
use crate::network::RequestContext;

/// The first version in which an unknown group is an error.
const NOT_FOUND: i16 = 6;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    let operations = authorized_operations(request.include_authorized_operations);
    let describe = |group_id: GroupId| {
        let described = broker.coordinators.with_groups(&group_id, |groups, _| groups.describe(&group_id));
        let nothing = DescribedGroup::default().with_group_id(group_id);
        match described {
            Ok(Some(group)) => group.with_authorized_operations(operations),
            Ok(None) if context.api_version >= NOT_FOUND => {
                let message = "There is no classic group of this name.";
                let nothing =
                    nothing.with_group_state("Dead".into()).with_error_message(Some(message.into()));
                nothing.with_error_code(ResponseError::GroupIdNotFound.code())
            }
            Ok(None) => nothing.with_group_state("Dead".into()).with_authorized_operations(operations),
            Err(error) => nothing.with_error_code(error.code()),
        }
    };
    DescribeGroupsResponse::default()
        .with_groups(request.groups.into_iter().filter(limit_repeats()).map(describe).collect())
}
