//! The write path shared by all group types. It persists a group's state changes, and delays each response until the
//! changes that it depends on are committed.
//!
//! A group's state machine applies changes in memory immediately, so later requests see uncommitted changes. The
//! runtime writes the difference between the in-memory state and the committed state. Each response is held until the
//! state that it was computed from is committed. If a write fails, all held responses fail and the group rolls back
//! to the committed state.
//!
//! A group has at most one state write in flight, because the log can reject one batch and accept the next. Later
//! changes share the next write, as far as they fit into one batch.

mod sessions;
mod stored;

use std::collections::VecDeque;
use std::fmt;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;

pub(crate) use sessions::{Renewal, Revocation, Sessions};
pub(crate) use stored::Stored;

use super::Topics;
use super::classic::ClassicGroup;
use crate::journal::{AppendError, Millis, Record};

/// The backoff before a timer-driven change, such as a session expiry, is retried after a failed write.
pub(crate) const RETRY_MS: Millis = 1_000;

/// The most changes of one group that are kept apart while they wait for a write. Further ones join the last.
const CHANGES_MAX: usize = 4096;

/// The outcome of the write that a response has waited for.
pub(crate) type Written = Result<(), AppendError>;

/// Returns the error for an admin request that found members in the group. This is `NON_EMPTY_GROUP` if the write
/// that added the members was committed, and the write's own error if it failed.
pub(crate) fn non_empty(written: Written) -> Result<(), ResponseError> {
    written?;
    Err(ResponseError::NonEmptyGroup)
}

/// A response that waits for a commit.
struct Response {
    renewal: Option<Renewal>,
    send: Box<dyn FnOnce(Written) + Send + Sync>,
}

impl fmt::Debug for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Response").field("renewal", &self.renewal).finish_non_exhaustive()
    }
}

/// A state to write, and the responses that depend on it.
#[derive(Debug)]
struct Write {
    state: Stored,
    is_replacement: bool,
    responses: Vec<Response>,
}

/// A failed write, after which the group must return to [`Runtime::committed`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Failure {
    pub(crate) error: AppendError,
    /// Whether the group was deleted or has changed its type since the committed state.
    pub(crate) is_replaced: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Runtime {
    committed: Stored,
    writing: Option<Write>,
    /// The state after each change that is newer than the write in flight. A write can end at any of them.
    queued: VecDeque<Write>,
    /// The responses that depend on changes newer than those.
    waiting: Vec<Response>,
    /// Whether the group was deleted or changed its type since the last write began. If so, the next write must
    /// replace all of the group's records instead of writing only those that changed.
    is_replaced: bool,
    /// The previous classic group, kept while its deletion or conversion to another type is uncommitted. A rollback
    /// restores this copy, because the group's log record does not include the state of a rebalance in progress.
    pub(crate) replaced_classic: Option<Box<ClassicGroup>>,
    pub(crate) sessions: Sessions,
}

impl Runtime {
    /// The runtime of a group that was loaded from the log.
    pub(crate) fn new(committed: Stored) -> Self {
        Self { committed, ..Self::default() }
    }

