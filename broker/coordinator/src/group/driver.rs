//! Drives a group's state machine: runs its steps, writes its state and offsets, and handles the write results.

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicPartition;

use super::kind::Kind;
use super::offsets::{OffsetWrite, Offsets, split, tombstones};
use super::runtime::{Runtime, Sessions, Stored, non_empty};
use super::{Context, Groups, Step, classic, entry};
use crate::journal::{Appended, Millis, Record, Reply, owned_text};

pub(super) type ResultReply = Reply<Result<(), ResponseError>>;

#[derive(Debug)]
pub(super) struct Group {
    pub(super) kind: Kind,
    pub(super) offsets: Offsets,
    pub(super) runtime: Runtime,
    /// Whether clients can list and describe the group. A group becomes visible once its state or offsets are
    /// committed to the log, or as soon as it receives a classic `JoinGroup`.
    pub(super) is_visible: bool,
    /// Whether the write in flight deletes the group and its offsets.
    is_deleting: bool,
    /// `DeleteGroups` requests that are queued behind the write in flight. They must wait because a failed write is
    /// rolled back, which can make the group non-empty again.
    pub(super) deletions: Vec<ResultReply>,
    /// `OffsetDelete` requests that are queued behind the write in flight. They must wait because a failed write is
    /// rolled back, which can restore members that subscribe to the topics.
    pub(super) offset_deletions: Vec<OffsetDeletion>,
}

#[derive(Debug)]
pub(super) struct OffsetDeletion {
    pub(super) partitions: Vec<TopicPartition>,
    pub(super) reply: ResultReply,
    /// Whether the write in flight includes every change of the group that was made before the request arrived.
    pub(super) is_covered: bool,
}

impl Group {
    /// Whether the group counts as missing: its deletion is in flight, and it has not been recreated since.
    pub(super) fn is_deleted(&self) -> bool {
        self.is_deleting && self.kind.is_unused() && self.offsets.will_be_empty()
    }

    /// Whether a deletion of this partition's offset is queued. New commits must be rejected in the meantime, because
    /// they would reach the log before the tombstone and be erased by it.
    pub(super) fn awaits_deletion_of(&self, partition: &TopicPartition) -> bool {
        !self.deletions.is_empty()
            || self.offset_deletions.iter().any(|it| it.partitions.binary_search(partition).is_ok())
    }

    /// Whether any write of the group is in flight.
    pub(super) fn is_writing(&self) -> bool {
        self.runtime.is_writing() || self.offsets.is_writing()
    }

    /// Whether the group has no state, committed or in flight.
    pub(super) fn is_unused(&self) -> bool {
        self.kind.is_unused()
            && !self.is_writing()
            && self.offsets.will_be_empty()
            && matches!(self.runtime.committed(), Stored::Nothing)
    }
}

impl Groups {
    /// Looks up a group, treating one that is being deleted as missing.
    pub(super) fn find(&self, group_id: &StrBytes) -> Option<&Group> {
        self.groups.get(group_id).filter(|group| !group.is_deleted())
    }

    pub(super) fn find_or_create(&mut self, group_id: &StrBytes, now: Millis) -> &mut Group {
        let wall = now + self.wall_offset_ms;
        self.groups.entry(owned_text(group_id)).or_insert_with_key(|id| Group {
            kind: Kind::unused(id.clone(), wall),
            offsets: Offsets::default(),
            runtime: Runtime::default(),
            is_visible: false,
            is_deleting: false,
            deletions: Vec::new(),
            offset_deletions: Vec::new(),
        })
    }

    pub(super) fn remove_if_unused(&mut self, group_id: &StrBytes) {
        if self.groups.get(group_id).is_some_and(Group::is_unused) {
            self.groups.remove(group_id);
        }
    }

