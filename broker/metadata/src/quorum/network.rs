//! The quorum's RPCs, over any transport.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use openraft::error::{InstallSnapshotError, NetworkError, RPCError, RaftError, RemoteError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{EntryPayload, LogId, RaftMetrics};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use wire::ids::BrokerId;

use super::error::CallError;
use super::format::records::Vote;
use super::format::rpc::{self, AppendResult, Request, Response, Status, VoteResult};
use super::ids::{broker_id, raft_id};
use super::transfer::{TRANSFER_BYTES_MIN, Transfer};
use super::{FORMAT_VERSION, Types, Voter};

/// The delay before an unreachable controller is retried.
const BACKOFF: Duration = Duration::from_millis(50);

/// Sends RPCs to another controller, which passes them to [`Member::answer`](super::Member::answer).
pub trait Transport: Send + Sync + 'static {
    /// Sends `request` to controller `to` and returns the response. The caller applies the timeout.
    fn call(
        &self,
        to: BrokerId,
        voter: &Voter,
        request: Bytes,
    ) -> impl Future<Output = Result<Bytes, CallError>> + Send;

    /// Like [`call`](Self::call), but does not wait behind the calls that are under way. Override this if they share a
    /// connection.
    fn call_apart(
        &self,
        to: BrokerId,
        voter: &Voter,
        request: Bytes,
    ) -> impl Future<Output = Result<Bytes, CallError>> + Send {
        self.call(to, voter, request)
    }

    /// The newest format version that both this controller and `voter` support.
    fn version(&self, _voter: &Voter) -> impl Future<Output = Result<u8, CallError>> + Send {
        async { Ok(FORMAT_VERSION) }
    }

    /// Returns the newest RPC format version that both this controller and `voter` support. Override this instead of
    /// [`version`](Self::version) if the transport needs the peer's node id to reach it.
    fn version_of(&self, _to: BrokerId, voter: &Voter) -> impl Future<Output = Result<u8, CallError>> + Send {
        self.version(voter)
    }
}

async fn exchange<R: DeserializeOwned>(
    transport: &impl Transport,
    to: BrokerId,
    voter: &Voter,
    request: &Request,
) -> Result<Response<R>, CallError> {
    let request = rpc::encode(transport.version_of(to, voter).await?, request);
    let response = transport.call(to, voter, request).await?;
    rpc::decode(&response).map(|(_, response)| response).ok_or_else(malformed)
}

async fn call<R: DeserializeOwned>(
    transport: &impl Transport,
    to: BrokerId,
    voter: &Voter,
    request: &Request,
) -> Result<R, CallError> {
    match exchange(transport, to, voter, request).await? {
        Response::Ok(response) => Ok(response),
        Response::UnexpectedChunk(_) => Err(malformed()),
    }
}

async fn call_apart<R: DeserializeOwned>(
    transport: &impl Transport,
    to: BrokerId,
    voter: &Voter,
    request: &Request,
) -> Result<R, CallError> {
    let request = rpc::encode(transport.version_of(to, voter).await?, request);
    match rpc::decode(&transport.call_apart(to, voter, request).await?) {
        Some((_, Response::Ok(result))) => Ok(result),
        _ => Err(malformed()),
    }
}

fn malformed() -> CallError {
    CallError::Failed(io::Error::new(io::ErrorKind::InvalidData, "malformed response"))
}

/// Requests a controller's status. `to` is [`BrokerId::NONE`] if only its address is known.
pub(super) async fn status(transport: &impl Transport, to: BrokerId, voter: &Voter) -> Option<Status> {
    if transport.version_of(to, voter).await.ok()? > 1 {
        return call(transport, to, voter, &Request::Status).await.ok();
    }
    if to == BrokerId::NONE {
        return None;
    }
    // Format version 1 has no status request, so send a vote request for term 0 instead. It changes nothing, and
    // the response has the peer's vote and log end.
    let probe = Request::Vote { vote: Vote::default(), last: None };
    let VoteResult { vote, last, .. } = call(transport, to, voter, &probe).await.ok()?;
    Some(Status { id: raft_id(to), version: 1, vote, last, ..Status::default() })
}

/// Like [`status`], but does not wait behind other calls if the format has a status request.
pub(super) async fn status_apart(transport: &impl Transport, to: BrokerId, voter: &Voter) -> Option<Status> {
    if transport.version_of(to, voter).await.ok()? > 1 {
        return call_apart(transport, to, voter, &Request::Status).await.ok();
    }
    status(transport, to, voter).await
}

/// Detects a follower that has lost acknowledged entries. openraft cannot lower a follower's match index, so the
/// conflict response is hidden from it and the leader's Raft instance is restarted instead.
#[derive(Default)]
pub(super) struct Reversions {
    pub(super) metrics: OnceLock<watch::Receiver<RaftMetrics<u64, Voter>>>,
    pub(super) detected: Notify,
}

impl Reversions {
    fn matched(&self, follower: u64, term: u64) -> Option<LogId<u64>> {
        let metrics = self.metrics.get()?.borrow();
        *metrics.replication.as_ref().filter(|_| metrics.current_term == term)?.get(&follower)?
    }
}

/// For each follower, the deadline of the first snapshot chunk that it has not answered.
#[derive(Default)]
pub(super) struct AwaitedChunks(Mutex<BTreeMap<u64, Instant>>);

impl AwaitedChunks {
    pub(super) fn is_overdue(&self, follower: u64) -> bool {
        self.0.lock().get(&follower).is_some_and(|deadline| *deadline <= Instant::now())
    }
}

