//! The write path shared by all group types. It persists a group's state changes, and delays each response until the
//! changes that it depends on are committed.
//!
//! A group's state machine applies changes in memory immediately, so later requests see uncommitted changes. The
//! runtime writes the difference between the in-memory state and the committed state. Each response is held until the
//! state that it was computed from is committed. If a write fails, all held responses fail and the group rolls back
//! to the committed state.
//!
//! A group has at most one state write in flight, and later changes are batched into the next write. The log can
//! reject one batch and accept the next, so a write must never depend on another whose outcome is unknown.

mod sessions;
mod stored;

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

/// A write in flight.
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
    /// The responses that depend on changes newer than the write in flight, and so wait for the next write.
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

    /// Returns the records to append if `latest` differs from the committed state and no write is in flight.
    /// `tombstones` go at the start of the same batch.
    pub(crate) fn flush(
        &mut self,
        group_id: &StrBytes,
        latest: Stored,
        mut tombstones: Vec<Record>,
        topics: &dyn Topics,
        now: Millis,
    ) -> Option<Vec<Record>> {
        if self.is_writing() {
            debug_assert!(tombstones.is_empty(), "a deletion waits for the write in flight");
            self.join_write(&latest);
            return None;
        }

        let is_replacement = std::mem::take(&mut self.is_replaced);
        tombstones.extend(self.committed.changes(&latest, is_replacement, group_id, topics));
        let responses = std::mem::take(&mut self.waiting);
        if tombstones.is_empty() {
            self.committed = latest;
            self.replaced_classic = None;
            self.send(responses, Ok(()), now);
            return None;
        }

        self.writing = Some(Write { state: latest, is_replacement, responses });
        Some(tombstones)
    }

    /// If the write in flight already contains the `latest` state, attaches the waiting responses to it, so that they
    /// are sent as soon as it completes.
    pub(crate) fn join_write(&mut self, latest: &Stored) {
        debug_assert!(self.is_writing(), "otherwise nothing would send them");
        if let Some(write) =
            self.writing.as_mut().filter(|write| !self.is_replaced && write.state.is_same(latest))
        {
            write.responses.append(&mut self.waiting);
        }
    }

    /// Handles the outcome of the write in flight.
    pub(crate) fn finish_write(&mut self, written: Written, now: Millis) -> Result<(), Failure> {
        debug_assert!(self.is_writing(), "a group is not removed while its state is written");
        let Some(Write { state, is_replacement, mut responses }) = self.writing.take() else { return Ok(()) };
        let Err(error) = written else {
            self.committed = state;
            self.replaced_classic.take_if(|_| is_replacement);
            self.send(responses, written, now);
            return Ok(());
        };

        responses.append(&mut self.waiting);
        self.send(responses, written, now);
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
