//! A controller's handle to the quorum: its state, and the proposals that it makes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use openraft::Raft;
use openraft::error::{ClientWriteError, RaftError};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use wire::ids::{BrokerId, LeaderEpoch, Offset, ProducerId};

use super::config::{QuorumConfig, RPC_TIMEOUT_HEARTBEATS, StartOptions};
use super::disk::Disk as _;
use super::format::records::LogId;
use super::instance::{FileUsage, Instance};
use super::metadata_log::MetadataLog;
use super::stall::MonitoredDisk;
use super::{ApplyResult, Proposal, Types, Voter};

/// The state of a member's storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StorageState {
    /// The storage is healthy and in use.
    Online,
    /// The storage is empty, and the member is waiting for a majority of the initial voters.
    Bootstrapping,
    /// State was lost, and the member has not caught up with the other voters yet.
    Repairing,
    /// A disk operation has exceeded the stall timeout.
    Stalled,
    /// A disk operation has failed; the member retries.
    Failed,
}

/// Why a proposal failed. Retry with the current metadata, or on the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This controller is not the leader. The proposal may or may not be committed later.
    #[error("this controller is not the quorum leader")]
    NotLeading,
    /// The log has advanced since the records were generated.
    #[error("the metadata has changed meanwhile")]
    Void,
}

/// The quorum's leadership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The leader, if one is known.
    pub leader: Option<(BrokerId, Voter)>,
    /// The quorum's leader epoch.
    pub epoch: LeaderEpoch,
    /// Whether this member is the active controller: it is the leader, has applied all earlier commits, and is in
    /// contact with a majority.
    pub active: bool,
}

/// One member of the quorum.
pub struct Member {
    pub(super) config: QuorumConfig,
    pub(super) disk: MonitoredDisk,
    log: MetadataLog,
    pub(super) leadership: watch::Sender<Leadership>,
    pub(super) storage: watch::Sender<StorageState>,
    pub(super) applied_index: watch::Sender<Option<u64>>,
    /// The lowest producer id that may be issued after `--force-new-quorum`; see [`StartOptions::first_producer_id`].
    /// Voters exchange it in status responses, because the first leader needs it and may not be the controller on
    /// which the operator used that option.
    pub(super) first_producer_id: AtomicI64,
    /// The last entry of the imported snapshot. Set only until a majority confirms that it imported the same
    /// snapshot.
    pub(super) import: Mutex<Option<LogId>>,
    /// Whether the member's files may have been restored from a backup, so that the terms after its stored term may
    /// already have been used. If so, its next election jumps ahead by many terms. True from process start until the
    /// member follows a leader, becomes the leader or makes that jump.
    pub(super) may_be_restored: AtomicBool,
    /// Carries `History::is_confirmed` from one Raft instance to the next.
    pub(super) is_history_confirmed: AtomicBool,
    /// The running Raft instance; `None` while the member is out of the quorum.
    instance: Mutex<Option<Arc<Instance>>>,
    /// The other voter whose files can grow the least, and their size then.
    voters_file_bytes_max: Mutex<Option<(BrokerId, u64)>>,
    /// Serializes changes to the voter set, because each change spans several log entries.
    pub(super) changing: tokio::sync::Mutex<()>,
    /// Signals the member to resign as leader and not to run in the next election.
    pub(super) resign: Notify,
    pub(super) stop: CancellationToken,
    pub(super) task: TaskTracker,
}

impl Member {
    pub(super) fn new(config: QuorumConfig, options: &StartOptions) -> Self {
        Self {
            disk: MonitoredDisk::new(Arc::clone(&config.disk)),
            config,
            log: MetadataLog::default(),
            leadership: watch::Sender::default(),
            storage: watch::Sender::new(StorageState::Bootstrapping),
            applied_index: watch::Sender::new(options.applied_index),
            first_producer_id: AtomicI64::new(options.first_producer_id.map_or(0, |id| id.0)),
            import: Mutex::default(),
            may_be_restored: AtomicBool::new(true),
            is_history_confirmed: AtomicBool::new(false),
            instance: Mutex::default(),
            voters_file_bytes_max: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
            resign: Notify::new(),
            stop: CancellationToken::new(),
            task: TaskTracker::new(),
        }
    }

    /// The state of this member's storage.
    #[must_use]
    pub fn storage_state(&self) -> StorageState {
        if self.disk.is_stalled() { StorageState::Stalled } else { *self.storage.borrow() }
    }

