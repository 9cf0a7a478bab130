//! Requests and responses between controllers. The order of fields and variants determines the wire format, so it
//! must not change.

use bytes::Bytes;
use openraft::SnapshotSegmentId;
use openraft::error::{InstallSnapshotError, SnapshotMismatch};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::FORMAT_VERSION;
use super::records::{Entry, LogId, Membership, SnapshotMeta, Vote};
use crate::quorum::Types;

/// The first byte of a versioned message; the version number follows. Version 1 messages have no such prefix and
/// never start with this byte.
const VERSIONED: u8 = 0xff;

pub(crate) fn encode<T: Serialize>(version: u8, message: &T) -> Bytes {
    let prefix: &[u8] = if version > 1 { &[VERSIONED, version] } else { &[] };
    [prefix, &super::encode(message)].concat().into()
}

/// Decodes an RPC into its format version and message; `None` if it is malformed or the version is unknown.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<(u8, T)> {
    match bytes {
        [VERSIONED, FORMAT_VERSION, body @ ..] => Some((FORMAT_VERSION, super::decode(body)?)),
        [VERSIONED, ..] => None,
        body => Some((1, super::decode(body)?)),
    }
}

/// Whether a request only reads the receiver's status, so that it may be sent without knowing the receiver's
/// id.
#[must_use]
pub fn is_status_request(request: &[u8]) -> bool {
    matches!(decode(request), Some((_, Request::Status)))
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    Append(Append),
    Vote {
        vote: Vote,
        last: Option<LogId>,
    },
    Snapshot(SnapshotChunk),
    /// Requests the receiver's status. Added in format version 2.
    Status,
}

impl Request {
    /// The vote of the leader or candidate that sent this request.
    pub(crate) const fn vote(&self) -> Option<Vote> {
        match self {
            Self::Append(Append { vote, .. })
            | Self::Vote { vote, .. }
            | Self::Snapshot(SnapshotChunk { vote, .. }) => Some(*vote),
            Self::Status => None,
        }
    }

