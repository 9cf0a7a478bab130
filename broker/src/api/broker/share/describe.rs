//! ShareGroupDescribe: share groups with their members.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_group_describe_response::DescribedGroup;
use kafka_protocol::messages::{GroupId, ShareGroupDescribeRequest, ShareGroupDescribeResponse};

use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let describe = |group_id: GroupId| {
        let described =
            broker.coordinators.with_groups(&group_id, |groups, _| groups.describe_share_group(&group_id));
        let described = described.and_then(|group| group.ok_or(ResponseError::GroupIdNotFound));
        described.unwrap_or_else(|error| {
            DescribedGroup::default().with_group_id(group_id).with_error_code(error.code())
        })
    };
    ShareGroupDescribeResponse::default().with_groups(request.group_ids.into_iter().map(describe).collect())
}
