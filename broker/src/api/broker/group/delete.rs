//! DeleteGroups: groups without members, with all that they have committed.

use std::sync::Arc;

use futures::future::join_all;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse, GroupId};

use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    let delete = async |group_id: GroupId| {
        let deleted = broker
            .coordinators
            .ask_groups(&group_id, |groups, reply, now| groups.delete(&group_id, reply, now))
            .await;
        let error_code = deleted.flatten().map_or_else(|error| error.code(), |()| 0);
        DeletableGroupResult::default().with_group_id(group_id).with_error_code(error_code)
    };
    DeleteGroupsResponse::default().with_results(join_all(request.groups_names.into_iter().map(delete)).await)
}
