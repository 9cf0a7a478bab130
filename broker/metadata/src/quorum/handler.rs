//! Handles the requests of other controllers.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use openraft::raft::VoteRequest;

use super::config::RPC_TIMEOUT_HEARTBEATS;
use super::format::records::{LogId, Vote};
use super::format::rpc::{self, Append, AppendResult, Request, Response, SnapshotChunk, Status, VoteResult};
use super::ids::raft_id;
use super::instance::{Instance, leads_majority};
use super::{FORMAT_VERSION, Member, StorageState};

impl Member {
    /// Handles another member's RPC; `None` if it is malformed or cannot be handled now.
    pub async fn answer(&self, request: &[u8]) -> Option<Bytes> {
        handle(self, request).await
    }
}

/// Handles an RPC and encodes the response in the request's format version. Returns `None` if the request is
/// malformed or this member is out of the quorum.
async fn handle(member: &Member, request: &[u8]) -> Option<Bytes> {
    let size_bytes = request.len() as u64;
    let (version, request) = rpc::decode(request)?;
    let Some(instance) = member.instance() else {
        let state = member.storage_state();
        let is_joining = matches!(state, StorageState::Bootstrapping | StorageState::Repairing);
        let last = *member.import.lock();
        let is_repairing = state == StorageState::Repairing;
        let status = Status { last, is_repairing, ..blank_status(member) };
        return (is_joining && matches!(request, Request::Status))
            .then(|| rpc::encode(version, &Response::Ok(status)));
    };
    if request.vote().is_some_and(|vote| instance.refuses(vote)) || instance.detect_divergence(&request) {
        return None;
    }
    let response = async {
        Some(match request {
            Request::Append(request) => {
                rpc::encode(version, &append_with_room(member, &instance, request, size_bytes).await?)
            }
            Request::Vote { vote, last } => rpc::encode(version, &cast_vote(&instance, vote, last).await?),
            Request::Snapshot(chunk) => rpc::encode(version, &install(&instance, chunk).await?),
            Request::Status => rpc::encode(version, &status(member, &instance).await?),
        })
    };
    instance.closed.run_until_cancelled(response).await?
}

async fn append_with_room(
    member: &Member,
    instance: &Instance,
    request: Append,
    size_bytes: u64,
) -> Option<Response<AppendResult>> {
    if !instance.has_log_room(size_bytes)
        && let Some(heartbeat) = request.without_entries()
    {
        // A snapshot can take the place only of entries that this member knows to be committed.
        match append(member, instance, heartbeat).await? {
            Response::Ok(AppendResult::Success) => instance.make_log_room(size_bytes).await,
            refusal => return Some(refusal),
        }
    }
    append(member, instance, request).await
}

async fn append(member: &Member, instance: &Instance, request: Append) -> Option<Response<AppendResult>> {
    let result = instance.raft.append_entries(request.into()).await.ok()?.into();
    if !matches!(result, AppendResult::HigherVote(_)) {
        member.may_be_restored.store(false, Ordering::Relaxed);
        instance.record_contact();
    }
    Some(Response::Ok(result))
}

async fn cast_vote(instance: &Instance, vote: Vote, last: Option<LogId>) -> Option<Response<VoteResult>> {
    if last < instance.floor {
        let vote = instance.raft.metrics().borrow().vote.into();
        return Some(Response::Ok(VoteResult { vote, granted: false, last: instance.floor }));
    }
    let response = instance.raft.vote(VoteRequest::new(vote.into(), last.map(Into::into))).await.ok()?;
    if response.vote_granted {
        instance.record_contact();
    }
    let last = response.last_log_id.map(Into::into);
    Some(Response::Ok(VoteResult { vote: response.vote.into(), granted: response.vote_granted, last }))
}

async fn install(instance: &Instance, chunk: SnapshotChunk) -> Option<Response<Vote>> {
    // If the log has a different entry at the snapshot's last index, remove it with an empty append. openraft would
    // instead truncate to its commit index, which is too low after a restart, before it stores the snapshot. A crash
    // between those two steps would lose committed entries.
    if let Some(check) = chunk.consistency_check() {
        instance.raft.append_entries(check.into()).await.ok()?;
    }

    let term = chunk.vote.term;
    let vote: Vote = match instance.raft.install_snapshot(chunk.into()).await {
        Ok(response) => response.vote.into(),
        Err(error) => return Some(Response::UnexpectedChunk(error.into_api_error()?.into())),
    };
    if vote.term <= term {
        instance.record_contact();
    }
    Some(Response::Ok(vote))
}

async fn status(member: &Member, instance: &Instance) -> Option<Response<Status>> {
    let store = instance.store.clone();
    // Read the log end inside this callback: openraft runs it between writes, so the reported log end is durable.
    let state = instance.raft.with_raft_state(move |state| {
        let membership = state.membership_state.effective().membership().into();
        (Vote::from(*state.vote_ref()), store.last().map(LogId::from), membership)
    });
    let (vote, last, membership) = state.await.ok()?;
    let lease = member.config.heartbeat * RPC_TIMEOUT_HEARTBEATS;
    Some(Response::Ok(Status {
        vote,
        last: last.max(instance.floor),
        membership,
        has_leader: instance.had_contact_within(lease)
            || leads_majority(&instance.raft.metrics().borrow(), lease),
        is_repairing: last < instance.floor,
        ..blank_status(member)
    }))
}

fn blank_status(member: &Member) -> Status {
    let first_producer_id = member.first_producer_id().0;
    Status { id: raft_id(member.id()), version: FORMAT_VERSION, first_producer_id, ..Status::default() }
}
