//! Defines `Supervisor`, the task that runs a quorum member, with its helpers for polling other controllers and
//! opening the Raft files.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::error::Fatal;
use tokio::task::JoinSet;
use tokio::time::timeout;
use wire::ids::BrokerId;

use super::config::RPC_TIMEOUT_HEARTBEATS;
use super::disk::unblock;
use super::divergence::History;
use super::format::rpc::Status;
use super::ids::{broker_id, raft_id};
use super::inspect::Inspection;
use super::instance::Instance;
use super::join_plan::Poll;
use super::{
    Disk, LogStore, Member, SlotError, StartError, StartOptions, StateMachine, Transport, Voter, network,
};

/// The interval of log messages while the member waits for other voters.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Supervisor<T> {
    pub(super) member: Arc<Member>,
    pub(super) transport: Arc<T>,
    pub(super) initial_voters: BTreeMap<u64, Voter>,
    pub(super) options: StartOptions,
}

impl<T: Transport> Supervisor<T> {
    pub(super) fn id(&self) -> u64 {
        raft_id(self.member.id())
    }

    pub(super) fn rpc_timeout(&self) -> Duration {
        self.member.config.heartbeat * RPC_TIMEOUT_HEARTBEATS
    }

    /// Requests the status of other controllers in parallel. One that does not respond within `limit` yields
    /// `None`.
    pub(super) fn request_status<'a>(
        &self,
        targets: impl Iterator<Item = (BrokerId, &'a Voter)>,
        limit: Duration,
    ) -> JoinSet<Option<Status>> {
        let request = |(id, voter): (BrokerId, &Voter)| {
            let member = Arc::clone(&self.member);
            let transport = Arc::clone(&self.transport);
            let voter = voter.clone();
            async move {
                let status = timeout(limit, network::status(&*transport, id, &voter)).await.ok()??;
                member.first_producer_id.fetch_max(status.first_producer_id, Ordering::Relaxed);
                (status.id != raft_id(member.id())).then_some(status)
            }
        };
        targets.filter(|(id, _)| *id != self.member.id()).map(request).collect()
    }

    /// Requests every known controller's status, and adds the quorum members listed in the responses to `members`.
    pub(super) async fn poll(&self, members: &mut BTreeMap<u64, Voter>) -> Poll {
        let known = members.iter().map(|(id, voter)| (broker_id(*id), voter));
        let servers = self.options.bootstrap_servers.iter().map(|server| (BrokerId::NONE, server));
        // Double the RPC timeout, because the first request also has to open the connection.
        let responses = self.request_status(known.chain(servers), 2 * self.rpc_timeout()).join_all().await;
        let poll = Poll { own_id: self.id(), responses: responses.into_iter().flatten().collect() };
        members.extend(poll.membership().map(|membership| membership.nodes.clone()).unwrap_or_default());
        poll
    }

    pub(super) async fn start_instance(&self, found: Inspection) -> Result<Arc<Instance>, StartError> {
        let vote = found.vote;
        let is_confirmed = self.member.is_history_confirmed.load(Ordering::Relaxed);
        let history = History::of(&found, *self.member.applied_index.borrow(), is_confirmed);
        let storage = self.load(found).await?;
        let instance =
            Instance::start(&self.member.config, storage, vote, history, Arc::clone(&self.transport));
        let instance = Arc::new(instance.await?);
        self.member.storage.send_replace(instance.storage_state());
        self.member.set_instance(Some(Arc::clone(&instance)));
        Ok(instance)
    }

    pub(super) async fn inspect(&self) -> Result<Inspection, StartError> {
        let applied = *self.member.applied_index.borrow();
        self.on_disk(move |disk, _| Inspection::read(disk, applied)).await
    }

    pub(super) async fn load(&self, found: Inspection) -> Result<(LogStore, StateMachine), StartError> {
        let found = found.intact()?;
        let log = self.member.log().clone();
        self.on_disk(move |disk, file_bytes| {
            Ok((
                LogStore::load(disk, file_bytes, &found)?,
                StateMachine::restore(disk, file_bytes, log, &found)?,
            ))
        })
        .await
    }

    pub(super) async fn on_disk<R: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Disk, u64) -> Result<R, SlotError> + Send + 'static,
    ) -> Result<R, StartError> {
        let disk = self.member.disk.clone();
        let file_bytes = self.member.config.file_bytes;
        let done = unblock(disk.is_slow(), move || work(&disk, file_bytes)).await;
        Ok(done.map_err(|_| Box::new(Fatal::Panicked))??)
    }
}
