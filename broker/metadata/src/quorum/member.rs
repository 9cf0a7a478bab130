//! One controller's part in the quorum: it starts, leaves when its storage fails, and comes back.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use openraft::error::{ClientWriteError, Fatal, RaftError};
use openraft::{LogId, Raft, ServerState, SnapshotPolicy};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use wire::ids::{BrokerId, LeaderEpoch, Offset};

use super::disk::{Disk, unblock};
use super::log_store::LogStore;
use super::metadata_log::MetadataLog;
use super::network::{Network, Transport, answer};
use super::slots::SlotError;
use super::state_machine::StateMachine;
use super::{Proposal, Types, Verdict, Voter, elections};

/// Between two attempts to come back, at first and at most. A member that fails again soon after it came back waits
/// twice as long as before: each return can cost the others an election.
const RETURN_MIN: Duration = Duration::from_millis(200);
const RETURN_MAX: Duration = Duration::from_secs(30);
/// A leader that hears from no majority for so many heartbeats stands down. The others have long elected another by then,
/// if they can; brokers that only reach this one must look for it.
const UNHEARD_HEARTBEATS_MAX: u32 = 20;
/// A member that has run this long is well again.
const WELL_AFTER: Duration = Duration::from_secs(60);

/// How a member takes part.
#[derive(Clone)]
pub struct QuorumConfig {
    /// Its `node.id`.
    pub id: BrokerId,
    /// Where its log, vote and snapshots are.
    pub disk: Arc<dyn Disk>,
    /// What the log and a snapshot may take; four files of this size are written when the member is new.
    pub file_bytes: u64,
    /// Between two signs of life of the leader. A new one is elected after ten of them are missed.
    pub heartbeat: Duration,
    /// What the pauses between its candidacies are drawn from; each member needs its own.
    pub seed: u64,
}

/// Why a member cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Its files cannot be used.
    #[error(transparent)]
    Storage(#[from] SlotError),
    /// Metadata is missing between its snapshot and its log.
    #[error(
        "the quorum's log begins after its snapshot ends: remove this controller from the quorum, format it anew, and add it again"
    )]
    Gap,
    /// Its settings make no sense together.
    #[error("the quorum's timeouts do not fit: {0}")]
    Config(#[from] openraft::ConfigError),
    /// openraft refuses what it found.
    #[error("the quorum's log cannot be used: {0}")]
    Raft(#[from] Box<Fatal<u64>>),
}

/// Why a proposal brought no new part of the log. Decide again, or ask the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Another controller leads, or none. Whether the proposal is committed later is unknown.
    #[error("this controller does not lead")]
    NotLeading,
    /// The log had gone on since the records were decided on.
    #[error("the metadata has changed meanwhile")]
    Void,
}

/// Who leads the quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The leader, if one is known.
    pub leader: Option<(BrokerId, Voter)>,
    /// The epoch in which it leads.
    pub epoch: LeaderEpoch,
    /// This member leads, has applied all that was committed before, and hears from a majority.
    pub active: bool,
}

/// One member of the quorum.
pub struct Member {
    config: QuorumConfig,
    log: MetadataLog,
    leadership: watch::Sender<Leadership>,
    /// None while the member's storage fails.
    raft: Mutex<Option<Raft<Types>>>,
    /// Held while the voters are changed, which takes several entries of the log.
    pub(super) changing: tokio::sync::Mutex<()>,
    /// Has it stay away until another controller leads.
    pub(super) resign: Notify,
    stop: CancellationToken,
    task: TaskTracker,
}

impl Member {
    /// Starts the member. `voters` found the quorum, if this member is one of them and its storage is empty; a member
    /// without them waits for the leader of an existing quorum to add it.
    ///
    /// # Errors
    /// When its storage cannot be used. Once started it comes back by itself from such failures.
    pub async fn start(
        config: QuorumConfig,
        voters: BTreeMap<BrokerId, Voter>,
        transport: impl Transport,
    ) -> Result<Arc<Self>, StartError> {
        let transport = Arc::new(transport);
        let log = MetadataLog::default();
        let parts = open(&config, &log, &transport).await?;
        let voters: BTreeMap<u64, Voter> =
            voters.into_iter().map(|(id, voter)| (raft_id(id), voter)).collect();
        if parts.found.is_none() && voters.contains_key(&raft_id(config.id)) {
            // Refused where it has voted already: then the leader's log says who the voters are.
            let _ = parts.raft.initialize(voters).await;
        }
        let member = Arc::new(Self {
            config,
            log,
            leadership: watch::Sender::default(),
            raft: Mutex::new(Some(parts.raft.clone())),
            changing: tokio::sync::Mutex::default(),
            resign: Notify::new(),
            stop: CancellationToken::new(),
            task: TaskTracker::new(),
        });
        member.task.spawn(Arc::clone(&member).run(parts, transport));
        Ok(member)
    }

