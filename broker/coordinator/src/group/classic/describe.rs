//! Lists a classic group's subscribed topics, and describes the group for admin API responses.

use std::collections::BTreeSet;

use bytes::Bytes;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::protocol::StrBytes;

use crate::group::subscription::{CONSUMER, Subscription};

use super::{ClassicGroup, Member, State};

impl ClassicGroup {
    /// The subscribed topics; `None` if a subscription cannot be parsed.
    pub(crate) fn subscribed_topics(&self) -> Option<BTreeSet<String>> {
        let mut topics = BTreeSet::new();
        if self.members.is_empty() {
            return Some(topics);
        }
        if self.protocol_type.as_deref() != Some(CONSUMER) {
            return None;
        }
        for member in self.members.values() {
            topics.extend(Subscription::read_topics(member.metadata(self.protocol.as_ref()))?);
        }
        Some(topics)
    }

    pub(crate) fn describe(&self) -> DescribedGroup {
        let stable = self.state == State::Stable;
        let member = |(id, member): (&StrBytes, &Member)| {
            DescribedGroupMember::default()
                .with_member_id(id.clone())
                .with_group_instance_id(member.instance_id.clone())
                .with_client_id(member.client.id.clone())
                .with_client_host(member.client.host.clone())
                .with_member_metadata(if stable {
                    member.metadata(self.protocol.as_ref())
                } else {
                    Bytes::new()
                })
                .with_member_assignment(member.assignment.clone())
        };
        DescribedGroup::default()
            .with_group_id(self.id.clone().into())
            .with_group_state(self.state.name().into())
            .with_protocol_type(self.protocol_type.clone().unwrap_or_default())
            .with_protocol_data(self.protocol.clone().filter(|_| stable).unwrap_or_default())
            .with_members(self.members.iter().map(member).collect())
    }

    pub(crate) fn list(&self) -> ListedGroup {
        ListedGroup::default()
            .with_group_id(self.id.clone().into())
            .with_protocol_type(self.protocol_type.clone().unwrap_or_default())
            .with_group_state(self.state.name().into())
            .with_group_type("classic".into())
    }
}
