//! A running openraft instance and its background tasks. A quorum member starts a new instance after each failure.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::{LogId, Raft, RaftMetrics, ServerState, SnapshotPolicy};
use parking_lot::Mutex;
use tokio::sync::SetOnce;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::config::RPC_TIMEOUT_HEARTBEATS;
use super::disk::unblock;
use super::divergence::{Divergence, History};
use super::format::records::{self, StoredVote};
use super::format::rpc::Request;
use super::ids::raft_id;
use super::network::{AwaitedChunks, Network, Reversions};
use super::{LogStore, QuorumConfig, StartError, StateMachine, Transport, Types, Voter};

const SNAPSHOT_CHUNK_BYTES: u64 = 1 << 20;
const SNAPSHOT_CHUNK_TIMEOUT_MS: u64 = 10_000;
const PROBES_PER_STALL_TIMEOUT: u32 = 4;

/// Two files each for the log and the snapshot.
const FILES: u64 = 4;

/// The longest time for which an append waits for a snapshot to empty the log.
const LOG_ROOM_TIMEOUT: Duration = Duration::from_secs(5);
const LOG_ROOM_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// The size of the log and snapshot files, and how much of it is in use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FileUsage {
    /// The capacity of the smallest of the four files.
    pub(crate) file_bytes: u64,
    pub(crate) snapshot_bytes: u64,
    pub(crate) log_bytes: u64,
}

pub(super) struct Instance {
    pub(super) raft: Raft<Types>,
    pub(super) store: LogStore,
    machine: StateMachine,
    /// The end of the log when the instance started.
    pub(super) initial_last: Option<LogId<u64>>,
    /// If this voter has lost its log, an upper bound on that log's last entry. See [`StoredVote::floor`].
    pub(super) floor: Option<records::LogId>,
    /// The last time that a leader's request was accepted, or a vote granted.
    contact: Mutex<Option<Instant>>,
    /// The voters that this member does not accept as its leader, because it cannot connect to them.
    refused: Mutex<BTreeSet<u64>>,
    pub(super) reversions: Arc<Reversions>,
    pub(super) chunks: Arc<AwaitedChunks>,
    history: History,
    /// Set when a leader's log or vote contradicts the files that this member started with, which happens if the
    /// voters were restored from backups of different times. The member must then discard its files and copy the
    /// leader's log.
    pub(super) divergence: SetOnce<Divergence>,
    /// The vote that identifies a leader whose requests are ignored. That leader's log contradicts entries which this
    /// process has applied, so it must have been restored from a backup.
    ignored_leader: Mutex<Option<records::Vote>>,
    /// Cancelled to abort the requests that wait for this instance, because a stalled disk could block them
    /// forever.
    pub(super) closed: CancellationToken,
}

impl Instance {
    pub(super) async fn start(
        config: &QuorumConfig,
        (store, machine): (LogStore, StateMachine),
        vote: Option<StoredVote>,
        history: History,
        transport: Arc<impl Transport>,
    ) -> Result<Self, StartError> {
        let store = store.purging_after(machine.durable()).ok_or(StartError::Gap)?;
        let initial_last = store.last();
        let reversions = Arc::<Reversions>::default();
        let chunks = Arc::<AwaitedChunks>::default();
        let network = Network { transport, reversions: Arc::clone(&reversions), chunks: Arc::clone(&chunks) };
        let settings = Arc::new(settings(config.heartbeat).validate()?);
        let raft = Raft::new(raft_id(config.id), settings, network, store.clone(), machine.clone()).await;
        let raft = raft.map_err(Box::new)?;
        reversions.metrics.get_or_init(|| raft.metrics());
        // If the stored vote names an elected leader, act as if that leader had just been heard from. openraft does
        // the same at start-up, and rejects vote requests until the leader's lease has expired.
        let contact = Mutex::new(vote.is_some_and(|stored| stored.vote.elected).then(Instant::now));
        let floor = vote.and_then(|stored| stored.floor);
        Ok(Self {
            raft,
            store,
            machine,
            initial_last,
            floor,
            contact,
            refused: Mutex::default(),
            reversions,
            chunks,
            history,
            divergence: SetOnce::new(),
            ignored_leader: Mutex::default(),
            closed: CancellationToken::new(),
        })
    }

