//! Offsets: who may commit them, and how they are read and deleted.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::batch::Marker;
use wire::ids::{Offset, ProducerId, TopicName, TopicPartition};
use wire::records::group::{GroupRecord, OffsetCommitKey, OffsetCommitValue};

use crate::journal::{Appended, Content, Entry, Millis, Producer, Record, Reply, owned_text};

use super::kind::{Group, Kind};
use super::offsets::TopicOffset;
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

/// A commit whose records are on their way to the log.
#[derive(Debug)]
pub(super) struct PendingCommit {
    pub(super) group_id: StrBytes,
    pub(super) offsets: Vec<(TopicPartition, TopicOffset)>,
    producer: Option<ProducerId>,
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
        let with_id = |(partition, committed): (TopicPartition, CommittedOffset)| {
            // No version of the record has both an expiry time and a topic id.
            let topic =
                self.topics.by_name(partition.topic.as_str()).filter(|_| committed.expires_at.is_none());
            let topic_id = topic.map(|topic| topic.id).unwrap_or_default();
            (partition, TopicOffset { topic_id, committed })
        };
        let offsets: Vec<_> = commit.offsets.into_iter().map(with_id).collect();
        let record = |(partition, offset): &(TopicPartition, TopicOffset)| {
            let value = OffsetCommitValue { topic_id: offset.topic_id, ..(&offset.committed).into() };
            GroupRecord::OffsetCommit(offset_key(&group_id, partition), Some(value))
        };
        self.entries.push(entry(
            commit.producer,
            offsets.iter().map(record).collect(),
            Step::Committed { reply },
        ));

        let producer = commit.producer.map(|producer| producer.id);
        self.pending_commits.push_back(PendingCommit { group_id, offsets, producer });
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

    /// Completes the oldest pending commit. Appends end in the order in which they began.
    pub(super) fn committed(&mut self, appended: Appended, now: Millis) -> Result<(), ResponseError> {
        let pending = self.pending_commits.pop_front();
        debug_assert!(pending.is_some(), "each commit is completed once");
        let PendingCommit { group_id, offsets, producer } = pending.ok_or(ResponseError::NotCoordinator)?;
        let first = appended?;
        let group = self.group(&group_id, now);
        for (at, (partition, offset)) in (first.0..).zip(offsets) {
            group.offsets.record(partition, offset, Offset(at), producer);
        }
        Ok(())
    }

    /// The offsets that a group's pending commits are writing.
    fn pending_offsets(&self, group_id: &StrBytes) -> impl Iterator<Item = &(TopicPartition, TopicOffset)> {
        let own = self.pending_commits.iter().filter(move |pending| pending.group_id == *group_id);
        own.flat_map(|pending| &pending.offsets)
    }

    /// Removes the offsets of a deleted topic. Those that were committed for a new topic of that name stay.
    pub fn forget_topic(&mut self, topic: &TopicName) {
        let successor = self.topics.by_name(topic.as_str()).map(|topic| topic.id);
        let obsolete = |(group_id, group): (&StrBytes, &Group)| {
            let is_for_successor = |partition: &TopicPartition, id| {
                group.offsets.has_offset_for(partition, id)
                    || self
                        .pending_offsets(group_id)
                        .any(|(it, offset)| it == partition && offset.topic_id == id)
            };
            let mut partitions = group.offsets.all_partitions();
            partitions
                .retain(|it| it.topic == *topic && !successor.is_some_and(|id| is_for_successor(it, id)));
            (!partitions.is_empty()).then(|| (group_id.clone(), partitions))
        };
        for (group_id, partitions) in self.groups.iter().filter_map(obsolete).collect::<Vec<_>>() {
            self.forget(&group_id, partitions, Vec::new(), None);
        }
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
        Ok(group.offsets.get(partition, &*self.topics))
    }

    /// Every partition that a group has an offset for.
    #[must_use]
    pub fn committed_partitions(&self, group_id: &StrBytes) -> Vec<TopicPartition> {
        let group = self.groups.get(group_id);
        group.map(|group| group.offsets.partitions(&*self.topics)).unwrap_or_default()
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
                let pending = self.pending_offsets(group_id).map(|(partition, _)| partition.clone());
                let offsets: BTreeSet<_> = pending.chain(group.offsets.all_partitions()).collect();
                self.forget(group_id, Vec::from_iter(offsets), group.tombstones(), Some(reply));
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
