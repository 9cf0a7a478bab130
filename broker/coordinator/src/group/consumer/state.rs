//! A consumer group's persistent state.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicId;

use crate::group::classic::Client;
use crate::group::members::ByMember;
use crate::journal::Millis;

use super::assignor::{Assignor, GroupSpec, Partitions};
use super::classic_member::ClassicMetadata;
use super::members::Members;
use super::topics::Topics;

/// The group's persistent state. Each log write holds the difference from the previous state.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupState {
    /// The group epoch. It is bumped when members, subscriptions or topics change.
    pub(crate) epoch: i32,
    /// A hash of the subscribed topics' metadata, to detect changes.
    pub(crate) topics_hash: i64,
    pub(crate) members: Members,
    /// The group epoch for which the target assignment was computed.
    pub(crate) target_epoch: i32,
    pub(crate) target_at: Millis,
    /// The target assignment of every member.
    pub(crate) target: ByMember<Partitions>,
    /// The regular expressions that members subscribe to, and what they match.
    pub(crate) patterns: BTreeMap<StrBytes, Matches>,
}

/// The topics that a regular expression matched.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Matches {
    pub(crate) topics: BTreeSet<String>,
    /// The metadata version ([`Topics::version`]) at which the regex was resolved.
    pub(crate) version: i64,
    pub(crate) at: Millis,
}

/// A member's reconciliation state.
///
/// | from | event | to |
/// |---|---|---|
/// | any | it owns partitions outside its target | `Revoking`, in its present epoch |
/// | `Revoking` | it has revoked them | `Stable` or `Waiting`, in the group's epoch |
/// | any | others still own partitions of its target | `Waiting` |
/// | `Waiting` | they have revoked them | `Stable` |
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// Owns its full target assignment.
    #[default]
    Stable,
    /// The member must revoke some partitions before it can move to its target assignment.
    Revoking,
    /// Waits for other members to release partitions.
    Waiting,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Member {
    pub(crate) instance_id: Option<StrBytes>,
    pub(crate) rack_id: Option<StrBytes>,
    pub(crate) client: Client,
    pub(crate) topics: BTreeSet<StrBytes>,
    pub(crate) pattern: Option<StrBytes>,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) assignor: Option<Assignor>,
    /// Set if the member uses the classic protocol.
    pub(crate) classic_metadata: Option<ClassicMetadata>,
    /// The group epoch that the member has caught up with, or [`STATIC_LEAVE_EPOCH`].
    pub(crate) epoch: i32,
    /// The previous member epoch, kept in case the last response was lost.
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    pub(crate) assigned: Partitions,
    /// The partitions pending revocation.
    pub(crate) revoking: Partitions,
    /// The epoch in which each partition of `assigned` and `revoking` was assigned.
    pub(crate) assignment_epochs: BTreeMap<(TopicId, i32), i32>,
}

// Implemented manually because the protocol types in `classic_metadata` do not derive `Eq`, although they hold
// only strings and bytes.
impl Eq for Member {}

/// The epoch of a static member that has left temporarily.
pub(crate) const STATIC_LEAVE_EPOCH: i32 = -2;

impl GroupState {
    /// Selects the allowed assignor that most members request. Defaults to the first in `allowed`.
    pub(crate) fn assignor(&self, allowed: &[&str]) -> Assignor {
        // A tie goes to `uniform`, as in Kafka.
        let votes = self.members.votes().rev().filter(|(assignor, _)| allowed.contains(&assignor.name()));
        let preferred = votes.max_by_key(|(_, count)| *count).map(|(assignor, _)| assignor);
        preferred.or_else(|| Assignor::from_name(allowed.first()?)).unwrap_or_default()
    }

    /// The names of the topics that `member` reads.
    pub(crate) fn subscription<'a>(&'a self, member: &'a Member) -> impl Iterator<Item = &'a str> {
        let matched = member.pattern.as_ref().and_then(|pattern| self.patterns.get(pattern));
        let matched = matched.into_iter().flat_map(|matches| matches.topics.iter().map(String::as_str));
        member.topics.iter().map(|topic| topic.as_str()).chain(matched)
    }

    /// Returns the names of the topics that any member subscribes to, possibly with duplicates.
    pub(crate) fn subscribed_topics(&self) -> impl Iterator<Item = &str> {
        let matches = self.members.patterns().filter_map(|pattern| self.patterns.get(pattern));
        let matched = matches.flat_map(|matches| matches.topics.iter().map(String::as_str));
        self.members.topics().map(|topic| topic.as_str()).chain(matched)
    }

    pub(crate) fn spec(&self, topics: &dyn Topics) -> GroupSpec {
        let mut spec = GroupSpec::default();
        for (id, member) in self.members.iter() {
            let known: Vec<_> = self.subscription(member).filter_map(|name| topics.by_name(name)).collect();
            spec.members.insert(id.clone(), known.iter().map(|topic| topic.id).collect());
            if let Some(instance_id) = &member.instance_id {
                spec.instances.insert(id.clone(), instance_id.clone());
            }
            spec.topics.extend(known.iter().map(|topic| (topic.id, topic.partitions)));
        }
        spec
    }

    /// The partitions of `target` that `member` is not assigned, and that no other member owns or is
    /// revoking.
    pub(crate) fn released(&self, member: &Member, target: &Partitions) -> Partitions {
        let is_released = |partition: &&(TopicId, i32)| {
            self.members.holders(partition) == usize::from(member.revoking.contains(partition))
        };
        target.difference(&member.assigned).filter(is_released).copied().collect()
    }

    /// Whether a partition that the member waits for has been released.
    pub(crate) fn can_take_more(&self, member_id: &StrBytes) -> bool {
        let waiting = self.members.get(member_id).zip(self.target.get(member_id));
        waiting.is_some_and(|(member, target)| !self.released(member, target).is_empty())
    }

    pub(crate) fn name(&self) -> &'static str {
        let settled =
            |member: &Member| member.state == MemberState::Stable && member.epoch == self.target_epoch;
        if self.members.is_empty() {
            "Empty"
        } else if self.epoch > self.target_epoch {
            "Assigning"
        } else if self.members.iter().all(|(_, member)| settled(member)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }
}

/// A hash of the topic ids and partition counts.
pub(crate) fn topics_hash(topics: &BTreeMap<TopicId, i32>) -> i64 {
    if topics.is_empty() {
        return 0;
    }
    let mut hasher = DefaultHasher::new();
    topics.iter().for_each(|(topic, partitions)| (topic, partitions).hash(&mut hasher));
    hasher.finish().cast_signed()
}
