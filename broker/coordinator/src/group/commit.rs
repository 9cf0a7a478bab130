//! Commits, fetches and deletes offsets.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::batch::Marker;
use wire::ids::{Offset, ProducerId, TopicName, TopicPartition};
use wire::records::group::{GroupRecord, OffsetCommitValue};

use crate::journal::{Appended, Content, Entry, Millis, Producer, Reply};

use super::driver::{Group, OffsetDeletion, ResultReply};
use super::kind::Kind;
use super::offsets::{self, OffsetWrite, TopicOffset};
use super::runtime::Stored;
use super::{CommittedOffset, Groups, PostCommit, Step, entry};

/// The first versions of OffsetCommit and TxnOffsetCommit that support member epoch errors.
const COMMIT_WITH_EPOCHS: i16 = 9;
const TXN_COMMIT_WITH_EPOCHS: i16 = 6;

/// An OffsetCommit or TxnOffsetCommit request.
#[derive(Clone, Debug)]
pub struct Commit {
    /// The group.
    pub group_id: StrBytes,
    /// The id of the committing member. It is empty for a consumer that uses manual assignment.
    pub member_id: StrBytes,
    /// `group.instance.id`
    pub instance_id: Option<StrBytes>,
    /// The generation or member epoch; negative if `member_id` is empty.
    pub generation: i32,
    /// The transactional producer, or `None` if the commit is not part of a transaction.
    pub producer: Option<Producer>,
    /// The offsets to commit.
    pub offsets: Vec<(TopicPartition, CommittedOffset)>,
}

impl Commit {
    /// Whether the request identifies a group member.
    pub(crate) fn names_member(&self) -> bool {
        self.generation >= 0 || !self.member_id.is_empty() || self.instance_id.is_some()
    }
}

impl Groups {
    /// Handles OffsetCommit or TxnOffsetCommit, using the error codes of the newest request version.
    pub fn commit(&mut self, commit: Commit, reply: Reply<Result<(), ResponseError>>, now: Millis) {
        self.commit_with_version(commit, i16::MAX, reply, now);
    }

    /// Handles `OffsetCommit`, or `TxnOffsetCommit` if `commit.producer` is set. Responds once the write is
    /// committed.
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

        let with_id = |(partition, committed): (TopicPartition, CommittedOffset)| {
            // Omit the topic id if the offset has an expiry time, because no record version can store both.
            let topic =
                self.topics.by_name(partition.topic.as_str()).filter(|_| committed.expires_at.is_none());
            let topic_id = topic.map(|topic| topic.id).unwrap_or_default();
            (partition, TopicOffset { topic_id, committed })
        };
        let offsets: Vec<_> = commit.offsets.into_iter().map(with_id).collect();
        let record = |(partition, offset): &(TopicPartition, TopicOffset)| {
            let value = OffsetCommitValue { topic_id: offset.topic_id, ..(&offset.committed).into() };
            GroupRecord::OffsetCommit(offsets::key(&commit.group_id, partition), Some(value))
        };
        let records: Vec<_> = offsets.iter().map(record).collect();

