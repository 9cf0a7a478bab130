//! Describes a share group for admin API responses.

use kafka_protocol::messages::share_group_describe_response as response;
use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicId;

use crate::group::consumer::{Partitions, Topics, by_topic};

use super::members::Member;
use super::state::ShareGroupState;

/// The name of the only share group assignor.
const ASSIGNOR: &str = "simple";

impl ShareGroupState {
    pub(crate) fn describe(&self, group_id: &StrBytes, topics: &dyn Topics) -> response::DescribedGroup {
        let member = |(id, member): (&StrBytes, &Member)| {
            response::Member::default()
                .with_member_id(id.clone())
                .with_rack_id(member.rack_id.clone())
                .with_member_epoch(member.epoch)
                .with_client_id(member.client.id.clone())
                .with_client_host(member.client.host.clone())
                .with_subscribed_topic_names(member.topics.iter().map(|name| name.clone().into()).collect())
                .with_assignment(assignment(&member.assigned, topics))
        };
        response::DescribedGroup::default()
            .with_group_id(group_id.clone().into())
            .with_group_state(self.name().into())
            .with_group_epoch(self.epoch)
            .with_assignment_epoch(self.target_epoch)
            .with_assignor_name(ASSIGNOR.into())
            .with_members(self.members.iter().map(member).collect())
    }
}

fn assignment(partitions: &Partitions, topics: &dyn Topics) -> response::Assignment {
    let topic = |id: TopicId, partitions| {
        let name = topics.by_id(id)?.name;
        let named = response::TopicPartitions::default()
            .with_topic_name(StrBytes::from_string(name.to_string()).into());
        Some(named.with_topic_id(id.0).with_partitions(partitions))
    };
    let by_topic = by_topic(partitions, topic).into_iter().flatten();
    response::Assignment::default().with_topic_partitions(by_topic.collect())
}
