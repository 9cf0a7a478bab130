//! Authorization for the group membership APIs, and for listing and deleting groups.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::*;
use security::acl::Operation::{Delete, Describe, Read};
use security::acl::Resource;
use wire::messages::streams::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, StreamsGroupTopologyDescriptionUpdateRequest,
};
use wire::messages::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse, ShareAcknowledgeRequest,
    ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
};

use super::BrokerPolicy;
use crate::api::policy::Access;
use crate::api::policy::refusal::{append, demand, extract, with_error};
use crate::network::Screening;

/// Requests that need only Read on their group.
macro_rules! as_member {
    ($($request:ty,)*) => {$(
        impl BrokerPolicy for $request {
            fn screen(&mut self, access: &Access) -> Screening<Self::Response> {
                access.require(Read, Resource::group(&self.group_id), with_error!(Self::Response))
            }
        }
    )*};
}

as_member! {
    SyncGroupRequest,
    HeartbeatRequest,
    LeaveGroupRequest,
    StreamsGroupTopologyDescriptionUpdateRequest,
}

impl BrokerPolicy for JoinGroupRequest {
    fn screen(&mut self, access: &Access) -> Screening<JoinGroupResponse> {
        const NULLABLE_PROTOCOL_VERSION: i16 = 7;
        access.require(Read, Resource::group(&self.group_id), |error| {
            let protocol = (access.version() < NULLABLE_PROTOCOL_VERSION).then(Default::default);
            JoinGroupResponse::default().with_error_code(error.code()).with_protocol_name(protocol)
        })
    }
}

/// A member needs Read on its group, and Describe on every topic that it subscribes to by name.
fn check_subscription<'a>(
    access: &Access,
    group_id: &str,
    mut topics: impl Iterator<Item = &'a str>,
) -> Result<(), ResponseError> {
    access.check(Read, Resource::group(group_id))?;
    topics.try_for_each(|topic| access.check(Describe, Resource::topic(topic)))
}

/// Authorizes the group and the topics subscribed to by name. For a regex subscription, the request handler
/// filters out the topics that the member may not describe.
impl BrokerPolicy for ConsumerGroupHeartbeatRequest {
    fn screen(&mut self, access: &Access) -> Screening<ConsumerGroupHeartbeatResponse> {
        let topics = self.subscribed_topic_names.iter().flatten().map(|name| name.as_str());
        demand!(check_subscription(access, &self.group_id, topics), with_error!(Self::Response));
        Screening::Allow
    }
}

impl BrokerPolicy for ShareGroupHeartbeatRequest {
    fn screen(&mut self, access: &Access) -> Screening<ShareGroupHeartbeatResponse> {
        let topics = self.subscribed_topic_names.iter().flatten().map(|name| name.as_str());
        demand!(check_subscription(access, &self.group_id, topics), with_error!(Self::Response));
        Screening::Allow
    }
}

/// Authorizes the group and the topology's topics. The request handler checks Create for missing internal topics.
impl BrokerPolicy for StreamsGroupHeartbeatRequest {
    fn screen(&mut self, access: &Access) -> Screening<StreamsGroupHeartbeatResponse> {
        let topics = self.topology.iter().flat_map(|topology| &topology.subtopologies).flat_map(|part| {
            let internal = part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
            part.source_topics
                .iter()
                .chain(&part.repartition_sink_topics)
                .chain(internal.map(|topic| &topic.name))
        });
        let topics = topics.map(|name| name.as_str());
        demand!(check_subscription(access, &self.group_id, topics), with_error!(Self::Response));
        Screening::Allow
    }
}

/// Checks Read on the group for ShareFetch and ShareAcknowledge. The handlers reject a missing group id. They also
/// check Read on each topic, because later requests in a session do not repeat the topics.
fn check_share_group(access: &Access, group_id: Option<&str>) -> Result<(), ResponseError> {
    group_id.map_or(Ok(()), |group_id| access.check(Read, Resource::group(group_id)))
}

impl BrokerPolicy for ShareFetchRequest {
    fn screen(&mut self, access: &Access) -> Screening<ShareFetchResponse> {
        let refusal = with_error!(kafka_protocol::messages::ShareFetchResponse);
        demand!(check_share_group(access, self.group_id.as_deref()), |error| ShareFetchResponse(refusal(
            error
        )));
        Screening::Allow
    }
}

impl BrokerPolicy for ShareAcknowledgeRequest {
    fn screen(&mut self, access: &Access) -> Screening<ShareAcknowledgeResponse> {
        demand!(check_share_group(access, self.group_id.as_deref()), with_error!(Self::Response));
        Screening::Allow
    }
}

impl BrokerPolicy for ListGroupsRequest {
    fn screen(&mut self, access: &Access) -> Screening<ListGroupsResponse> {
        if access.allows_quietly(Describe, Resource::CLUSTER) {
            return Screening::Allow;
        }
        let access = access.clone();
        Screening::amend(move |response: &mut ListGroupsResponse| {
            response.groups.retain(|group| access.allows_quietly(Describe, Resource::group(&group.group_id)));
        })
    }
}

impl BrokerPolicy for DeleteGroupsRequest {
    fn screen(&mut self, access: &Access) -> Screening<DeleteGroupsResponse> {
        let refused = extract(
            &mut self.groups_names,
            |id| access.check(Delete, Resource::group(id)),
            |id, error| DeletableGroupResult {
                group_id: id.clone(),
                error_code: error.code(),
                error_message: None,
            },
        );
        append(refused, |response| &mut response.results)
    }
}