/// Makes connections for openraft.
pub(super) struct Network<T> {
    pub(super) transport: Arc<T>,
    pub(super) reversions: Arc<Reversions>,
    pub(super) chunks: Arc<AwaitedChunks>,
}

impl<T: Transport> RaftNetworkFactory<Types> for Network<T> {
    type Network = Peer<T>;

    async fn new_client(&mut self, target: u64, node: &Voter) -> Peer<T> {
        let transport = Arc::clone(&self.transport);
        let reversions = Arc::clone(&self.reversions);
        let chunks = Arc::clone(&self.chunks);
        Peer { transport, reversions, chunks, target, voter: node.clone(), matched: None, transfer: None }
    }
}

/// The RPC client for one peer controller. openraft applies the timeouts.
pub(super) struct Peer<T> {
    transport: Arc<T>,
    reversions: Arc<Reversions>,
    chunks: Arc<AwaitedChunks>,
    target: u64,
    voter: Voter,
    /// The last entry acknowledged on this stream, which openraft's metrics may not show yet.
    matched: Option<LogId<u64>>,
    transfer: Option<Transfer>,
}

type RpcError<E = openraft::error::Infallible> = RPCError<u64, Voter, RaftError<u64, E>>;

fn rpc_error<E: std::error::Error>(error: CallError) -> RpcError<E> {
    match error {
        CallError::Unreachable(_) => Unreachable::new(&error).into(),
        CallError::Failed(_) => NetworkError::new(&error).into(),
    }
}

impl<T: Transport> Peer<T> {
    async fn call<R: DeserializeOwned>(&self, request: Request) -> Result<R, CallError> {
        call(&*self.transport, broker_id(self.target), &self.voter, &request).await
    }

    /// Sends an append whose entries end at `last`. A large one goes on after the `timeout` at which this is dropped.
    async fn append(
        &mut self,
        request: AppendEntriesRequest<Types>,
        last: Option<LogId<u64>>,
        timeout: Duration,
    ) -> Result<AppendResult, CallError> {
        let to = broker_id(self.target);
        let heartbeat = AppendEntriesRequest::<Types> { entries: Vec::new(), ..request };
        let size_bytes = request.entries.iter().map(|entry| match &entry.payload {
            EntryPayload::Normal(proposal) => proposal.batch.len(),
            EntryPayload::Blank | EntryPayload::Membership(_) => 0,
        });
        let size_bytes: usize = size_bytes.sum();

        self.transfer.take_if(|transfer| !transfer.stands_for(request.prev_log_id));
        let transfer = match (&mut self.transfer, request.prev_log_id) {
            (Some(transfer), _) => transfer,
            (none, Some(previous)) if size_bytes >= TRANSFER_BYTES_MIN => {
                let (transport, voter) = (Arc::clone(&self.transport), self.voter.clone());
                let request = Request::Append(request.into());
                let sent = async move { call(&*transport, to, &voter, &request).await };
                none.insert(Transfer::start((previous, last), size_bytes, sent))
            }
            _ => return call(&*self.transport, to, &self.voter, &Request::Append(request.into())).await,
        };
        let heartbeat = Request::Append(heartbeat.into());
        let heartbeat = call_apart(&*self.transport, to, &self.voter, &heartbeat);
        let (result, is_over) = transfer.wait(last, timeout / 4, heartbeat).await;
        if is_over {
            self.transfer = None;
        }
        result
    }
}

impl<T: Transport> RaftNetwork<Types> for Peer<T> {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RpcError> {
        let matched = self.matched.max(self.reversions.matched(self.target, request.vote.leader_id.term));
        let previous = request.prev_log_id;
        let last = request.entries.last().map(|entry| entry.log_id).or(previous);
        let result = self.append(request, last, option.hard_ttl()).await.map_err(rpc_error)?;
        match result {
            AppendResult::Success => self.matched = last,
            AppendResult::Partial(acknowledged) => self.matched = acknowledged.map(Into::into),
            AppendResult::Conflict if previous <= matched => {
                tracing::warn!(
                    follower = self.target,
                    "a controller has lost acknowledged entries; replicating them again"
                );
                self.reversions.detected.notify_one();
                return Err(rpc_error(CallError::Unreachable(io::Error::other("its log went back"))));
            }
            _ => {}
        }
        Ok(result.into())
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<Types>,
        option: RPCOption,
    ) -> Result<InstallSnapshotResponse<u64>, RpcError<InstallSnapshotError>> {
        let request = Request::Snapshot(request.into());
        self.chunks.0.lock().entry(self.target).or_insert_with(|| Instant::now() + option.hard_ttl());
        let response =
            exchange::<Vote>(&*self.transport, broker_id(self.target), &self.voter, &request).await;
        // A follower that is down gets the whole time for its first chunk when it returns.
        if matches!(response, Ok(_) | Err(CallError::Unreachable(_))) {
            self.chunks.0.lock().remove(&self.target);
        }
        match response.map_err(rpc_error)? {
            Response::Ok(vote) => Ok(InstallSnapshotResponse { vote: vote.into() }),
            Response::UnexpectedChunk(error) => {
                Err(RemoteError::new(self.target, RaftError::APIError(error.into())).into())
            }
        }
    }

    async fn vote(&mut self, request: VoteRequest<u64>, _: RPCOption) -> Result<VoteResponse<u64>, RpcError> {
        let request = Request::Vote { vote: request.vote.into(), last: request.last_log_id.map(Into::into) };
        let VoteResult { vote, granted, last } = self.call(request).await.map_err(rpc_error)?;
        Ok(VoteResponse { vote: vote.into(), vote_granted: granted, last_log_id: last.map(Into::into) })
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(BACKOFF))
    }
}