    pub(crate) fn committed(&self) -> &Stored {
        &self.committed
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    pub(crate) fn is_committed(&self, latest: &Stored) -> bool {
        !self.is_writing() && !self.is_replaced && self.committed.is_same(latest)
    }

    /// Whether a deletion or a change of type is not committed yet.
    pub(crate) fn is_replacing(&self) -> bool {
        self.is_replaced || self.writing.as_ref().is_some_and(|write| write.is_replacement)
    }

    /// Notes that the group was deleted or has changed its type. The next write removes its former records.
    pub(crate) fn mark_replaced(&mut self) {
        self.is_replaced = true;
    }

    /// Defers `send` until the group's latest state is committed or rolled back. Meanwhile, session expiry is
    /// suspended for the member in `renewal`, which cannot heartbeat while it waits for the response.
    pub(crate) fn respond(
        &mut self,
        renewal: Option<Renewal>,
        send: impl FnOnce(Written) + Send + Sync + 'static,
    ) {
        if let Some(renewal) = &renewal {
            self.sessions.suspend(&renewal.member_id);
        }
        self.waiting.push(Response { renewal, send: Box::new(send) });
    }

    /// Whether some changes wait for a later write than the one in flight.
    pub(crate) fn has_backlog(&self) -> bool {
        !self.queued.is_empty() || self.is_replaced
    }

    /// Returns the records to append if `latest` differs from the committed state and no write is in flight.
    /// `tombstones` go at the start of the same batch. If the changes exceed `room_bytes`, only the oldest are written.
    pub(crate) fn flush(
        &mut self,
        group_id: &StrBytes,
        latest: Stored,
        mut tombstones: Vec<Record>,
        (topics, room_bytes): (&dyn Topics, usize),
        now: Millis,
    ) -> Option<Vec<Record>> {
        if self.is_writing() {
            debug_assert!(tombstones.is_empty(), "a deletion waits for the write in flight");
            self.end_change(&latest);
            return None;
        }

        let fits = |records: &[Record]| records.iter().map(Record::bytes_max).sum::<usize>() <= room_bytes;
        let mut changes = self.committed.changes(&latest, self.is_replaced, group_id, topics);
        while tombstones.is_empty() && !self.queued.is_empty() && !fits(&changes) {
            let changes_to = |state: &Stored| self.committed.changes(state, false, group_id, topics);
            let count = self.queued.partition_point(|write| fits(&changes_to(&write.state))).max(1);
            let state = self.queued.get(count - 1)?.state.clone();
            let records = changes_to(&state);
            let responses = self.queued.drain(..count).flat_map(|write| write.responses).collect();
            if !records.is_empty() {
                self.writing = Some(Write { state, is_replacement: false, responses });
                self.end_change(&latest);
                return Some(records);
            }
            self.committed = state;
            self.send(responses, Ok(()), now);
            changes = self.committed.changes(&latest, self.is_replaced, group_id, topics);
        }

        let is_replacement = std::mem::take(&mut self.is_replaced);
        tombstones.extend(changes);
        let responses = self.take_later_responses();
        if tombstones.is_empty() {
            self.committed = latest;
            self.replaced_classic = None;
            self.send(responses, Ok(()), now);
            return None;
        }

        self.writing = Some(Write { state: latest, is_replacement, responses });
        Some(tombstones)
    }

    /// Notes that a write can end at the `latest` state, and ties the waiting responses to that state.
    pub(crate) fn end_change(&mut self, latest: &Stored) {
        if self.is_replaced {
            return;
        }
        let is_full = self.queued.len() >= CHANGES_MAX;
        match self.queued.back_mut().or(self.writing.as_mut()) {
            Some(last) if is_full || last.state.is_same(latest) => {
                last.state = latest.clone();
                last.responses.append(&mut self.waiting);
            }
            _ => {
                let responses = std::mem::take(&mut self.waiting);
                self.queued.push_back(Write { state: latest.clone(), is_replacement: false, responses });
            }
        }
    }

    /// Forgets the changes that are newer than the write in flight, and returns their responses.
    fn take_later_responses(&mut self) -> Vec<Response> {
        let queued = std::mem::take(&mut self.queued).into_iter().flat_map(|write| write.responses);
        queued.chain(std::mem::take(&mut self.waiting)).collect()
    }

    /// Handles the outcome of the write in flight.
    pub(crate) fn finish_write(&mut self, written: Written, now: Millis) -> Result<(), Failure> {
        debug_assert!(self.is_writing(), "a group is not removed while its state is written");
        let Some(Write { state, is_replacement, responses }) = self.writing.take() else { return Ok(()) };
        let Err(error) = written else {
            self.committed = state;
            self.replaced_classic.take_if(|_| is_replacement);
            self.send(responses, written, now);
            return Ok(());
        };

        self.send(responses, written, now);
        let later = self.take_later_responses();
        self.send(later, Err(error.for_others()), now);
        let is_replaced = std::mem::take(&mut self.is_replaced) || is_replacement;
        Err(Failure { error, is_replaced })
    }

    fn send(&mut self, responses: Vec<Response>, written: Written, now: Millis) {
        for Response { renewal, send } in responses {
            if let Some(mut renewal) = renewal {
                if written.is_err() {
                    renewal.revocation = Revocation::Unchanged;
                }
                self.sessions.resume(&renewal, now);
            }
            send(written);
        }
    }
}