    pub(super) fn last(&self) -> Option<records::LogId> {
        self.store.last().map(Into::into)
    }

    pub(super) fn is_catching_up(&self) -> bool {
        self.last() < self.floor
    }

    pub(super) fn record_contact(&self) {
        *self.contact.lock() = Some(Instant::now());
    }

    pub(super) fn had_contact_within(&self, period: Duration) -> bool {
        self.contact.lock().is_some_and(|at| at.elapsed() <= period)
    }

    pub(super) fn refused(&self) -> BTreeSet<u64> {
        self.refused.lock().clone()
    }

    pub(super) fn refuse(&self, voters: BTreeSet<u64>) {
        *self.refused.lock() = voters;
    }

    /// Whether to ignore a request because this member cannot connect to its sender. A request from an earlier
    /// term is still answered, so that the stale leader steps down.
    pub(super) fn refuses(&self, vote: records::Vote) -> bool {
        vote.voted_for.is_some_and(|sender| self.refused.lock().contains(&sender))
            && vote.term >= self.raft.metrics().borrow().current_term
    }

    /// The history that the instance started with, extended by the entries that it has applied.
    pub(super) fn history(&self) -> History {
        self.history.extended_to(self.raft.metrics().borrow().last_applied.map(Into::into))
    }

    /// Checks whether a leader's request contradicts this member's vote or applied entries, as can happen after a
    /// restore from backups. Returns whether the request must be ignored.
    ///
    /// If the member has applied nothing new since it started, its own files are taken to be wrong, and `divergence`
    /// is set so that it discards them and copies the leader's log. Otherwise a live majority has committed the
    /// member's entries, so the member keeps them and ignores this leader.
    pub(super) fn detect_divergence(&self, request: &Request) -> bool {
        let Some(sender) = request.vote() else { return false };
        // Read the history before the term, so that a leader is never checked against entries of a later term.
        let history = self.history();
        if sender.term < self.raft.metrics().borrow().current_term {
            return false;
        }
        let mut ignored_leader = self.ignored_leader.lock();
        if self.divergence.initialized() || *ignored_leader == Some(sender) {
            return true;
        }

        let Err(divergence) = history.check(sender, request.leader_log_ids()) else {
            return false;
        };
        if history.is_confirmed {
            tracing::error!(
                "{divergence}; ignoring that leader, which must come from a backup. To follow it, restart this controller"
            );
            *ignored_leader = Some(sender);
        } else {
            let was_unset = self.divergence.set(divergence).is_ok();
            debug_assert!(was_unset, "the lock serializes the checks");
        }
        true
    }

    /// Takes a snapshot whenever the log is long. Runs until openraft stops.
    pub(super) async fn take_snapshots(&self, is_disk_slow: bool) {
        let mut metrics = self.raft.metrics();
        let mut requested = None;
        loop {
            // Request at most one snapshot for each last applied entry. The request itself updates openraft's
            // metrics, which would otherwise wake this loop and make it request the same snapshot again.
            let due = metrics.wait_for(|seen| {
                ![seen.snapshot, requested].contains(&seen.last_applied) && self.store.is_long()
            });
            let Ok(applied) = due.await.map(|seen| seen.last_applied) else { return };
            requested = applied;
            self.take_snapshot(is_disk_slow).await;
        }
    }

    /// Triggers a snapshot, if space for it can be reserved.
    async fn take_snapshot(&self, is_disk_slow: bool) {
        let machine = self.machine.clone();
        let logged_bytes = self.store.used_bytes();
        match unblock(is_disk_slow, move || machine.reserve(logged_bytes)).await {
            Ok(Ok(snapshot_bytes)) => {
                // Reserve log space in proportion to the metadata, because fencing a broker writes a record for
                // each of its partitions at once.
                drop(self.store.reserve(2 * snapshot_bytes).await);
                // Ignore the error: it means that openraft has stopped, which the caller's loop detects.
                drop(self.raft.trigger().snapshot().await);
            }
            Ok(Err(error)) => tracing::debug!(%error, "no room for a longer snapshot: the log goes on"),
            Err(error) => tracing::error!(%error, "cannot make room for a snapshot"),
        }
    }

