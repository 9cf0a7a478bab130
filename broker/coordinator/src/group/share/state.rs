//! A share group as the log has it.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ShareGroupHeartbeatRequest;
use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicId;

use crate::group::FIRST_EPOCH;
use crate::group::classic::Client;
use crate::group::consumer::{ApiError, Assignment, GroupSpec, Partitions, Topics, shared};
use crate::journal::{Millis, owned_text};

/// A member's epoch when it joins, and when it leaves.
const JOINS: i32 = 0;
const LEAVES: i32 = -1;

/// Everything that outlives this coordinator. What changes from one of these to the next is what the log
/// gets.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ShareGroupState {
    /// Grows whenever members, subscriptions or topics change.
    pub(super) epoch: i32,
    /// Of the topics that the members read: tells whether they have changed.
    pub(super) topics_hash: i64,
    pub(super) members: BTreeMap<StrBytes, Member>,
    /// The group epoch that `target` was made for.
    pub(super) target_epoch: i32,
    pub(super) target_at: Millis,
    /// The target assignment. Members can share a partition, so none waits for a revocation.
    pub(super) target: Assignment,
    /// The partitions whose deliveries are kept.
    pub(super) kept: BTreeMap<TopicId, Kept>,
    /// Topics whose deliveries are to be forgotten, by name.
    pub(super) forgetting: BTreeMap<TopicId, StrBytes>,
}

/// The partitions of one topic whose deliveries are kept.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Kept {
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
    /// The one before: the response that told the member of `epoch` may have been lost.
    pub(super) former_epoch: i32,
    pub(super) assigned: Partitions,
}

impl ShareGroupState {
    /// Whether the log is to have the group. Its first change raises the epoch.
    pub(super) fn exists(&self) -> bool {
        *self != Self::default()
    }

    /// Takes in what a member says. Nothing has changed where it is refused.
    pub(super) fn apply_heartbeat(
        &mut self,
        request: &ShareGroupHeartbeatRequest,
        client: &Client,
    ) -> Result<(), ApiError> {
        let known = self.members.get(&request.member_id);
        let mut member = match (known, request.member_epoch) {
            (known, JOINS) => known.cloned().unwrap_or_default(),
            (None, _) => return Err(ApiError::UNKNOWN_MEMBER),
            (Some(_), LEAVES) => {
                self.remove(&request.member_id);
                return Ok(());
            }
            (Some(known), epoch) if epoch == known.epoch || epoch == known.former_epoch => known.clone(),
            _ => return Err(ApiError(ResponseError::FencedMemberEpoch, "the member must join again")),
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

    /// Looks up the subscribed topics. If they have changed, the epoch is to be higher than `epoch`.
    pub(super) fn update_subscriptions(&mut self, epoch: i32, topics: &dyn Topics) -> GroupSpec {
        let mut spec = GroupSpec::default();
        for (id, member) in &self.members {
            let known: Vec<_> = member.topics.iter().filter_map(|name| topics.by_name(name)).collect();
            let known = known.iter().filter(|topic| self.kept.contains_key(&topic.id));
            spec.topics.extend(known.clone().map(|topic| (topic.id, topic.partitions)));
            spec.members.insert(id.clone(), known.map(|topic| topic.id).collect());
        }
        // Partitions whose deliveries are not kept yet come last, as they are the newest.
        for (topic, count) in &mut spec.topics {
            let kept = self.kept.get(topic).map_or(0, |kept| kept.partitions.len());
            *count = i32::try_from(kept).unwrap_or(i32::MAX).min(*count);
        }
        let topics_hash = spec.topics_hash();
        if self.topics_hash != topics_hash {
            self.topics_hash = topics_hash;
            self.epoch = self.epoch.max(epoch + 1);
        }
        spec
    }

    /// Makes a new target where members, subscriptions or topics have changed.
    pub(super) fn assign(&mut self, spec: &GroupSpec, now: Millis) {
        if self.epoch > self.target_epoch {
            self.target = shared(spec, &self.target);
            self.target_epoch = self.epoch;
            self.target_at = now;
        }
    }

    /// Tells a member what it reads now.
    pub(super) fn catch_up(&mut self, member_id: &StrBytes, spec: &GroupSpec) {
        let target = self.target.get(member_id).cloned().unwrap_or_default();
        let Some(member) = self.members.get_mut(member_id) else { return };
        if member.epoch != self.target_epoch {
            member.former_epoch = member.epoch;
            member.epoch = self.target_epoch;
            member.assigned = target;
        }
        // The target can be older than the subscription, while the assignment interval runs.
        member.assigned.retain(|(topic, _)| spec.wants(member_id, topic));
    }

    /// Notes that the deliveries of partitions are kept from now on, in an epoch of the group that is theirs.
    pub(super) fn keep(&mut self, epoch: i32, partitions: &[(TopicId, i32)], topics: &dyn Topics) {
        for (topic, partition) in partitions {
            let Some(known) = topics.by_id(*topic) else { continue };
            let kept = self.kept.entry(*topic).or_default();
            kept.name = known.name.to_string().into();
            kept.partitions.insert(*partition);
        }
        self.epoch = self.epoch.max(epoch);
    }

    /// Stops keeping deliveries of topics.
    pub(super) fn forget(&mut self, is_meant: impl Fn(&TopicId) -> bool) {
        let gone: Vec<_> = self.kept.keys().copied().filter(is_meant).collect();
        for topic in gone {
            if let Some(kept) = self.kept.remove(&topic) {
                self.forgetting.insert(topic, kept.name);
            }
        }
    }

    pub(crate) fn name(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }
}
