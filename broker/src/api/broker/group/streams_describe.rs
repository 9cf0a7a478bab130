//! StreamsGroupDescribe: streams groups with their topologies, members and tasks.

use std::sync::Arc;

use coordinator::group::StreamsError;
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::messages::streams::{DescribedGroup, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse};

use super::{authorized_operations, limit_repeats, require_group_id, require_streams_groups};
use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: StreamsGroupDescribeRequest,
) -> StreamsGroupDescribeResponse {
    let authorized_operations = authorized_operations(request.include_authorized_operations);
    let describe =
        |group_id: StrBytes| match describe(broker, &group_id, request.include_topology_description) {
            Ok(group) => DescribedGroup { authorized_operations, ..group },
            Err(StreamsError { error, message }) => DescribedGroup {
                group_id,
                error_code: error.code(),
                error_message: Some(message.into()),
                ..DescribedGroup::default()
            },
        };
    StreamsGroupDescribeResponse {
        groups: request.group_ids.into_iter().filter(limit_repeats()).map(describe).collect(),
        throttle_time_ms: 0,
    }
}

fn describe(
    broker: &Broker,
    group_id: &StrBytes,
    with_description: bool,
) -> Result<DescribedGroup, StreamsError> {
    require_streams_groups(broker)?;
    require_group_id(group_id)?;
    let described = broker.coordinators.with_groups(group_id, |groups, _| {
        let described = groups.describe_streams_group(group_id, with_description);
        described.ok_or_else(|| groups.not_found_message(group_id, "streams"))
    })?;
    described.map_err(|message| StreamsError::new(ResponseError::GroupIdNotFound, message))
}
