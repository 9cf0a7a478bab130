//! ConsumerGroupDescribe: consumer groups with their members' current and target assignments.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup;
use kafka_protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId};

use super::{authorized_operations, limit_repeats, require_group_id};
use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let operations = authorized_operations(request.include_authorized_operations);
    let describe = |group_id: GroupId| {
        let described = require_group_id(&group_id).and_then(|()| {
            broker.coordinators.with_groups(&group_id, |groups, _| {
                groups
                    .describe_consumer_group(&group_id)
                    .ok_or_else(|| groups.not_found_message(&group_id, "consumer"))
            })
        });
        let nothing = DescribedGroup::default().with_group_id(group_id);
        match described {
            Ok(Ok(group)) => group.with_authorized_operations(operations),
            Ok(Err(message)) => nothing
                .with_error_code(ResponseError::GroupIdNotFound.code())
                .with_error_message(Some(message.into())),
            Err(error) => nothing.with_error_code(error.code()),
        }
    };
    ConsumerGroupDescribeResponse::default()
        .with_groups(request.group_ids.into_iter().filter(limit_repeats()).map(describe).collect())
}