    /// Watches the highest applied Raft index. The caller should persist it and pass it as
    /// [`StartOptions::applied_index`] on the next start.
    #[must_use]
    pub fn applied_index(&self) -> watch::Receiver<Option<u64>> {
        self.applied_index.subscribe()
    }

    pub(crate) fn first_producer_id(&self) -> ProducerId {
        ProducerId(self.first_producer_id.load(Ordering::Relaxed))
    }

    /// The committed log.
    #[must_use]
    pub fn log(&self) -> &MetadataLog {
        &self.log
    }

    /// Watches the leadership.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    /// Whether this member is the active controller or has recently heard from a leader. [`Leadership::leader`]
    /// cannot answer this, because it keeps naming a dead leader until an election can be won.
    #[must_use]
    pub fn has_leader(&self) -> bool {
        let leadership = self.leadership.borrow().clone();
        let lease = self.config.heartbeat * RPC_TIMEOUT_HEARTBEATS;
        let follows = leadership.leader.is_some_and(|(leader, _)| leader != self.id());
        leadership.active
            || (follows && self.instance().is_some_and(|instance| instance.had_contact_within(lease)))
    }

    /// Commits a batch and returns the new log end offset.
    ///
    /// # Errors
    /// When this member is not the leader, or the batch's base offset is not the log end offset.
    pub async fn propose(&self, proposal: Proposal) -> Result<Offset, ProposeError> {
        let raft = self.raft().ok_or(ProposeError::NotLeading)?;
        let write = async {
            if let Some(instance) = self.instance() {
                instance.make_log_room(proposal.batch.len() as u64).await;
            }
            raft.client_write(proposal).await
        };
        let written = self.while_leading(write).await.ok_or(ProposeError::NotLeading)?;
        match written {
            Ok(written) => match written.data {
                ApplyResult::Committed(end) => Ok(Offset(end)),
                ApplyResult::Void => Err(ProposeError::Void),
            },
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_)) | RaftError::Fatal(_)) => {
                Err(ProposeError::NotLeading)
            }
            Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(_))) => Err(ProposeError::Void),
        }
    }

    /// Awaits `work`, but returns `None` as soon as this member loses leadership. Otherwise a leader that is cut
    /// off from the quorum could wait forever.
    pub(super) async fn while_leading<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut leadership = self.leadership();
        let epoch = leadership.borrow().epoch;
        tokio::select! {
            done = work => Some(done),
            _ = leadership.wait_for(|now| !now.active || now.epoch != epoch) => None,
        }
    }

    /// Extends the log and snapshot files to `file_bytes`, as far as there is space.
    pub async fn reserve(&self, file_bytes: u64) {
        if let Some(instance) = self.instance() {
            instance.reserve(file_bytes, self.disk.is_slow()).await;
        }
    }

    /// The present capacity of each log and snapshot file; `None` while the member is out of the quorum.
    #[must_use]
    pub fn file_bytes(&self) -> Option<u64> {
        self.file_usage().map(|usage| usage.file_bytes)
    }

    /// The size to which this member's disk lets each log and snapshot file grow; 0 while it is out of the quorum.
    pub async fn file_bytes_max(&self) -> u64 {
        match self.instance() {
            Some(instance) => instance.file_bytes_max(self.disk.is_slow()).await,
            None => 0,
        }
    }

    pub(crate) fn file_usage(&self) -> Option<FileUsage> {
        self.instance().map(|instance| instance.file_usage())
    }

    /// Names the other voter whose disk has the least room, and the size to which its log and snapshot files can
    /// grow. The metadata is [kept](crate::controller::Controller::decide_if_it_fits) within that too.
    pub fn set_voters_file_bytes_max(&self, least: Option<(BrokerId, u64)>) {
        *self.voters_file_bytes_max.lock() = least;
    }

    pub(crate) fn voters_file_bytes_max(&self) -> Option<(BrokerId, u64)> {
        *self.voters_file_bytes_max.lock()
    }

    /// Stops the member and waits for its task to end.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.task.close();
        self.task.wait().await;
    }

    pub(crate) const fn id(&self) -> BrokerId {
        self.config.id
    }

    pub(super) fn raft(&self) -> Option<Raft<Types>> {
        self.instance().map(|instance| instance.raft.clone())
    }

    pub(super) fn instance(&self) -> Option<Arc<Instance>> {
        self.instance.lock().clone()
    }

    pub(super) fn set_instance(&self, instance: Option<Arc<Instance>>) {
        *self.instance.lock() = instance;
    }
}
