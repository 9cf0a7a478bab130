//! The task that keeps a member in the quorum: it runs one instance after another, through failures and
//! stalls.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::SeedableRng as _;
use rand::rngs::StdRng;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use wire::ids::BrokerId;

use super::elections::{RPC_TIMEOUT_HEARTBEATS, send_heartbeats};
use super::format::rpc::Status;
use super::instance::Instance;
use super::join::Opened;
use super::member::raft_id;
use super::{Disk as _, Leadership, Member, StartOptions, StorageState, Transport, Voter, network};

/// The backoff after a failure, at first and at most. It doubles while failures repeat, because each return
/// can cost the others an election.
const BACKOFF_MIN: Duration = Duration::from_millis(200);
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// An instance that has run this long resets the backoff.
const STABLE_AFTER: Duration = Duration::from_secs(60);
/// A leader that has resigned does not campaign for this many heartbeats.
const RESIGNED_HEARTBEATS: u32 = 40;

/// The reason why an instance ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Exit {
    Failed,
    Stalled,
    Resigned,
    FollowerReverted,
    Stopped,
}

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

    /// Runs until the member is stopped. A stop does not wait for a stalled disk.
    pub(super) async fn run(self, opened: Opened) {
        let Member { disk, stop, .. } = &*self.member;
        tokio::select! {
            biased;
            () = self.supervise(opened) => {}
            never = disk.monitor(self.options.stall_timeout) => match never {},
            () = async { stop.cancelled().await; disk.until_stalled().await } => {}
        }
    }

    async fn supervise(&self, opened: Opened) {
        let Member { config, stop, .. } = &*self.member;
        let mut random = StdRng::seed_from_u64(config.seed);
        let mut opened = Some(opened);
        let mut backoff = BACKOFF_MIN;
        let mut has_resigned = false;
        while let Some(instance) =
            stop.run_until_cancelled(self.enter(opened.take(), &mut backoff, has_resigned)).await
        {
            let since = Instant::now();
            let exit = self.serve(&instance, &mut random, has_resigned).await;
            has_resigned = exit == Exit::Resigned;
            if matches!(exit, Exit::Failed | Exit::Stalled) {
                self.member.storage.send_replace(StorageState::Failed);
            }
            self.close().await;
            backoff = match exit {
                Exit::Resigned | Exit::FollowerReverted | Exit::Stopped => Duration::ZERO,
                Exit::Failed | Exit::Stalled if since.elapsed() > STABLE_AFTER => BACKOFF_MIN,
                Exit::Failed | Exit::Stalled => doubled(backoff),
            };
        }
        self.close().await;
    }

    /// Retries until an instance runs.
    async fn enter(
        &self,
        mut first: Option<Opened>,
        backoff: &mut Duration,
        has_resigned: bool,
    ) -> Arc<Instance> {
        loop {
            let attempt = async {
                if let Some(opened) = first.take() {
                    return self.join(opened).await;
                }
                sleep(*backoff).await;
                let joined = self.join(self.open(!has_resigned).await?).await;
                joined.inspect(|_| tracing::info!("this controller is back in the quorum"))
            };
            match attempt.await {
                Ok(instance) => return instance,
                Err(error) => tracing::warn!(%error, "this controller stays out of the quorum"),
            }
            self.member.storage.send_replace(StorageState::Failed);
            *backoff = doubled(*backoff);
        }
    }

    async fn serve(&self, instance: &Instance, random: &mut StdRng, has_resigned: bool) -> Exit {
        let member = &*self.member;
        let campaign = async {
            if has_resigned {
                sleep(member.config.heartbeat * RESIGNED_HEARTBEATS).await;
            }
            self.campaign(instance, random).await;
        };
        tokio::select! {
            // `publish` comes first because it logs why openraft has stopped.
            biased;
            () = instance.publish(member) => Exit::Failed,
            () = instance.take_snapshots(member.disk.is_slow()) => Exit::Failed,
            () = instance.probe_disk(self.options.stall_timeout) => Exit::Failed,
            () = send_heartbeats(instance, member.config.heartbeat) => Exit::Failed,
            () = campaign => Exit::Failed,
            () = self.probe_leader(instance) => Exit::Failed,
            () = member.finish_changes(&instance.raft) => Exit::Failed,
            () = member.disk.until_stalled() => Exit::Stalled,
            () = instance.reversions.detected.notified() => Exit::FollowerReverted,
            () = member.resign.notified() => Exit::Resigned,
            () = member.stop.cancelled() => Exit::Stopped,
        }
    }

    /// Stops the instance, and waits until none of its writes is under way.
    async fn close(&self) {
        if let Some(instance) = self.member.instance() {
            self.member.set_instance(None);
            self.member.leadership.send_replace(Leadership::default());
            instance.closed.cancel();
            // It ends in an error only if openraft panicked; there is nothing left to stop then.
            let _ = instance.raft.shutdown().await;
        }
        self.member.disk.fence().await;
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
}

fn doubled(backoff: Duration) -> Duration {
    (backoff * 2).clamp(BACKOFF_MIN, BACKOFF_MAX)
}
