//! A share group's persistent state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ShareGroupHeartbeatRequest;
use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicId;

use crate::group::FIRST_EPOCH;
use crate::group::classic::Client;
use crate::group::consumer::{HeartbeatError, Partitions, Topics, topics_hash};
use crate::group::members::ByMember;
use crate::journal::{Millis, owned_text};

use super::assignor::Assignor;
use super::members::{AssignableTopics, Member, Members};

/// The special member epochs that a heartbeat carries to join or leave the group.
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

/// The group's persistent state. Each log write holds the difference from the previous state.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ShareGroupState {
    /// The group epoch. It is bumped when members, subscriptions or topics change.
    pub(super) epoch: i32,
    /// A hash of the subscribed topics' metadata, to detect changes.
    pub(super) topics_hash: i64,
    pub(super) members: Members,
    /// The group epoch for which the target assignment was computed.
    pub(super) target_epoch: i32,
    pub(super) target_at: Millis,
    /// The target assignment. Members can share a partition, so a member can move to its target without waiting for
    /// another to revoke anything.
    pub(super) target: ByMember<Partitions>,
    /// The partitions whose share state is initialized.
    pub(super) initialized: Arc<BTreeMap<TopicId, InitializedTopic>>,
    /// The ids and names of the topics whose share state is being deleted.
    pub(super) deleting: BTreeMap<TopicId, StrBytes>,
}

/// The initialized partitions of one topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct InitializedTopic {
    pub(super) name: StrBytes,
    pub(super) partitions: BTreeSet<i32>,
}

impl InitializedTopic {
    /// Returns an index below which all partitions have initialized share state, so that the search for uninitialized
    /// partitions can start there. Returns 0 if the initialized partitions have gaps, which only
    /// `AlterShareGroupOffsets` can cause.
    pub(super) fn complete_below(&self) -> i32 {
        let count = i32::try_from(self.partitions.len()).unwrap_or(0);
        let has_no_gaps = self.partitions.first() == Some(&0) && self.partitions.last() == Some(&(count - 1));
        if has_no_gaps { count } else { 0 }
    }
}

impl ShareGroupState {
    /// Whether the group has any state to persist. Comparing with the default state is enough, because the first
    /// change to a group always bumps its epoch.
    pub(super) fn exists(&self) -> bool {
        *self != Self::default()
    }

    /// Applies a heartbeat. The state is unchanged on error.
    pub(super) fn apply_heartbeat(
        &mut self,
        request: &ShareGroupHeartbeatRequest,
        client: &Client,
    ) -> Result<(), HeartbeatError> {
        let known: Option<&Member> = self.members.get(&request.member_id).map(Arc::as_ref);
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

    /// Returns the subscribed topics' partitions that can be assigned, which are those with initialized share state.
    /// If they have changed, raises the group epoch to at least `epoch + 1` to trigger a new target assignment.
    pub(super) fn update_subscriptions(&mut self, epoch: i32, topics: &dyn Topics) -> AssignableTopics {
        let mut assignable = AssignableTopics::default();
        for name in self.members.topics() {
            let Some(topic) = topics.by_name(name) else { continue };
            let Some(initialized) = self.initialized.get(&topic.id) else { continue };
            // Assign only the initialized partitions. Capping the partition count achieves that, because the
            // uninitialized partitions were added last and so have the highest indexes.
            let count = i32::try_from(initialized.partitions.len()).unwrap_or(i32::MAX);
            assignable.ids.insert(name.clone(), topic.id);
            assignable.partitions.insert(topic.id, count.min(topic.partitions));
        }

        let topics_hash = topics_hash(&assignable.partitions);
        if self.topics_hash != topics_hash {
            self.topics_hash = topics_hash;
            self.epoch = self.epoch.max(epoch + 1);
        }
        assignable
    }

    /// Computes a new target assignment if the group epoch has advanced.
    pub(super) fn assign(&mut self, assignor: &mut Assignor, topics: &AssignableTopics, now: Millis) {
        if self.epoch > self.target_epoch {
            debug_assert_eq!(*self.members.index(), self.members.rebuilt_index());
            self.target = assignor.assign(&self.members, topics, &self.target);
            self.target_epoch = self.epoch;
            self.target_at = now;
        }
    }

    /// Moves a member to its target assignment.
    pub(super) fn catch_up(&mut self, member_id: &StrBytes, topics: &AssignableTopics) {
        let target = self.target.get(member_id).cloned().unwrap_or_default();
        self.members.update(member_id, |member| {
            if member.epoch != self.target_epoch {
                member.previous_epoch = member.epoch;
                member.epoch = self.target_epoch;
                member.assigned = Arc::unwrap_or_clone(target);
            }
            // The target assignment is recomputed only periodically, so it may still contain topics that the member
            // has unsubscribed from. Filter those out.
            let subscribed = topics.subscribed_by(member);
            member.assigned.retain(|(topic, _)| subscribed.contains(topic));
        });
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
            let initialized = Arc::make_mut(&mut self.initialized).entry(*topic).or_default();
            initialized.name = known.name.to_string().into();
            initialized.partitions.insert(*partition);
        }
        self.epoch = self.epoch.max(epoch);
    }

    /// Marks the matching topics' share state for deletion.
    pub(super) fn mark_deleting(&mut self, is_selected: impl Fn(&TopicId) -> bool) {
        let gone: Vec<_> = self.initialized.keys().copied().filter(is_selected).collect();
        for topic in gone {
            if let Some(initialized) = Arc::make_mut(&mut self.initialized).remove(&topic) {
                self.deleting.insert(topic, initialized.name);
            }
        }
    }

    pub(crate) fn name(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }
}