        let producer = commit.producer.map(|producer| producer.id);
        let group = self.find_or_create(&commit.group_id, now);
        group.offsets.begin_write(OffsetWrite::Commit { offsets, producer });
        let group_id = group.kind.id().clone();
        if let Some(producer) = producer {
            self.transactions.entry(producer).or_default().insert(group_id.clone());
        }
        self.entries.push(entry(
            commit.producer,
            records,
            Step::Offsets { group_id, producer, reply: Some(reply) },
        ));
    }

    fn may_commit(&mut self, commit: &Commit, version: i16, now: Millis) -> Result<(), ResponseError> {
        let is_transactional = commit.producer.is_some();
        let knows_errors =
            version >= if is_transactional { TXN_COMMIT_WITH_EPOCHS } else { COMMIT_WITH_EPOCHS };
        let group = self.groups.get_mut(&commit.group_id);
        let is_overtaking =
            |group: &&mut Group| commit.offsets.iter().any(|(it, _)| group.awaits_deletion_of(it));
        if group.as_ref().is_some_and(is_overtaking) {
            // A DeleteGroups or OffsetDelete request for these offsets arrived earlier and is still queued. Its
            // tombstones would be written after this commit and erase it, so return a retriable error.
            return Err(ResponseError::CoordinatorNotAvailable);
        }

        let allowed = match group.filter(|group| !group.is_deleted()) {
            Some(Group { kind, .. }) => {
                kind.may_commit(commit, knows_errors || is_transactional, &*self.topics, now)
            }
            None if commit.generation < 0 => Ok(()),
            None if knows_errors => Err(ResponseError::GroupIdNotFound),
            None => Err(ResponseError::IllegalGeneration),
        };
        match allowed {
            Err(ResponseError::StaleMemberEpoch) if !knows_errors => Err(ResponseError::IllegalGeneration),
            allowed => allowed,
        }
    }

    /// Handles the outcome of the oldest write of a group's offsets.
    pub(super) fn offsets_written(&mut self, group_id: &StrBytes, appended: Appended) {
        let Some(group) = self.groups.get_mut(group_id) else { return };
        group.offsets.finish_write(appended);
        group.is_visible |= group.offsets.has_committed();
        if !group.is_visible {
            self.remove_if_unused(group_id);
        }
    }

    /// Removes all groups' offsets for a deleted topic. If the topic has been recreated, offsets committed for the
    /// new topic are kept.
    pub fn forget_topic(&mut self, topic: &TopicName) {
        let successor = self.topics.by_name(topic.as_str()).map(|topic| topic.id);
        let obsolete = |(group_id, group): (&StrBytes, &Group)| {
            let mut partitions = group.offsets.all_partitions();
            partitions.retain(|it| {
                it.topic == *topic && !successor.is_some_and(|id| group.offsets.has_offset_for(it, id))
            });
            (!partitions.is_empty()).then(|| (group_id.clone(), partitions))
        };
        for (group_id, partitions) in self.groups.iter().filter_map(obsolete).collect::<Vec<_>>() {
            self.write_tombstones(&group_id, partitions, None);
        }
    }

    /// Calls `read` as if the group's in-flight offset writes were already committed, and later sends the outcome of
    /// those writes to `reply`. An `OffsetFetch` that requires stable offsets must wait for `reply` before it
    /// responds, because the offsets that it read are invalid if a write fails.
    pub fn read_latest_offsets<T>(
        &mut self,
        group_id: &StrBytes,
        read: impl FnOnce(&Self) -> T,
        reply: Reply<Result<(), ResponseError>>,
    ) -> T {
        let Some(group) = self.groups.get_mut(group_id).filter(|group| group.offsets.is_writing()) else {
            self.after_changes(group_id, reply);
            return read(self);
        };
        group.offsets.after_writes(reply);

        let latest = group.offsets.with_pending_writes();
        let committed = std::mem::replace(&mut group.offsets, latest);
        let result = read(self);
        if let Some(group) = self.groups.get_mut(group_id) {
            group.offsets = committed;
        }
        result
    }

    /// The group's committed offset for `partition`.
    ///
    /// # Errors
    /// UNSTABLE_OFFSET_COMMIT if `stable` is set and an open transaction has an offset for it.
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

    /// Writes a transaction marker, which commits or aborts the producer's pending offsets. `is_of_next_epoch` means
    /// that the marker's producer epoch is one above the transaction's (KIP-890); see [`Content::Marker`].
    pub fn write_end(
        &mut self,
        producer: Producer,
        marker: Marker,
        is_of_next_epoch: bool,
        reply: Reply<Result<(), ResponseError>>,
    ) {
        let mut group_ids = Vec::new();
        if let Some(indexed) = self.transactions.get_mut(&producer.id) {
            indexed.retain(|group_id| self.groups.contains_key(group_id));
            group_ids.extend(indexed.iter().cloned());
        }
        for group_id in &group_ids {
            if let Some(group) = self.groups.get_mut(group_id) {
                group
                    .offsets
                    .begin_write(OffsetWrite::Marker { producer: producer.id, committed: marker.committed });
            }
        }

        let then = PostCommit(Step::Marker { producer: producer.id, group_ids, reply });
        self.entries.push(Entry { content: Content::Marker { producer, marker, is_of_next_epoch }, then });
    }

    /// Updates the producer's entry in `transactions`, keeping only the groups in which it still has pending
    /// offsets.
    pub(super) fn prune_transaction(&mut self, producer: ProducerId) {
        let Some(indexed) = self.transactions.get_mut(&producer) else { return };
        indexed.retain(|id| self.groups.get(id).is_some_and(|group| group.offsets.has_transaction(producer)));
        if indexed.is_empty() {
            self.transactions.remove(&producer);
        }
    }

    /// Validates the member of an OffsetFetch request. A request without a member is always allowed.
    ///
    /// # Errors
    /// When the member is unknown or its epoch is stale.
    pub fn may_fetch(
        &self,
        group_id: &StrBytes,
        member_id: Option<&StrBytes>,
        member_epoch: i32,
    ) -> Result<(), ResponseError> {
        match self.groups.get(group_id).map(|group| group.runtime.committed()) {
            _ if member_id.is_none() && member_epoch < 0 => Ok(()),
            Some(Stored::Consumer(state)) => state.may_fetch(member_id, member_epoch),
            Some(Stored::Streams(state)) => state.may_fetch(member_id, member_epoch),
            Some(Stored::Nothing | Stored::Classic(_) | Stored::Share(_)) | None => Ok(()),
        }
    }

    /// Returns the topics that the group subscribes to. `OffsetDelete` must not delete the offsets of these topics.
    ///
    /// # Errors
    /// When there is no such group, or its subscriptions cannot be parsed.
    pub fn topics_in_use(&self, group_id: &StrBytes) -> Result<BTreeSet<String>, ResponseError> {
        let group = self.find(group_id).filter(|group| !matches!(group.kind, Kind::Share(_)));
        let group = group.ok_or(ResponseError::GroupIdNotFound)?;
        group.kind.subscribed_topics().ok_or(ResponseError::NonEmptyGroup)
    }

    /// Handles `OffsetDelete`, and responds once the tombstones are committed.
    pub fn delete_offsets(
        &mut self,
        group_id: &StrBytes,
        mut partitions: Vec<TopicPartition>,
        reply: Reply<Result<(), ResponseError>>,
    ) {
        partitions.sort_unstable();
        partitions.dedup();
        match self
            .groups
            .get_mut(group_id)
            .filter(|group| group.runtime.is_writing() && !partitions.is_empty())
        {
            Some(group) => {
                group.offset_deletions.push(OffsetDeletion { partitions, reply, is_covered: false })
            }
            None => self.write_tombstones(group_id, partitions, Some(reply)),
        }
    }

    /// Continues the OffsetDelete requests that have waited for a write of the group's state.
    pub(super) fn resume_offset_deletions(&mut self, group_id: &StrBytes, appended: Appended) {
        let Some(group) = self.groups.get_mut(group_id) else { return };
        let is_writing = group.runtime.is_writing();
        let is_covered = !group.runtime.has_backlog();
        let is_due = |deletion: &mut OffsetDeletion| {
            std::mem::replace(&mut deletion.is_covered, is_covered) || !is_writing || appended.is_err()
        };
        let due: Vec<_> = group.offset_deletions.extract_if(.., is_due).collect();
        let in_use = if due.is_empty() { None } else { group.kind.subscribed_topics() };

        for OffsetDeletion { partitions, reply, .. } in due {
            match (appended, &in_use) {
                (Err(error), _) => reply.send(Err(error.for_others().into())),
                (Ok(_), Some(in_use)) if partitions.iter().all(|it| !in_use.contains(it.topic.as_str())) => {
                    self.write_tombstones(group_id, partitions, Some(reply));
                }
                // A member subscribed to one of the topics while the request waited. Return a retriable error, so
                // that the retry is validated again and gets per-partition errors.
                (Ok(_), _) => reply.send(Err(ResponseError::CoordinatorNotAvailable)),
            }
        }
    }

    pub(super) fn write_tombstones(
        &mut self,
        group_id: &StrBytes,
        partitions: Vec<TopicPartition>,
        reply: Option<ResultReply>,
    ) {
        let Some(group) = self.groups.get_mut(group_id).filter(|_| !partitions.is_empty()) else {
            // There is nothing to delete, but still wait for pending writes before responding. The response may
            // reject partitions because the group subscribes to their topic, and that subscription may not be
            // committed yet.
            return reply.into_iter().for_each(|reply| self.after_changes(group_id, reply));
        };
        let parts = offsets::split(group_id, partitions, self.records_bytes_max);
        let (mut reply, after_all) = if parts.len() == 1 { (reply, None) } else { (None, reply) };
        for part in parts {
            let records = offsets::tombstones(group_id, &part);
            group.offsets.begin_write(OffsetWrite::Delete(part));
            let step =
                Step::Offsets { group_id: group.kind.id().clone(), producer: None, reply: reply.take() };
            self.entries.push(entry(None, records, step));
        }
        if let Some(reply) = after_all {
            group.offsets.after_writes(reply);
        }
    }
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
