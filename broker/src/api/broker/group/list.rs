//! ListGroups: the groups that this broker coordinates.

use std::collections::BTreeSet;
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
    let set =
        |filters: &[StrBytes]| filters.iter().map(|filter| filter.trim().to_ascii_lowercase()).collect();
    let states = set(&request.states_filter);
    let types = set(&request.types_filter);
    let passes = |filters: &BTreeSet<String>, value: &str| {
        filters.is_empty() || filters.contains(&value.to_ascii_lowercase())
    };
    let listed = broker.coordinators.all_groups(|groups| {
        let groups = groups.list().filter(|group| passes(&states, &group.group_state));
        groups.filter(|group| passes(&types, &group.group_type)).collect()
    });
    match listed {
        Ok(groups) => ListGroupsResponse::default().with_groups(groups),
        Err(error) => ListGroupsResponse::default().with_error_code(error.code()),
    }
}