    /// Runs `step` on a group, if it exists, and writes the changes.
    pub(super) fn step<T>(
        &mut self,
        group_id: &StrBytes,
        now: Millis,
        step: impl FnOnce(&mut Kind, &mut Context<'_>) -> T,
    ) -> Option<T> {
        let result = self.with_context(group_id, now, |kind, context| {
            let result = step(kind, context);
            kind.downgrade_if_all_classic(context);
            result
        });
        self.flush(group_id, Vec::new(), now);
        result
    }

    fn with_context<T>(
        &mut self,
        group_id: &StrBytes,
        now: Millis,
        step: impl FnOnce(&mut Kind, &mut Context<'_>) -> T,
    ) -> Option<T> {
        let Group { kind, runtime, .. } = self.groups.get_mut(group_id)?;
        let own_config = self.topics.settings_of(group_id, &self.config);
        let mut context = Context {
            now,
            wall: now + self.wall_offset_ms,
            records_bytes_max: self.records_bytes_max,
            config: own_config.as_ref().unwrap_or(&self.config),
            topics: &*self.topics,
            runtime,
            persister_requests: &mut self.persister_requests,
        };
        Some(step(kind, &mut context))
    }

    /// Queues a log append of `tombstones` and the group's state changes. Also sends the responses that depend on
    /// no uncommitted state, and schedules the group's next timer.
    fn flush(&mut self, group_id: &StrBytes, tombstones: Vec<Record>, now: Millis) {
        let Some(Group { kind, runtime, .. }) = self.groups.get_mut(group_id) else { return };
        let latest = kind.stored();
        let was_committed = runtime.is_committed(&latest);
        if let Some(records) =
            runtime.flush(kind.id(), latest, tombstones, (&*self.topics, self.records_bytes_max), now)
        {
            self.entries.push(entry(None, records, Step::State { group_id: kind.id().clone() }));
        }

        if !runtime.is_writing() && matches!(kind, Kind::Classic(_)) {
            runtime.sessions = Sessions::default();
        }
        if !runtime.is_writing() && !was_committed {
            // The change produced no log record, so treat it as committed and resume the operations waiting for
            // it.
            self.with_context(group_id, now, Kind::resume);
            return self.flush(group_id, Vec::new(), now);
        }
        if let Some(at) = kind.deadline(runtime) {
            self.timers.set(kind.id(), at);
        }
    }

    /// Handles the outcome of a write of the group's state.
    pub(super) fn state_written(&mut self, group_id: &StrBytes, appended: Appended, now: Millis) {
        let Some(group) = self.groups.get_mut(group_id) else { return };
        let finished = group.runtime.finish_write(appended.map(drop), now);
        let was_deleting = std::mem::take(&mut group.is_deleting);
        if was_deleting {
            group.offsets.finish_write(appended);
        }
        if appended.is_ok() {
            let is_joined = matches!(&group.kind, Kind::Classic(_)) && !group.kind.is_unused();
            group.is_visible = is_joined
                || group.offsets.has_committed()
                || !matches!(group.runtime.committed(), Stored::Nothing);
        }
        let deletions = std::mem::take(&mut group.deletions);
        let is_visible = group.is_visible;

        self.with_context(group_id, now, |kind, context| match finished {
            Ok(()) => kind.resume(context),
            Err(failure) => kind.roll_back(failure, context),
        });
        // Run queued DeleteGroups requests before the next write starts, so that other writes cannot starve them.
        for reply in deletions {
            match appended {
                Err(error) => reply.send(Err(error.for_others().into())),
                Ok(_) if !is_visible && was_deleting => reply.send(Err(ResponseError::GroupIdNotFound)),
                Ok(_) => self.delete(group_id, reply, now),
            }
        }
        self.flush(group_id, Vec::new(), now);
        self.resume_offset_deletions(group_id, appended);
        if !is_visible {
            self.remove_if_unused(group_id);
        }
    }

    /// Handles `DeleteGroups` for one group, and responds once the tombstones are committed.
    pub fn delete(&mut self, group_id: &StrBytes, reply: Reply<Result<(), ResponseError>>, now: Millis) {
        let Some(group) = self.groups.get_mut(group_id) else {
            return reply.send(Err(ResponseError::GroupIdNotFound));
        };
        if matches!(group.kind, Kind::Share(_)) {
            self.step_share(group_id, now, |group, context| group.delete(reply, context));
        } else if !group.kind.has_no_members() {
            group.runtime.respond(None, |written| reply.send(non_empty(written)));
            self.flush(group_id, Vec::new(), now);
        } else if group.runtime.is_writing() {
            group.deletions.push(reply);
        } else {
            self.write_deletion(group_id, Some(reply), now);
        }
    }

    /// Writes the tombstones of an empty group and of all its offsets. They share a batch if they fit into one.
    pub(super) fn write_deletion(&mut self, group_id: &StrBytes, reply: Option<ResultReply>, now: Millis) {
        let Some(group) = self.groups.get(group_id) else { return };
        debug_assert!(group.kind.has_no_members(), "only an empty group is deleted");
        let mut parts = split(group_id, group.offsets.all_partitions(), self.records_bytes_max);
        let partitions = parts.pop().unwrap_or_default();
        let is_split = !parts.is_empty();
        parts.into_iter().for_each(|part| self.write_tombstones(group_id, part, None));

        let Some(group) = self.groups.get_mut(group_id) else { return };
        let mut records = tombstones(group_id, &partitions);
        if matches!(group.runtime.committed(), Stored::Nothing) {
            // This group has no metadata record in the log. When Apache Kafka replays offset commits of such a group,
            // it implicitly creates a classic group. Write a classic group tombstone, so that the deleted group does
            // not reappear if Kafka loads this log.
            records.extend(classic::tombstones(group_id).into_iter().map(Record::from));
        }
        group.offsets.begin_write(OffsetWrite::Delete(partitions));
        match reply {
            Some(reply) if is_split => group.offsets.after_writes(reply),
            Some(reply) => group.runtime.respond(None, |written| reply.send(written.map_err(Into::into))),
            None => {}
        }
        group.is_deleting = true;

        self.with_context(group_id, now, |kind, context| {
            kind.replace(Kind::unused(kind.id().clone(), context.wall), context);
        });
        self.flush(group_id, records, now);
    }

    /// Completes `reply` once all changes made so far to the group's state are committed. Callers of [`Self::leave`]
    /// and [`Self::heartbeat`] must wait for this before they respond to the client.
    pub fn after_changes(&mut self, group_id: &StrBytes, reply: Reply<Result<(), ResponseError>>) {
        match self.groups.get_mut(group_id).filter(|group| group.runtime.is_writing()) {
            Some(group) => {
                group.runtime.respond(None, |written| reply.send(written.map_err(Into::into)));
                group.runtime.end_change(&group.kind.stored());
            }
            None => reply.send(Ok(())),
        }
    }
}
