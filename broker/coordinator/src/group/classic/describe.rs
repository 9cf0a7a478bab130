//! A classic group's log record and its DescribeGroups view.

use std::collections::BTreeSet;

use bytes::Bytes;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::protocol::StrBytes;
use wire::records::group::{GroupMetadataKey, GroupMetadataValue, GroupRecord, MemberMetadata};

use crate::group::subscription::{CONSUMER, Subscription};
use crate::journal::Millis;

use super::sync::Assignments;
use super::{ClassicGroup, Client, Member, Phase, State, protocol};

impl ClassicGroup {
    /// The group as it is, for the log.
    pub(crate) fn record(&self) -> GroupRecord {
        let assignments = self.members.iter().map(|(id, member)| (id.clone(), member.assignment.clone()));
        self.record_with(&assignments.collect())
    }

    pub(super) fn record_with(&self, assignments: &Assignments) -> GroupRecord {
        let member = |(id, member): (&StrBytes, &Member)| MemberMetadata {
            member_id: id.clone(),
            group_instance_id: member.instance_id.clone(),
            client_id: member.client.id.clone(),
            client_host: member.client.host.clone(),
            rebalance_timeout: member.rebalance_timeout_ms,
            session_timeout: member.session_timeout_ms,
            subscription: member.metadata(self.protocol.as_ref()),
            assignment: assignments.get(id).cloned().unwrap_or_default(),
        };
        let value = GroupMetadataValue {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            current_state_timestamp: self.state_since,
            members: self.members.iter().map(member).collect(),
        };
        GroupRecord::GroupMetadata(key(&self.id), Some(value))
    }

    /// The group as the log has it; its members' sessions begin again.
    pub(crate) fn from_record(id: StrBytes, value: GroupMetadataValue, now: Millis) -> Self {
        let mut group = Self::new(id, now);
        group.generation = value.generation;
        group.protocol_type = Some(value.protocol_type).filter(|name| !name.is_empty());
        group.protocol = value.protocol;
        group.leader = value.leader;
        group.state_since = value.current_state_timestamp;
        group.state = if value.members.is_empty() { State::Empty } else { State::Stable };
        for recorded in value.members {
            let assignor = group.protocol.clone().unwrap_or_default();
            let member = Member {
                instance_id: recorded.group_instance_id,
                client: Client { id: recorded.client_id, host: recorded.client_host },
                rebalance_timeout_ms: recorded.rebalance_timeout,
                session_timeout_ms: recorded.session_timeout,
                protocols: vec![protocol(assignor, recorded.subscription)],
                assignment: recorded.assignment,
                phase: Phase::Idle,
                newcomer: false,
                expires_at: now + Millis::from(recorded.session_timeout),
            };
            group.members.insert(recorded.member_id, member);
        }
        group
    }

    /// The topics that members read, or `None` where their subscriptions cannot be read.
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

/// The record that takes a classic group out of the log.
pub(crate) fn tombstones(group_id: &StrBytes) -> Vec<GroupRecord> {
    vec![GroupRecord::GroupMetadata(key(group_id), None)]
}

fn key(group_id: &StrBytes) -> GroupMetadataKey {
    GroupMetadataKey { group: group_id.clone() }
}
