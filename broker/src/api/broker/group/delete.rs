//! DeleteGroups: deletes empty groups and their committed offsets.

use std::collections::BTreeSet;
use std::sync::Arc;

use coordinator::group::Groups;
use kafka_protocol::protocol::StrBytes;
use wire::messages::{DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse};

use super::{await_write, error_code};
use crate::api::broker::Broker;
use crate::join::join_all;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    let delete = async |group_id: StrBytes| {
        let step = |groups: &mut Groups, reply, now| groups.delete(&group_id, reply, now);
        let deleted = await_write(broker, broker.coordinators.ask_groups(&group_id, step)).await;
        DeletableGroupResult { group_id, error_code: error_code(deleted.flatten()), error_message: None }
    };
    let mut seen = BTreeSet::new();
    let distinct = request.groups_names.into_iter().filter(|id| seen.insert(id.clone()));
    let results = join_all(distinct.map(delete)).await;
    DeleteGroupsResponse { results, ..DeleteGroupsResponse::default() }
}
