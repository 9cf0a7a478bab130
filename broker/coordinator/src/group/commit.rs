//! Offsets: who may commit them, and how they are read and deleted.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::batch::Marker;
use wire::ids::{Offset, ProducerId, TopicPartition};
use wire::records::group::{GroupRecord, OffsetCommitKey, OffsetCommitValue};

use crate::journal::{Appended, Content, Entry, Millis, Producer, Record, Reply, owned_text};

use super::kind::{Group, Kind};
use super::{CommittedOffset, Groups, PostCommit, Step, entry};

/// The first versions of OffsetCommit and TxnOffsetCommit that know the errors of member epochs.
const COMMIT_WITH_EPOCHS: i16 = 9;
const TXN_COMMIT_WITH_EPOCHS: i16 = 6;

/// Offsets that a consumer, or a transaction on its behalf, wants to keep.
#[derive(Clone, Debug)]
pub struct Commit {
    /// The group.
    pub group_id: StrBytes,
    /// Empty where offsets are kept for who assigns partitions itself.
    pub member_id: StrBytes,
    /// `group.instance.id`
    pub instance_id: Option<StrBytes>,
    /// Negative where `member_id` is empty.
    pub generation: i32,
    /// The transaction that the commit is part of.
    pub producer: Option<Producer>,
    /// The offsets to commit.
    pub offsets: Vec<(TopicPartition, CommittedOffset)>,
}

impl Commit {
    /// Whether the offsets are committed for what a member has read, and not for someone outside the group.
    pub(crate) fn names_member(&self) -> bool {
        self.generation >= 0 || !self.member_id.is_empty() || self.instance_id.is_some()
    }
}

impl Groups {
    /// OffsetCommit and TxnOffsetCommit, with the errors of their newest versions.
    pub fn commit(&mut self, commit: Commit, reply: Reply<Result<(), ResponseError>>, now: Millis) {
        self.commit_with_version(commit, i16::MAX, reply, now);
    }

    /// OffsetCommit, or TxnOffsetCommit if there is a producer. The response comes when the log has the
    /// offsets.
    pub fn commit_with_version(
        &mut self,
        commit: Commit,
        version: i16,
        reply: Reply<Result<(), ResponseError>>,
        now: Millis,
    ) {
        let allowed = self.may_commit(&commit, version, now);
        if allowed.is_err() || commit.offsets.is_empty() {
            return reply.send(allowed);
        }
        let group_id = owned_text(&commit.group_id);
        let record = |(partition, committed): &(TopicPartition, CommittedOffset)| {
            GroupRecord::OffsetCommit(offset_key(&group_id, partition), Some(committed.into()))
        };
        let records: Vec<_> = commit.offsets.iter().map(record).collect();
        let producer = commit.producer.map(|producer| producer.id);
        let step = Step::Committed { group_id, offsets: commit.offsets, producer, reply };
        self.entries.push(entry(commit.producer, records, step));
    }

    fn may_commit(&mut self, commit: &Commit, version: i16, now: Millis) -> Result<(), ResponseError> {
        let is_transactional = commit.producer.is_some();
        let knows_errors =
            version >= if is_transactional { TXN_COMMIT_WITH_EPOCHS } else { COMMIT_WITH_EPOCHS };
        let allowed = match self.groups.get_mut(&commit.group_id) {
            Some(group) => group.may_commit(commit, knows_errors || is_transactional, &*self.topics, now),
            None if commit.generation < 0 => Ok(()),
            None if knows_errors => Err(ResponseError::GroupIdNotFound),
            None => Err(ResponseError::IllegalGeneration),
        };
        match allowed {
            Err(ResponseError::StaleMemberEpoch) if !knows_errors => Err(ResponseError::IllegalGeneration),
            allowed => allowed,
        }
    }

    pub(super) fn committed(
        &mut self,
        group_id: &StrBytes,
        offsets: Vec<(TopicPartition, CommittedOffset)>,
        producer: Option<ProducerId>,
        appended: Appended,
        now: Millis,
    ) -> Result<(), ResponseError> {
        let first = appended?;
        let group = self.group(group_id, now);
        for (at, (partition, committed)) in (first.0..).zip(offsets) {
            group.offsets.record(partition, committed, Offset(at), producer);
        }
        Ok(())
    }

    /// The group's committed offset for `partition`.
    ///
    /// # Errors
    /// With `stable`, when a transaction may yet change it: the asker tries again.
    pub fn committed_offset(
        &self,
        group_id: &StrBytes,
        partition: &TopicPartition,
        stable: bool,
    ) -> Result<Option<&CommittedOffset>, ResponseError> {
        let Some(group) = self.groups.get(group_id) else { return Ok(None) };
        if stable && group.offsets.is_open(partition) {
            return Err(ResponseError::UnstableOffsetCommit);
        }
        Ok(group.offsets.get(partition))
    }

    /// Every partition that a group has an offset for.
    #[must_use]
    pub fn committed_partitions(&self, group_id: &StrBytes) -> Vec<TopicPartition> {
        let group = self.groups.get(group_id);
        group.map(|group| group.offsets.partitions()).unwrap_or_default()
    }