    pub(super) async fn reserve(&self, file_bytes: u64, is_disk_slow: bool) {
        let machine = self.machine.clone();
        if let Ok(Err(error)) = unblock(is_disk_slow, move || machine.extend_files(file_bytes)).await {
            error.log_failed_extension();
        }
        // Ignore the error: it only means that the log writer has shut down.
        let _ = self.store.reserve(file_bytes).await.await;
    }

    /// The size to which the disk lets each log and snapshot file grow ahead of need.
    pub(super) async fn file_bytes_max(&self, is_disk_slow: bool) -> u64 {
        let machine = self.machine.clone();
        let spare_bytes = unblock(is_disk_slow, move || machine.spare_bytes()).await.unwrap_or(0);
        self.file_usage().file_bytes + spare_bytes / FILES
    }

    /// Whether entries of this size can be appended without extending the log's files.
    pub(super) fn has_log_room(&self, bytes: u64) -> bool {
        // The last sixteenth is for entries that are not written yet.
        self.store.used_bytes() + bytes <= self.store.capacity_bytes() / 16 * 15
    }

    /// Extends the log for entries of this size. If the disk is full, waits for the snapshot that empties the log,
    /// because an append that fails takes the member out of the quorum.
    pub(super) async fn make_log_room(&self, bytes: u64) {
        if self.has_log_room(bytes) {
            return;
        }
        // Ignore the error: it only means that the log writer has shut down.
        let _ = self.store.reserve((self.store.used_bytes() + bytes) / 4 * 5).await.await;
        let deadline = Instant::now() + LOG_ROOM_TIMEOUT;
        while !self.has_log_room(bytes) && self.store.is_long() && Instant::now() < deadline {
            sleep(LOG_ROOM_CHECK_INTERVAL).await;
        }
    }

    pub(super) fn file_usage(&self) -> FileUsage {
        FileUsage {
            file_bytes: self.machine.capacity_bytes().min(self.store.capacity_bytes()),
            snapshot_bytes: self.machine.stored_bytes(),
            log_bytes: self.store.used_bytes(),
        }
    }

    /// Writes to the disk periodically, so that a disk stall is detected even on an idle cluster. Never returns.
    pub(super) async fn probe_disk(&self, stall_timeout: Option<Duration>) {
        let Some(stall_timeout) = stall_timeout else { return std::future::pending().await };
        loop {
            sleep(stall_timeout / PROBES_PER_STALL_TIMEOUT).await;
            self.store.probe().await;
        }
    }
}

/// Whether this member is the leader and a majority has acknowledged it within the last `period`.
pub(super) fn leads_majority(seen: &RaftMetrics<u64, Voter>, period: Duration) -> bool {
    seen.state == ServerState::Leader
        && seen.millis_since_quorum_ack.is_some_and(|ms| Duration::from_millis(ms) <= period)
}

/// Builds openraft's config with its timers disabled, because `elections` replaces them. The intervals still set
/// the RPC timeouts and the leader lease, and openraft requires them to be in ascending order.
fn settings(heartbeat: Duration) -> openraft::Config {
    let timeout_ms = u64::try_from((heartbeat * RPC_TIMEOUT_HEARTBEATS).as_millis()).unwrap_or(u64::MAX);
    openraft::Config {
        cluster_name: "controllers".to_owned(),
        enable_heartbeat: false,
        enable_elect: false,
        heartbeat_interval: timeout_ms.saturating_sub(2),
        election_timeout_min: timeout_ms.saturating_sub(1),
        election_timeout_max: timeout_ms,
        install_snapshot_timeout: SNAPSHOT_CHUNK_TIMEOUT_MS.max(timeout_ms),
        snapshot_max_chunk_size: SNAPSHOT_CHUNK_BYTES,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: 0,
        ..Default::default()
    }
}
