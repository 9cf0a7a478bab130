//! ListGroups: the groups that this broker coordinates.

use std::sync::Arc;

use kafka_protocol::messages::{ListGroupsRequest, ListGroupsResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: ListGroupsRequest,
) -> ListGroupsResponse {
    let passes = |filters: &[StrBytes], value: &str| {
        filters.is_empty() || filters.iter().any(|filter| filter.eq_ignore_ascii_case(value))
    };
    let listed = broker.coordinators.all_groups(|groups| {
        let groups = groups.list().filter(|group| passes(&request.states_filter, &group.group_state));
        groups.filter(|group| passes(&request.types_filter, &group.group_type)).collect()
    });
    match listed {
        Ok(groups) => ListGroupsResponse::default().with_groups(groups),
        Err(error) => ListGroupsResponse::default().with_error_code(error.code()),
    }
}
