//! A classic group's log record, and the rollback after a failed write.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;
use wire::records::group::{GroupMetadataKey, GroupMetadataValue, GroupRecord, MemberMetadata};

use super::{ClassicGroup, Client, Member, Phase, State, protocol};
use crate::group::Context;
use crate::journal::{AppendError, Millis};

impl ClassicGroup {
    /// Stages the group's current state for the next write.
    pub(crate) fn store(&mut self) {
        let assignments = self.members.iter().map(|(id, member)| (id.clone(), member.assignment.clone()));
        self.store_with(&assignments.collect());
    }

    /// Stages the group's state with these assignments, by member id.
    pub(super) fn store_with(&mut self, assignments: &BTreeMap<StrBytes, Bytes>) {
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
        self.stored = Some(Arc::new(GroupMetadataValue {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            current_state_timestamp: self.state_since,
            members: self.members.iter().map(member).collect(),
        }));
    }

    /// The group's latest GroupMetadata record, if it belongs to the current generation.
    pub(super) fn stored_generation(&self) -> Option<Arc<GroupMetadataValue>> {
        self.stored.clone().filter(|value| value.generation == self.generation)
    }

    /// Rebuilds a group from its record, with fresh sessions. A record with members and no leader is that of a
    /// downgrade: no leader has made its assignment, so a rebalance is due.
    pub(crate) fn from_record(id: StrBytes, value: Arc<GroupMetadataValue>, now: Millis) -> Self {
        let mut group = Self::new(id, now);
        group.generation = value.generation;
        group.protocol_type = Some(value.protocol_type.clone()).filter(|name| !name.is_empty());
        group.protocol.clone_from(&value.protocol);
        group.leader.clone_from(&value.leader);
        group.state_since = value.current_state_timestamp;
        group.state = if value.members.is_empty() { State::Empty } else { State::Stable };
        for recorded in &value.members {
            group.restore_member(recorded, now);
        }
        if group.state == State::Stable && group.leader.is_none() {
            group.state =
                State::PreparingRebalance { ends_at: now + group.rebalance_timeout_ms(), first: None };
        }
        group.stored = Some(value);
        group
    }

    /// Gives the members their whole timeouts. They could not reach the group while it was being loaded.
    pub(crate) fn restart_timeouts(&mut self, now: Millis) {
        self.members.update_all(|_, member| member.renew_session(now));
        if let State::PreparingRebalance { .. } = self.state {
            self.state =
                State::PreparingRebalance { ends_at: now + self.rebalance_timeout_ms(), first: None };
        }
    }

    fn restore_member(&mut self, recorded: &MemberMetadata, now: Millis) {
        let assignor = self.protocol.clone().unwrap_or_default();
        let member = Member {
            instance_id: recorded.group_instance_id.clone(),
            client: Client { id: recorded.client_id.clone(), host: recorded.client_host.clone() },
            rebalance_timeout_ms: recorded.rebalance_timeout,
            session_timeout_ms: recorded.session_timeout,
            protocols: vec![protocol(assignor, recorded.subscription.clone())],
            assignment: recorded.assignment.clone(),
            phase: Phase::Idle,
            is_new: false,
            expires_at: now + Millis::from(recorded.session_timeout),
        };
        self.members.insert(recorded.member_id.clone(), member);
    }

    /// Rolls the group back to its `committed` record after a failed log write. If the write held the leader's
    /// assignment, the group rebalances again. If it held the new member id of a restarted static member, the old id
    /// is restored. As in Kafka, other joins and leaves are not undone.
    pub(crate) fn roll_back(
        &mut self,
        committed: Option<Arc<GroupMetadataValue>>,
        error: AppendError,
        context: &mut Context<'_>,
    ) {
        let was_assigning = self.state == State::CompletingRebalance && self.stored_generation().is_some();
        self.stored = committed;
        if was_assigning {
            self.end_sync(Err(error.into()), context.now);
            self.rebalance(context);
        } else if let Some(value) = self.stored_generation().filter(|_| self.state == State::Stable) {
            self.restore_static_members(&value, context.now);
        }
    }

    /// Restores the committed member id of each static member.
    fn restore_static_members(&mut self, value: &GroupMetadataValue, now: Millis) {
        for recorded in &value.members {
            if !self.members.contains_key(&recorded.member_id) {
                let instance_id = recorded.group_instance_id.as_ref();
                if let Some(successor) = instance_id.and_then(|id| self.static_member(id)).cloned() {
                    self.members.remove(&successor);
                }
                self.restore_member(recorded, now);
            }
        }
        self.leader.clone_from(&value.leader);
    }
}

pub(crate) fn record(group_id: &StrBytes, value: &GroupMetadataValue) -> GroupRecord {
    GroupRecord::GroupMetadata(GroupMetadataKey { group: group_id.clone() }, Some(value.clone()))
}

pub(crate) fn tombstones(group_id: &StrBytes) -> Vec<GroupRecord> {
    vec![GroupRecord::GroupMetadata(GroupMetadataKey { group: group_id.clone() }, None)]
}