    /// The ids of the leader's log entries that this request names or carries.
    pub(crate) fn leader_log_ids(&self) -> impl Iterator<Item = LogId> {
        let (first, entries) = match self {
            Self::Append(append) => (append.previous, append.entries.as_slice()),
            Self::Snapshot(chunk) => (chunk.meta.last, [].as_slice()),
            Self::Vote { .. } | Self::Status => (None, [].as_slice()),
        };
        first.into_iter().chain(entries.iter().map(|entry| entry.id))
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Response<T> {
    Ok(T),
    UnexpectedChunk(UnexpectedChunk),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Append {
    vote: Vote,
    previous: Option<LogId>,
    entries: Vec<Entry>,
    committed: Option<LogId>,
}

impl Append {
    /// The same request as a heartbeat, unless it is one.
    pub(crate) fn without_entries(&self) -> Option<Self> {
        (!self.entries.is_empty()).then(|| Self { entries: Vec::new(), ..*self })
    }
}

impl From<AppendEntriesRequest<Types>> for Append {
    fn from(request: AppendEntriesRequest<Types>) -> Self {
        Self {
            vote: request.vote.into(),
            previous: request.prev_log_id.map(Into::into),
            entries: request.entries.iter().map(Into::into).collect(),
            committed: request.leader_commit.map(Into::into),
        }
    }
}

impl From<Append> for AppendEntriesRequest<Types> {
    fn from(request: Append) -> Self {
        Self {
            vote: request.vote.into(),
            prev_log_id: request.previous.map(Into::into),
            entries: request.entries.into_iter().map(Into::into).collect(),
            leader_commit: request.committed.map(Into::into),
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum AppendResult {
    Success,
    Partial(Option<LogId>),
    Conflict,
    HigherVote(Vote),
}

impl From<AppendEntriesResponse<u64>> for AppendResult {
    fn from(response: AppendEntriesResponse<u64>) -> Self {
        match response {
            AppendEntriesResponse::Success => Self::Success,
            AppendEntriesResponse::PartialSuccess(last) => Self::Partial(last.map(Into::into)),
            AppendEntriesResponse::Conflict => Self::Conflict,
            AppendEntriesResponse::HigherVote(vote) => Self::HigherVote(vote.into()),
        }
    }
}

impl From<AppendResult> for AppendEntriesResponse<u64> {
    fn from(result: AppendResult) -> Self {
        match result {
            AppendResult::Success => Self::Success,
            AppendResult::Partial(last) => Self::PartialSuccess(last.map(Into::into)),
            AppendResult::Conflict => Self::Conflict,
            AppendResult::HigherVote(vote) => Self::HigherVote(vote.into()),
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct VoteResult {
    pub(crate) vote: Vote,
    pub(crate) granted: bool,
    pub(crate) last: Option<LogId>,
}

/// A part of an encoded snapshot. The response is the receiver's vote.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotChunk {
    pub(crate) vote: Vote,
    meta: SnapshotMeta,
    position: u64,
    data: Bytes,
    is_last: bool,
}

impl SnapshotChunk {
    /// For the last chunk, an append without entries that continues from the snapshot's last entry.
    pub(crate) fn consistency_check(&self) -> Option<Append> {
        self.is_last.then(|| Append {
            vote: self.vote,
            previous: self.meta.last,
            entries: Vec::new(),
            committed: None,
        })
    }
}

impl From<InstallSnapshotRequest<Types>> for SnapshotChunk {
    fn from(
        InstallSnapshotRequest { vote, meta, offset, data, done }: InstallSnapshotRequest<Types>,
    ) -> Self {
        Self { vote: vote.into(), meta: (&meta).into(), position: offset, data: data.into(), is_last: done }
    }
}

impl From<SnapshotChunk> for InstallSnapshotRequest<Types> {
    fn from(SnapshotChunk { vote, meta, position, data, is_last }: SnapshotChunk) -> Self {
        Self { vote: vote.into(), meta: meta.into(), offset: position, data: data.into(), done: is_last }
    }
}

/// The error for a snapshot chunk that arrives out of order. Chunks are identified by snapshot name and position.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct UnexpectedChunk {
    reserved: [u8; 2],
    expected: (String, u64),
    received: (String, u64),
}

impl From<InstallSnapshotError> for UnexpectedChunk {
    fn from(error: InstallSnapshotError) -> Self {
        let InstallSnapshotError::SnapshotMismatch(SnapshotMismatch { expect, got }) = error;
        Self { reserved: [0; 2], expected: (expect.id, expect.offset), received: (got.id, got.offset) }
    }
}

impl From<UnexpectedChunk> for InstallSnapshotError {
    fn from(error: UnexpectedChunk) -> Self {
        let segment = |(id, offset)| SnapshotSegmentId { id, offset };
        SnapshotMismatch { expect: segment(error.expected), got: segment(error.received) }.into()
    }
}

/// A controller's state, for pre-votes, bootstrap and repair.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Status {
    pub(crate) id: u64,
    /// The newest format version that the controller supports.
    pub(crate) version: u8,
    pub(crate) vote: Vote,
    /// The controller's last log entry. If it has lost a log that may have been longer, an upper bound on that
    /// log's last entry.
    pub(crate) last: Option<LogId>,
    /// The quorum's membership, or an empty one if the controller does not know it.
    pub(crate) membership: Membership,
    /// Whether the controller has heard from a leader within the election timeout. If the controller is itself the
    /// leader, whether it has heard from a majority.
    pub(crate) has_leader: bool,
    /// Whether the controller has lost its Raft state and has not caught up yet.
    pub(crate) is_repairing: bool,
    /// The lowest producer id that a forced new quorum may issue; otherwise 0.
    pub(crate) first_producer_id: i64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::format::records::Payload;

    const VOTE: Vote = Vote { term: 7, voted_for: Some(2), elected: true };
    const ID: LogId = LogId { term: 7, index: 9 };

    #[test]
    fn the_layout_of_both_versions_is_fixed() {
        let entry = Entry { id: ID, payload: Payload::Batch { base_offset: 3, batch: "b".into() } };
        let append = Append { vote: VOTE, previous: None, entries: vec![entry], committed: Some(ID) };
        assert_eq!(*encode(1, &Request::Append(append)), [0, 7, 1, 2, 1, 0, 1, 7, 9, 1, 6, 1, b'b', 1, 7, 9]);
        let vote = Request::Vote { vote: VOTE, last: Some(ID) };
        assert_eq!(*encode(1, &vote), [1, 7, 1, 2, 1, 1, 7, 9]);
        assert_eq!(*encode(2, &vote), [0xff, 2, 1, 7, 1, 2, 1, 1, 7, 9]);
        assert_eq!(*encode(1, &Response::Ok(AppendResult::HigherVote(VOTE))), [0, 3, 7, 1, 2, 1]);
        let chunk =
            UnexpectedChunk { reserved: [0; 2], expected: ("s".into(), 0), received: ("s".into(), 5) };
        assert_eq!(*encode(1, &Response::<Vote>::UnexpectedChunk(chunk)), [1, 0, 0, 1, b's', 0, 1, b's', 5]);
    }

    #[test]
    fn an_unknown_version_is_refused() {
        assert!(is_status_request(&[0xff, 2, 3]));
        assert!(decode::<Request>(&[0xff, 3, 3]).is_none());
    }
}
