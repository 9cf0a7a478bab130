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
    /// Whether its request has changed nothing, and only waits for another's change.
    only_waits: bool,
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

impl Write {
    fn merge(mut self, mut later: Self) -> Self {
        self.responses.append(&mut later.responses);
        Self {
            state: later.state,
            is_replacement: self.is_replacement || later.is_replacement,
            responses: self.responses,
        }
    }
}

/// The number of `queued` changes that fit into one batch, but at least one, and their records.
fn fitting(
    queued: &VecDeque<Write>,
    changes_to: impl Fn(&Stored, bool) -> Vec<Record>,
    fits: impl Fn(&[Record]) -> bool,
) -> (usize, Vec<Record>) {
    let records = |count: usize| {
        let is_replacement = queued.iter().take(count).any(|write| write.is_replacement);
        queued.get(count - 1).map(|last| changes_to(&last.state, is_replacement)).unwrap_or_default()
    };
    let counts = Vec::from_iter(1..=queued.len());
    let count = counts.partition_point(|count| fits(&records(*count))).max(1);
    (count, records(count))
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
    /// Whether the group was deleted or changed its type since the last change ended. If so, its write must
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
        !self.is_writing() && !self.is_replacing() && self.committed.is_same(latest)
    }

    /// Whether a deletion or a change of type is not committed yet.
    pub(crate) fn is_replacing(&self) -> bool {
        self.is_replaced || self.writing.iter().chain(&self.queued).any(|write| write.is_replacement)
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
        self.waiting.push(Response { renewal, only_waits: false, send: Box::new(send) });
    }

    /// Whether some changes wait for a later write than the one in flight.
    pub(crate) fn has_backlog(&self) -> bool {
        !self.queued.is_empty()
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
        loop {
            let is_replacement = self.is_replacing();
            let changes = self.committed.changes(&latest, is_replacement, group_id, topics);
            let (write, records) = if !tombstones.is_empty() || self.queued.is_empty() || fits(&changes) {
                self.is_replaced = false;
                tombstones.extend(changes);
                let responses = self.take_later_responses();
                (Write { state: latest.clone(), is_replacement, responses }, std::mem::take(&mut tombstones))
            } else {
                self.end_change(&latest);
                let changes_to = |state: &Stored, is_replacement| {
                    self.committed.changes(state, is_replacement, group_id, topics)
                };
                let (count, records) = fitting(&self.queued, changes_to, fits);
                (self.queued.drain(..count).reduce(Write::merge)?, records)
            };
            if !records.is_empty() {
                self.writing = Some(write);
                return Some(records);
            }
            self.committed = write.state;
            self.replaced_classic.take_if(|_| write.is_replacement || self.queued.is_empty());
            self.send(write.responses, Ok(()), now);
            if self.queued.is_empty() {
                return None;
            }
        }
    }

    /// Notes that a write can end at the `latest` state, and ties the waiting responses to that state.
    pub(crate) fn end_change(&mut self, latest: &Stored) {
        let is_replacement = std::mem::take(&mut self.is_replaced);
        let mut change =
            Write { state: latest.clone(), is_replacement, responses: std::mem::take(&mut self.waiting) };
        if let Some(last) = self.queued.back_mut().or(self.writing.as_mut())
            && !is_replacement
            && last.state.is_same(latest)
        {
            change.responses.iter_mut().for_each(|response| response.only_waits = true);
            return last.responses.append(&mut change.responses);
        }
        if self.queued.len() >= CHANGES_MAX
            && let Some(last) = self.queued.pop_back()
        {
            change = last.merge(change);
        }
        self.queued.push_back(change);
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

        let is_replaced = self.is_replacing() || is_replacement;
        self.is_replaced = false;
        self.send(responses, written, now);
        let later = self.take_later_responses();
        self.send(later, Err(error.for_others()), now);
        Err(Failure { error, is_replaced })
    }

    fn send(&mut self, responses: Vec<Response>, written: Written, now: Millis) {
        for Response { renewal, only_waits, send } in responses {
            if let Some(mut renewal) = renewal {
                if written.is_err() {
                    renewal.revocation = Revocation::Unchanged;
                }
                self.sessions.resume(&renewal, now);
            }
            send(if only_waits { written.map_err(AppendError::for_others) } else { written });
        }
    }
}
