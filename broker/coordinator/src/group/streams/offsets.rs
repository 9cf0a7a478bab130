//! The rules for a streams group's committed offsets.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicPartition;

use super::{StreamsGroup, StreamsState};
use crate::group::Commit;

impl StreamsState {
    /// Validates the member and epoch of an offset commit. An older epoch is accepted for the input partitions of
    /// tasks that the member has owned since that epoch.
    pub(crate) fn may_commit(&self, commit: &Commit, has_member_epochs: bool) -> Result<(), ResponseError> {
        let current = &self.members.get(&commit.member_id).ok_or(ResponseError::UnknownMemberId)?.current;
        if !has_member_epochs {
            return Err(ResponseError::UnsupportedVersion);
        }
        let owned_since = |TopicPartition { topic, partition }: &TopicPartition| {
            let subtopology = self.topology.as_ref()?.readers.get(&StrBytes::from(topic.to_string()))?;
            current.assignment_epochs.get(&(subtopology.clone(), *partition))
        };
        let is_owned = |partition| owned_since(partition).is_some_and(|since| *since <= commit.generation);
        let is_valid = commit.generation == current.epoch
            || commit.generation < current.epoch
                && commit.offsets.iter().all(|(partition, _)| is_owned(partition));
        if is_valid { Ok(()) } else { Err(ResponseError::StaleMemberEpoch) }
    }

    pub(crate) fn may_fetch(&self, member_id: Option<&StrBytes>, epoch: i32) -> Result<(), ResponseError> {
        let member = member_id.and_then(|id| self.members.get(id)).ok_or(ResponseError::UnknownMemberId)?;
        if member.current.epoch == epoch { Ok(()) } else { Err(ResponseError::StaleMemberEpoch) }
    }
}

impl StreamsGroup {
    /// Returns the topology's input topics, or nothing if the group is empty. Committed offsets for these topics do
    /// not expire and cannot be deleted.
    pub(crate) fn subscribed_topics(&self) -> BTreeSet<String> {
        let topology = self.state.topology.iter().filter(|_| !self.state.members.is_empty());
        topology.flat_map(|topology| topology.readers.keys()).map(ToString::to_string).collect()
    }
}
