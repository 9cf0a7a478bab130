//! ConsumerGroupDescribe: groups of the consumer protocol, with what each member has and is to have.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup;
use kafka_protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId};

use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let describe = |group_id: GroupId| {
        let described =
            broker.coordinators.with_groups(&group_id, |groups, _| groups.describe_consumer_group(&group_id));
        let described = described.and_then(|group| group.ok_or(ResponseError::GroupIdNotFound));
        described.unwrap_or_else(|error| {
            DescribedGroup::default().with_group_id(group_id).with_error_code(error.code())
        })
    };
    ConsumerGroupDescribeResponse::default()
        .with_groups(request.group_ids.into_iter().map(describe).collect())
}
