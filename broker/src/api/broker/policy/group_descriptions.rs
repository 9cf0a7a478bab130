//! Authorization for describing groups. A description that names a topic needs Describe on that topic too.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use security::acl::Operation::Describe;
use security::acl::Resource;
use wire::messages::streams::{self, StreamsGroupDescribeRequest};

use super::BrokerPolicy;
use crate::api::describe_cluster::OPERATIONS_OMITTED;
use crate::api::policy::Access;
use crate::api::policy::refusal::extract;
use crate::network::Screening;

const HIDDEN_TOPICS: &str = "The group uses topics that the client is not authorized to describe.";

/// Implements authorization for the APIs that describe groups. Each row gives the request type, its group ids
/// field, the described group type, and a function that lists a group's topics.
macro_rules! descriptions {
    ($($request:ty: $ids:ident, $group:ty, $topics:ident;)*) => {$(
        impl BrokerPolicy for $request {
            fn screen(&mut self, access: &Access) -> Screening<Self::Response> {
                let failure = |id, error: ResponseError, message| {
                    let mut group = <$group>::default();
                    (group.group_id, group.error_code, group.error_message) = (id, error.code(), message);
                    group
                };
                let refused = extract(
                    &mut self.$ids,
                    |id| access.check(Describe, Resource::group(id)),
                    |id, error| failure(id.clone(), error, None),
                );
                let access = access.clone();
                Screening::amend(move |response: &mut Self::Response| {
                    for group in &mut response.groups {
                        if !$topics(group).all(|topic| access.allows(Describe, Resource::topic(topic))) {
                            let message = Some(StrBytes::from_static_str(HIDDEN_TOPICS));
                            *group = failure(group.group_id.clone(), ResponseError::TopicAuthorizationFailed, message);
                        } else if group.authorized_operations != OPERATIONS_OMITTED {
                            group.authorized_operations = access.operations(Resource::group(&group.group_id));
                        }
                    }
                    response.groups.splice(0..0, refused);
                })
            }
        }
    )*};
}

descriptions! {
    DescribeGroupsRequest: groups, describe_groups_response::DescribedGroup, classic_topics;
    ConsumerGroupDescribeRequest: group_ids, consumer_group_describe_response::DescribedGroup, consumer_topics;
    ShareGroupDescribeRequest: group_ids, share_group_describe_response::DescribedGroup, share_topics;
    StreamsGroupDescribeRequest: group_ids, streams::DescribedGroup, streams_topics;
}

/// Returns no topics, because a classic group's assignments are opaque to the broker.
fn classic_topics(_group: &describe_groups_response::DescribedGroup) -> impl Iterator<Item = &str> {
    std::iter::empty()
}

fn consumer_topics(group: &consumer_group_describe_response::DescribedGroup) -> impl Iterator<Item = &str> {
    let assignments = group.members.iter().flat_map(|member| [&member.assignment, &member.target_assignment]);
    assignments.flat_map(|assignment| &assignment.topic_partitions).map(|topic| topic.topic_name.as_str())
}

fn share_topics(group: &share_group_describe_response::DescribedGroup) -> impl Iterator<Item = &str> {
    let topics = group.members.iter().flat_map(|member| &member.assignment.topic_partitions);
    topics.map(|topic| topic.topic_name.as_str())
}

fn streams_topics(group: &streams::DescribedGroup) -> impl Iterator<Item = &str> {
    let parts = group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
    let topics = parts.flat_map(|part| {
        let internal = part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
        part.source_topics
            .iter()
            .chain(&part.repartition_sink_topics)
            .chain(internal.map(|topic| &topic.name))
    });
    topics.map(|name| name.as_str())
}