    /// Ends a producer's transaction here: what it has committed holds from then on, or never will.
    /// `is_of_next_epoch` is as in [`Content::Marker`].
    pub fn write_end(
        &mut self,
        producer: Producer,
        marker: Marker,
        is_of_next_epoch: bool,
        reply: Reply<Result<(), ResponseError>>,
    ) {
        let then = PostCommit(Step::Ended { producer: producer.id, committed: marker.committed, reply });
        self.entries.push(Entry { content: Content::Marker { producer, marker, is_of_next_epoch }, then });
    }

    /// Whether a consumer may ask for the group's offsets in that member's name; nobody's name will do.
    ///
    /// # Errors
    /// When the member is not, or no longer, what it thinks it is.
    pub fn may_fetch(
        &self,
        group_id: &StrBytes,
        member_id: Option<&StrBytes>,
        member_epoch: i32,
    ) -> Result<(), ResponseError> {
        match self.groups.get(group_id).map(|group| &group.kind) {
            _ if member_id.is_none() && member_epoch < 0 => Ok(()),
            Some(Kind::Consumer(group)) => group.may_fetch(member_id, member_epoch),
            Some(Kind::Streams(group)) => group.may_fetch(member_id, member_epoch),
            Some(Kind::Classic(_) | Kind::Share(_)) | None => Ok(()),
        }
    }

    /// The topics whose offsets cannot be deleted, as members read them.
    ///
    /// # Errors
    /// When there is no such group, or nobody but its members knows what they read.
    pub fn topics_in_use(&self, group_id: &StrBytes) -> Result<BTreeSet<String>, ResponseError> {
        let group = self.groups.get(group_id).filter(|group| !matches!(group.kind, Kind::Share(_)));
        let group = group.ok_or(ResponseError::GroupIdNotFound)?;
        group.subscribed_topics().ok_or(ResponseError::NonEmptyGroup)
    }

    /// OffsetDelete. The response comes when the log has it.
    pub fn delete_offsets(
        &mut self,
        group_id: &StrBytes,
        mut partitions: Vec<TopicPartition>,
        reply: Reply<Result<(), ResponseError>>,
    ) {
        partitions.sort_unstable();
        partitions.dedup();
        if partitions.is_empty() {
            return reply.send(Ok(()));
        }
        self.forget(group_id, partitions, Vec::new(), Some(reply));
    }

    /// DeleteGroups, for one group. The response comes when the log has it.
    pub fn delete(&mut self, group_id: &StrBytes, reply: Reply<Result<(), ResponseError>>, now: Millis) {
        match self.groups.get(group_id) {
            Some(Group { kind: Kind::Share(_), .. }) => {
                self.step_share(group_id, now, |group, context| group.delete(reply, context));
            }
            None => reply.send(Err(ResponseError::GroupIdNotFound)),
            Some(group) if !group.has_no_members() => reply.send(Err(ResponseError::NonEmptyGroup)),
            Some(group) => {
                let (offsets, tombstones) = (group.offsets.all_partitions(), group.tombstones());
                self.forget(group_id, offsets, tombstones, Some(reply));
            }
        }
    }

    /// Writes tombstones for offsets, and `others` with them.
    pub(super) fn forget(
        &mut self,
        group_id: &StrBytes,
        offsets: Vec<TopicPartition>,
        others: Vec<Record>,
        reply: Option<Reply<Result<(), ResponseError>>>,
    ) {
        let group_id = owned_text(group_id);
        let tombstone = |partition| GroupRecord::OffsetCommit(offset_key(&group_id, partition), None);
        let with_group = !others.is_empty();
        let records: Vec<_> = offsets.iter().map(tombstone).map(Record::from).chain(others).collect();
        self.entries.push(entry(None, records, Step::Forgotten { group_id, offsets, with_group, reply }));
    }

    pub(super) fn forgotten(
        &mut self,
        group_id: &StrBytes,
        offsets: &[TopicPartition],
        with_group: bool,
        appended: Appended,
    ) -> Result<(), ResponseError> {
        appended?;
        if let Some(group) = self.groups.get_mut(group_id) {
            offsets.iter().for_each(|partition| group.offsets.forget(partition));
            // Someone may have joined or committed since.
            if with_group && group.is_gone() {
                self.groups.remove(group_id);
            }
        }
        Ok(())
    }
}

fn offset_key(group_id: &StrBytes, partition: &TopicPartition) -> OffsetCommitKey {
    let topic = partition.topic.as_str().to_owned().into();
    OffsetCommitKey { group: group_id.clone(), topic, partition: partition.partition }
}

impl From<&CommittedOffset> for OffsetCommitValue {
    fn from(committed: &CommittedOffset) -> Self {
        Self {
            offset: committed.offset.0,
            leader_epoch: committed.leader_epoch.0,
            metadata: committed.metadata.clone(),
            commit_timestamp: committed.committed_at,
            expire_timestamp: committed.expires_at.unwrap_or(-1),
            ..Self::default()
        }
    }
}

impl From<OffsetCommitValue> for CommittedOffset {
    fn from(value: OffsetCommitValue) -> Self {
        Self {
            offset: Offset(value.offset),
            leader_epoch: wire::ids::LeaderEpoch(value.leader_epoch),
            metadata: value.metadata,
            committed_at: value.commit_timestamp,
            expires_at: Some(value.expire_timestamp).filter(|at| *at >= 0),
        }
    }
}
