//! Validates the member behind an offset commit or fetch in a consumer group.

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicPartition;

use super::{GroupState, Member, Topics};
use crate::group::Commit;

impl GroupState {
    /// Validates the member and epoch of an offset commit. An older epoch is accepted for partitions that the
    /// member has owned since that epoch (KIP-1251), because the commit may have raced with a heartbeat.
    pub(crate) fn may_commit(
        &self,
        commit: &Commit,
        has_member_epochs: bool,
        topics: &dyn Topics,
    ) -> Result<(), ResponseError> {
        let member = self.members.get(&commit.member_id).ok_or(ResponseError::UnknownMemberId)?;
        if !has_member_epochs && member.classic_metadata.is_none() {
            return Err(ResponseError::UnsupportedVersion);
        }
        let is_owned = |TopicPartition { topic, partition }: &TopicPartition| {
            let topic = topics.by_name(topic.as_str());
            let since = topic.and_then(|topic| member.assignment_epochs.get(&(topic.id, *partition)));
            since.is_some_and(|since| *since <= commit.generation)
        };
        let is_valid = commit.generation == member.epoch
            || commit.generation < member.epoch
                && commit.offsets.iter().all(|(partition, _)| is_owned(partition));
        if is_valid { Ok(()) } else { Err(member.stale_epoch()) }
    }

    pub(crate) fn may_fetch(&self, member_id: Option<&StrBytes>, epoch: i32) -> Result<(), ResponseError> {
        let member = member_id.and_then(|id| self.members.get(id)).ok_or(ResponseError::UnknownMemberId)?;
        if member.epoch == epoch { Ok(()) } else { Err(member.stale_epoch()) }
    }
}

impl Member {
    fn stale_epoch(&self) -> ResponseError {
        if self.classic_metadata.is_some() {
            ResponseError::IllegalGeneration
        } else {
            ResponseError::StaleMemberEpoch
        }
    }
}
