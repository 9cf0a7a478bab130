//! A share group's persistent state.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ShareGroupHeartbeatRequest;
use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicId;

use crate::group::FIRST_EPOCH;
use crate::group::classic::Client;
use crate::group::consumer::{Assignment, GroupSpec, HeartbeatError, Partitions, Topics, shared};
use crate::journal::{Millis, owned_text};

/// A member's epoch when it joins, and when it leaves.
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

/// The state that survives a failover. Each write holds the difference between two of these.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ShareGroupState {
    /// The group epoch. It is bumped when members, subscriptions or topics change.
    pub(super) epoch: i32,
    /// A hash of the subscribed topics' metadata, to detect changes.
    pub(super) topics_hash: i64,
    pub(super) members: BTreeMap<StrBytes, Member>,
    /// The group epoch that `target` was made for.
    pub(super) target_epoch: i32,
    pub(super) target_at: Millis,
    /// The target assignment. Members can share a partition, so none waits for a revocation.
    pub(super) target: Assignment,
    /// The partitions whose share state is initialized.
    pub(super) initialized: BTreeMap<TopicId, InitializedTopic>,
    /// The ids and names of the topics whose share state is being deleted.
    pub(super) deleting: BTreeMap<TopicId, StrBytes>,
}

/// The initialized partitions of one topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct InitializedTopic {
    pub(super) name: StrBytes,
    pub(super) partitions: BTreeSet<i32>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Member {
    pub(super) rack_id: Option<StrBytes>,
    pub(super) client: Client,
    pub(super) topics: BTreeSet<StrBytes>,
    /// The last group epoch sent to the member.
    pub(super) epoch: i32,
    /// The previous member epoch, kept in case the last response was lost.
    pub(super) previous_epoch: i32,
    pub(super) assigned: Partitions,
}

impl ShareGroupState {
    /// Whether the group has any state to persist. Its first change raises the epoch.
    pub(super) fn exists(&self) -> bool {
        *self != Self::default()
    }

    /// Applies a heartbeat. The state is unchanged on error.
    pub(super) fn apply_heartbeat(
        &mut self,
        request: &ShareGroupHeartbeatRequest,
        client: &Client,
    ) -> Result<(), HeartbeatError> {
        let known = self.members.get(&request.member_id);
        let mut member = match (known, request.member_epoch) {
            (known, JOIN_EPOCH) => known.cloned().unwrap_or_default(),
            (None, _) => return Err(HeartbeatError::UNKNOWN_MEMBER),
            (Some(_), LEAVE_EPOCH) => {
                self.remove(&request.member_id);
                return Ok(());
            }
            (Some(known), epoch) if epoch == known.epoch || epoch == known.previous_epoch => known.clone(),
            _ => return Err(HeartbeatError(ResponseError::FencedMemberEpoch, "the member must join again")),
        };

        member.client = client.owned();
        if let Some(rack_id) = &request.rack_id {
            member.rack_id = Some(owned_text(rack_id));
        }
        if let Some(names) = &request.subscribed_topic_names {
            member.topics = names.iter().map(|name| owned_text(name)).collect();
        }

        if known.map(|known| &known.topics) != Some(&member.topics) {
            self.epoch = self.epoch.max(FIRST_EPOCH) + 1;
        }
        self.members.insert(owned_text(&request.member_id), member);
        Ok(())
    }

    pub(super) fn remove(&mut self, member_id: &StrBytes) {
        if self.members.remove(member_id).is_some() {
            self.target.remove(member_id);
            self.epoch += 1;
            if self.members.is_empty() {
                (self.target_epoch, self.target_at) = (self.epoch, 0);
            }
        }
    }

    /// Looks up the subscribed topics. If they have changed, raises the group epoch above `epoch`.
    pub(super) fn update_subscriptions(&mut self, epoch: i32, topics: &dyn Topics) -> GroupSpec {
        let mut spec = GroupSpec::default();
        for (id, member) in &self.members {
            let known: Vec<_> = member.topics.iter().filter_map(|name| topics.by_name(name)).collect();
            let known = known.iter().filter(|topic| self.initialized.contains_key(&topic.id));
            spec.topics.extend(known.clone().map(|topic| (topic.id, topic.partitions)));
            spec.members.insert(id.clone(), known.map(|topic| topic.id).collect());
        }
        // Assign only initialized partitions. Lowering the count is enough, since the uninitialized ones are
        // the newest.
        for (topic, count) in &mut spec.topics {
            let initialized =
                self.initialized.get(topic).map_or(0, |initialized| initialized.partitions.len());
            *count = i32::try_from(initialized).unwrap_or(i32::MAX).min(*count);
        }
        let topics_hash = spec.topics_hash();
        if self.topics_hash != topics_hash {
            self.topics_hash = topics_hash;
            self.epoch = self.epoch.max(epoch + 1);
        }
        spec
    }

    /// Computes a new target assignment if the group epoch has advanced.
    pub(super) fn assign(&mut self, spec: &GroupSpec, now: Millis) {
        if self.epoch > self.target_epoch {
            self.target = shared(spec, &self.target);
            self.target_epoch = self.epoch;
            self.target_at = now;
        }
    }

    /// Moves a member to its target assignment.
    pub(super) fn catch_up(&mut self, member_id: &StrBytes, spec: &GroupSpec) {
        let target = self.target.get(member_id).cloned().unwrap_or_default();
        let Some(member) = self.members.get_mut(member_id) else { return };
        if member.epoch != self.target_epoch {
            member.previous_epoch = member.epoch;
            member.epoch = self.target_epoch;
            member.assigned = target;
        }
        // The target can be older than the subscription, while the assignment interval runs.
        member.assigned.retain(|(topic, _)| spec.wants(member_id, topic));
    }

    /// Marks partitions as initialized, and raises the group epoch to their state epoch.
    pub(super) fn mark_initialized(
        &mut self,
        epoch: i32,
        partitions: &[(TopicId, i32)],
        topics: &dyn Topics,
    ) {
        for (topic, partition) in partitions {
            let Some(known) = topics.by_id(*topic) else { continue };
            let initialized = self.initialized.entry(*topic).or_default();
            initialized.name = known.name.to_string().into();
            initialized.partitions.insert(*partition);
        }
        self.epoch = self.epoch.max(epoch);
    }

    /// Marks the matching topics' share state for deletion.
    pub(super) fn mark_deleting(&mut self, is_selected: impl Fn(&TopicId) -> bool) {
        let gone: Vec<_> = self.initialized.keys().copied().filter(is_selected).collect();
        for topic in gone {
            if let Some(initialized) = self.initialized.remove(&topic) {
                self.deleting.insert(topic, initialized.name);
            }
        }
    }

    pub(crate) fn name(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }
}
