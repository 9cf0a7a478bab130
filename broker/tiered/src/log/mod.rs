//! The remote part of one replica's log.

mod catch_up;
mod cleanup;
mod copies;
mod draft;
mod listing;
mod lost_copies;
mod maintain;
mod parts;
mod pending;
mod read;
mod restart;
mod search;
mod transactions;
mod trimmed;
mod upload;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use parking_lot::{Mutex, RwLock};
use storage::PartitionLog;
use wire::ids::{LeaderEpoch, Offset};

pub use parts::Pace;
pub use read::RemoteRecords;
pub use restart::Restart;

use crate::catalog::Catalog;
use crate::layout::{Paths, Segment};
use crate::manifest::{self, Manifest};
use crate::plan::Local;
use crate::{RemoteError, Tier};

/// A replica's view of its partition's remote segments.
#[derive(Debug)]
pub struct RemoteLog {
    tier: Arc<Tier>,
    log: PartitionLog,
    paths: Paths,
    catalog: RwLock<Catalog>,
    /// Whether `catalog` has been filled by a full listing of the partition's remote segments.
    is_listed: AtomicBool,
    /// When the last complete listing finished. Locked during a listing.
    listed_at: tokio::sync::Mutex<Option<Instant>>,
    /// The state kept between maintenance rounds. A round holds the lock while it runs.
    progress: tokio::sync::Mutex<maintain::Progress>,
    /// The end of the latest wait for other replicas' uploads.
    turn: Mutex<Option<Instant>>,
    /// The upload that the store interrupted, until the next attempt continues it or gives it up.
    interrupted: Mutex<Option<upload::Upload>>,
    pending: pending::PendingReads,
    /// The error of the last maintenance round, if it was specific to this partition.
    failure: Mutex<Option<RemoteError>>,
    /// The offset most recently found to be unreadable from remote storage, and the error.
    loss: Mutex<Option<(Offset, RemoteError)>>,
}

/// The tiered storage status of one replica.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RemoteStatus {
    /// The number of remote segments.
    pub segments: usize,
    /// The total size of the remote segments.
    pub size_bytes: u64,
    /// The size of the closed local segments that have not been uploaded.
    pub lag_bytes: u64,
    /// Whether the oldest local segment is closed and uploaded, so that it can be deleted locally.
    pub can_offload: bool,
    /// An error specific to this partition, as opposed to an outage of the store.
    pub problem: Option<String>,
}

impl RemoteLog {
    pub(crate) fn new(tier: Arc<Tier>, log: PartitionLog) -> Self {
        Self {
            tier,
            paths: Paths::new(log.topic_id(), log.topic_partition().partition),
            log,
            catalog: RwLock::default(),
            is_listed: AtomicBool::new(false),
            listed_at: tokio::sync::Mutex::default(),
            progress: tokio::sync::Mutex::default(),
            turn: Mutex::default(),
            interrupted: Mutex::default(),
            pending: pending::PendingReads::default(),
            failure: Mutex::default(),
            loss: Mutex::default(),
        }
    }

    /// The first offset that has no remote copy, as far as this replica knows; `None` before its first listing.
    #[must_use]
    pub fn copied_end(&self) -> Option<Offset> {
        let history = self.log.history();
        self.is_listed().then(|| self.catalog.read().copied_end(history.local_start, &history))
    }

    /// The highest leader epoch in which a known remote segment was written or uploaded.
    #[must_use]
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.catalog.read().latest_epoch
    }

    /// Returns the replica's tiering status from memory, without contacting the object store.
    #[must_use]
    pub fn status(&self) -> RemoteStatus {
        let local = self.local();
        let catalog = self.catalog.read();
        let copied_end = catalog.copied_end(local.history.local_start, &local.history);
        let loss = self.loss.lock().clone().filter(|(offset, _)| *offset >= local.history.start);
        let problem = loss.map(|(_, error)| error).or_else(|| self.failure.lock().clone());
        RemoteStatus {
            segments: catalog.count(),
            size_bytes: catalog.size_bytes(),
            lag_bytes: local.bytes_among(copied_end.min(local.closed_end())..local.closed_end()),
            can_offload: local.offload_end(copied_end, local.closed_end(), false).is_some(),
            problem: problem.map(|error| error.to_string()),
        }
    }

    fn is_listed(&self) -> bool {
        self.is_listed.load(Ordering::Acquire)
    }

    fn local(&self) -> Local {
        // Read the last stable offset first, so that it cannot exceed the end offsets read below.
        let stable = self.log.last_stable_offset();
        Local { segments: self.log.local_segments(), history: self.log.history(), stable }
    }

    /// Reports that the record at `offset` cannot be read from the store.
    fn note_loss(&self, offset: Offset, error: &RemoteError) {
        if self.loss.lock().replace((offset, error.clone())).is_none_or(|(known, _)| known != offset) {
            tracing::error!(partition = %self.log.topic_partition(), %offset, %error, "remote records are unreadable");
        }
    }

    async fn manifest(&self, segment: &Segment) -> Result<Arc<Manifest>, RemoteError> {
        self.tier.manifests.get_or_insert_async(&segment.id, self.download_manifest(segment)).await
    }

    async fn download_manifest(&self, segment: &Segment) -> Result<Arc<Manifest>, RemoteError> {
        self.tier.download_manifest(&self.paths, segment).await
    }
}

impl Tier {
    pub(crate) async fn download_manifest(
        &self,
        paths: &Paths,
        segment: &Segment,
    ) -> Result<Arc<Manifest>, RemoteError> {
        let path = paths.manifest(segment);
        let content = self.store.get(&path, None).await?;
        match manifest::decode::<Manifest>(&content) {
            Ok(manifest) if manifest.segment == segment.to_string() => Ok(Arc::new(manifest)),
            Ok(_) => Err(RemoteError::damaged(path, "it describes another segment")),
            Err(reason) => Err(RemoteError::damaged(path, reason)),
        }
    }
}
