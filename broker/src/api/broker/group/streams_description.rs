//! StreamsGroupTopologyDescriptionUpdate: a member sends its processor graph for tools to show (KIP-1331).

use std::sync::Arc;

use coordinator::group::{StreamsError, is_blank};
use kafka_protocol::ResponseError;
use wire::messages::streams::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};

use super::require_streams_groups;
use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: StreamsGroupTopologyDescriptionUpdateRequest,
) -> StreamsGroupTopologyDescriptionUpdateResponse {
    let mut response = StreamsGroupTopologyDescriptionUpdateResponse::default();
    if let Err(StreamsError { error, message }) = update(broker, request) {
        (response.error_code, response.error_message) = (error.code(), Some(message.into()));
    }
    response
}

fn update(
    broker: &Broker,
    request: StreamsGroupTopologyDescriptionUpdateRequest,
) -> Result<(), StreamsError> {
    require_streams_groups(broker)?;
    if broker.config.groups.streams_topology_description_plugin_class.is_none() {
        let message = "The broker has no group.streams.topology.description.plugin.class.";
        return Err(StreamsError::new(ResponseError::UnsupportedVersion, message));
    }
    if is_blank(Some(&request.member_id)) || is_blank(Some(&request.group_id)) {
        return Err(StreamsError::new(ResponseError::InvalidRequest, "GroupId and MemberId can't be empty."));
    }
    let group_id = request.group_id.clone();
    broker.coordinators.with_groups(&group_id, |groups, _| groups.update_topology_description(request))?
}
