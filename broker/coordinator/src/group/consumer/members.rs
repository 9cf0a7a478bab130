//! Secondary indexes over a consumer group's members, which avoid scanning all members on each heartbeat.

use imbl::OrdMap;
use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicId;

use crate::group::members::{Counts, Index, IndexedMembers};

use super::assignor::Assignor;
use super::state::Member;

pub(crate) type Members = IndexedMembers<Member, MemberIndex>;

#[derive(Clone, Debug, Default)]
pub(crate) struct MemberIndex {
    /// The member id for each `group.instance.id`.
    by_instance: OrdMap<StrBytes, StrBytes>,
    /// The number of members that own or are revoking each partition. This is normally at most one, but can
    /// temporarily be two during log replay.
    holders: Counts<(TopicId, i32)>,
    topics: Counts<StrBytes>,
    patterns: Counts<StrBytes>,
    assignors: Counts<Assignor>,
    classic_count: usize,
}

impl Members {
    /// Whether there are members, and all use the classic protocol.
    pub(crate) fn are_all_classic(&self) -> bool {
        !self.is_empty() && self.index().classic_count == self.len()
    }

    /// The id of the member that has this `group.instance.id`.
    pub(crate) fn by_instance(&self, instance_id: &StrBytes) -> Option<&StrBytes> {
        self.index().by_instance.get(instance_id)
    }

    /// The number of members that are assigned the partition or are revoking it.
    pub(super) fn holders(&self, partition: &(TopicId, i32)) -> usize {
        self.index().holders.get(partition)
    }

    /// The topics that any member subscribes to by name.
    pub(super) fn topics(&self) -> impl Iterator<Item = &StrBytes> {
        self.index().topics.keys()
    }

    /// The regular expressions that any member subscribes to.
    pub(super) fn patterns(&self) -> impl Iterator<Item = &StrBytes> {
        self.index().patterns.keys()
    }

    pub(super) fn uses_pattern(&self, pattern: &StrBytes) -> bool {
        self.index().patterns.get(pattern) > 0
    }

    /// The number of members that ask for each assignor.
    pub(super) fn votes(&self) -> impl DoubleEndedIterator<Item = (Assignor, usize)> {
        self.index().assignors.iter().map(|(assignor, count)| (*assignor, count))
    }
}

impl Index<Member> for MemberIndex {
    fn update(&mut self, member_id: &StrBytes, before: &Member, after: &Member) {
        if before.instance_id != after.instance_id {
            if let Some(instance_id) = &before.instance_id
                && self.by_instance.get(instance_id) == Some(member_id)
            {
                self.by_instance.remove(instance_id);
            }
            if let Some(instance_id) = &after.instance_id {
                self.by_instance.insert(instance_id.clone(), member_id.clone());
            }
        }

        self.holders.exchange(before.assigned.union(&before.revoking), after.assigned.union(&after.revoking));
        self.topics.exchange(before.topics.iter(), after.topics.iter());
        self.patterns.exchange(before.pattern.iter(), after.pattern.iter());
        self.assignors.exchange(before.assignor.iter(), after.assignor.iter());
        self.classic_count += usize::from(after.classic_metadata.is_some());
        self.classic_count -= usize::from(before.classic_metadata.is_some());
    }
}