    /// The committed log.
    #[must_use]
    pub fn log(&self) -> &MetadataLog {
        &self.log
    }

    /// Who leads, and each later leader.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    /// Has a batch committed, and says where the log goes on.
    ///
    /// # Errors
    /// When this member does not lead, or the log is not where the batch belongs.
    pub async fn propose(&self, proposal: Proposal) -> Result<Offset, ProposeError> {
        let raft = self.raft().ok_or(ProposeError::NotLeading)?;
        let written =
            self.while_leading(raft.client_write(proposal)).await.ok_or(ProposeError::NotLeading)?;
        match written {
            Ok(written) => match written.data {
                Verdict::Committed(end) => Ok(Offset(end)),
                Verdict::Void => Err(ProposeError::Void),
            },
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_)) | RaftError::Fatal(_)) => {
                Err(ProposeError::NotLeading)
            }
            Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(_))) => Err(ProposeError::Void),
        }
    }

    /// What `work` comes to; `None` where this member does not lead until then. One that is cut off could wait for ever.
    pub(super) async fn while_leading<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut leadership = self.leadership();
        let epoch = leadership.borrow().epoch;
        tokio::select! {
            done = work => Some(done),
            _ = leadership.wait_for(|now| !now.active || now.epoch != epoch) => None,
        }
    }

    /// Answers another member's call; `None` while this one cannot.
    pub async fn answer(&self, request: &[u8]) -> Option<Bytes> {
        let raft = self.raft()?;
        answer(&raft, request).await
    }

    /// Leaves the quorum's work until the next start.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.task.close();
        self.task.wait().await;
    }

    pub(super) const fn id(&self) -> BrokerId {
        self.config.id
    }

    pub(super) fn raft(&self) -> Option<Raft<Types>> {
        self.raft.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set_raft(&self, raft: Option<Raft<Types>>) {
        *self.raft.lock().unwrap_or_else(PoisonError::into_inner) = raft;
    }

    async fn run<T: Transport>(self: Arc<Self>, mut parts: Parts, transport: Arc<T>) {
        let (mut pause, mut random) = (RETURN_MIN, StdRng::seed_from_u64(self.config.seed));
        loop {
            let (since, mut has_resigned) = (Instant::now(), false);
            tokio::select! {
                // It says why openraft has stopped.
                biased;
                () = self.follow(&parts) => {}
                () = elections::stagger(&parts.raft, self.config.heartbeat, &mut random) => {}
                () = self.finish_changes(&parts.raft) => {}
                () = self.resign.notified() => has_resigned = true,
                () = self.stop.cancelled() => {}
            }
            self.set_raft(None);
            self.leadership.send_replace(Leadership::default());
            // It ends in an error only if openraft panicked; there is nothing left to stop then.
            let _ = parts.raft.shutdown().await;
            drop(parts);
            if self.stop.is_cancelled() {
                return;
            }
            pause = if has_resigned {
                self.config.heartbeat * UNHEARD_HEARTBEATS_MAX
            } else if since.elapsed() > WELL_AFTER {
                RETURN_MIN
            } else {
                (pause * 2).min(RETURN_MAX)
            };
            parts = tokio::select! {
                opened = self.reopen(&mut pause, &transport) => opened,
                () = self.stop.cancelled() => return,
            };
            self.set_raft(Some(parts.raft.clone()));
        }
    }

    /// Publishes who leads, and keeps the log short, until openraft stops.
    async fn follow(&self, parts: &Parts) {
        let mut metrics = parts.raft.metrics();
        let unheard_max = self.config.heartbeat * UNHEARD_HEARTBEATS_MAX;
        let unheard_max_ms = u64::try_from(unheard_max.as_millis()).unwrap_or(u64::MAX);
        let mut asked = None;
        loop {
            let seen = metrics.borrow_and_update().clone();
            if let Err(error) = &seen.running_state {
                tracing::error!(%error, "this controller leaves the quorum until its storage is well");
                return;
            }
            let leader = seen.current_leader.and_then(|leader| {
                let voter = seen.membership_config.membership().get_node(&leader)?;
                Some((broker_id(leader), voter.clone()))
            });
            // openraft lets a leader that starts again go on in its term, from a snapshot that is of that term too.
            let has_all =
                seen.last_applied.is_some_and(|applied| applied.leader_id.term == seen.current_term)
                    && seen.last_applied >= parts.found;
            let is_heard = seen.millis_since_quorum_ack.is_none_or(|ms| ms <= unheard_max_ms);
            let leadership = Leadership {
                leader,
                epoch: LeaderEpoch(i32::try_from(seen.current_term).unwrap_or(i32::MAX)),
                active: seen.state == ServerState::Leader && has_all && is_heard,
            };
            self.leadership.send_if_modified(|last| {
                let changed = *last != leadership;
                *last = leadership;
                changed
            });
            // Asking changes the metrics: once for each state of the log is enough.
            let is_due = seen.last_applied != seen.snapshot && seen.last_applied != asked;
            if is_due && parts.store.is_long() {
                asked = seen.last_applied;
                self.shorten(parts).await;
            }
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }

    /// Has a snapshot take the log's place, as long as there is room for one.
    async fn shorten(&self, parts: &Parts) {
        let (machine, logged_bytes) = (parts.machine.clone(), parts.store.used_bytes());
        let reserved = unblock(self.config.disk.is_slow(), move || machine.reserve(logged_bytes)).await;
        match reserved {
            Ok(Ok(snapshot_bytes)) => {
                // When a broker falls silent, every partition on it changes at once.
                parts.store.reserve(2 * snapshot_bytes).await;
                // Fails only when openraft has stopped, which the next turn sees.
                drop(parts.raft.trigger().snapshot().await);
            }
            Ok(Err(error)) => tracing::debug!(%error, "no room for a longer snapshot: the log goes on"),
            Err(error) => tracing::error!(%error, "cannot make room for a snapshot"),
        }
    }

    /// Tries until the storage can be read and written again. Opening it writes all of it anew, and syncs it.
    async fn reopen<T: Transport>(&self, pause: &mut Duration, transport: &Arc<T>) -> Parts {
        loop {
            tokio::time::sleep(*pause).await;
            match open(&self.config, &self.log, transport).await {
                Ok(opened) => {
                    tracing::info!("this controller is back in the quorum");
                    return opened;
                }
                Err(error) => tracing::warn!(%error, "this controller stays out of the quorum"),
            }
            *pause = (*pause * 2).min(RETURN_MAX);
        }
    }
}

/// One life of the member in openraft.
struct Parts {
    raft: Raft<Types>,
    store: LogStore,
    machine: StateMachine,
    /// Where the log ended when this life began.
    found: Option<LogId<u64>>,
}

async fn open<T: Transport>(
    config: &QuorumConfig,
    log: &MetadataLog,
    transport: &Arc<T>,
) -> Result<Parts, StartError> {
    let (files, log) = (config.clone(), log.clone());
    let opened = unblock(config.disk.is_slow(), move || {
        let store = LogStore::open(&*files.disk, files.file_bytes)?;
        Ok::<_, SlotError>((store, StateMachine::open(&*files.disk, files.file_bytes, log)?))
    });
    let (store, machine) = opened.await.map_err(|_| Box::new(Fatal::Panicked))??;
    let store = store.behind(machine.kept()).ok_or(StartError::Gap)?;
    let found = store.last();
    let heartbeat_ms = u64::try_from(config.heartbeat.as_millis()).unwrap_or(u64::MAX);
    let election_ms = heartbeat_ms.saturating_mul(elections::TIMEOUT_HEARTBEATS.into());
    let settings = openraft::Config {
        cluster_name: "controllers".to_owned(),
        heartbeat_interval: heartbeat_ms,
        election_timeout_min: election_ms,
        election_timeout_max: election_ms.saturating_add(1),
        install_snapshot_timeout: 10_000,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: 0,
        ..Default::default()
    };
    let settings = Arc::new(settings.validate()?);
    let network = Network(Arc::clone(transport));
    let raft = Raft::new(raft_id(config.id), settings, network, store.clone(), machine.clone()).await;
    Ok(Parts { raft: raft.map_err(Box::new)?, store, machine, found })
}

pub(super) fn raft_id(id: BrokerId) -> u64 {
    id.0.unsigned_abs().into()
}

pub(super) fn broker_id(id: u64) -> BrokerId {
    BrokerId(i32::try_from(id).unwrap_or(i32::MAX))
}
