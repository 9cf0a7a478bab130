//! Describes a consumer group for admin API responses.

use std::collections::BTreeMap;

use kafka_protocol::messages::consumer_group_describe_response as response;
use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicId;

use super::assignor::Partitions;
use super::state::{GroupState, Member};
use super::topics::Topics;

/// The values of the response's `MemberType` field.
const CLASSIC_MEMBER: i8 = 0;
const CONSUMER_MEMBER: i8 = 1;

impl GroupState {
    pub(crate) fn describe(&self, group_id: &StrBytes, topics: &dyn Topics) -> response::DescribedGroup {
        let member = |(id, member): (&StrBytes, &Member)| {
            let target = self.target.get(id).cloned().unwrap_or_default();
            response::Member::default()
                .with_member_id(id.clone())
                .with_instance_id(member.instance_id.clone())
                .with_rack_id(member.rack_id.clone())
                .with_member_epoch(member.epoch)
                .with_client_id(member.client.id.clone())
                .with_client_host(member.client.host.clone())
                .with_subscribed_topic_names(member.topics.iter().map(|name| name.clone().into()).collect())
                .with_subscribed_topic_regex(Some(member.pattern.clone().unwrap_or_default()))
                .with_assignment(assignment(&(&member.assigned | &member.revoking), topics))
                .with_target_assignment(assignment(&target, topics))
                .with_member_type(if member.classic_metadata.is_some() {
                    CLASSIC_MEMBER
                } else {
                    CONSUMER_MEMBER
                })
        };
        response::DescribedGroup::default()
            .with_group_id(group_id.clone().into())
            .with_group_state(self.name().into())
            .with_group_epoch(self.epoch)
            .with_assignment_epoch(self.target_epoch)
            .with_assignor_name(
                self.assignor(&topics.protocol_settings(group_id).consumer_assignors).name().into(),
            )
            .with_members(self.members.iter().map(member).collect())
    }
}

fn assignment(partitions: &Partitions, topics: &dyn Topics) -> response::Assignment {
    let mut by_topic = BTreeMap::<TopicId, Vec<i32>>::new();
    for (topic, partition) in partitions {
        by_topic.entry(*topic).or_default().push(*partition);
    }
    let topic = |(id, partitions): (TopicId, Vec<i32>)| {
        let name = topics.by_id(id)?.name;
        let named = response::TopicPartitions::default()
            .with_topic_name(StrBytes::from_string(name.to_string()).into());
        Some(named.with_topic_id(id.0).with_partitions(partitions))
    };
    response::Assignment::default().with_topic_partitions(by_topic.into_iter().filter_map(topic).collect())
}
