//! Runs a broker's tiered storage tasks: periodic maintenance of each replica and of the remote store.

mod report;
mod schedule;
mod store_upkeep;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tiered::Tier;
use tokio::sync::watch;
use wire::ids::DirectoryId;

pub(crate) use report::RemoteStorageReport;

use crate::config::{
    BrokerConfig, ConfigError, Properties, TieringConfig, metadata_dir, store_config, store_error,
};
use crate::lifecycle::Metadata;
use crate::memory::BUDGET;
use crate::replica::{RemoteStorage, ReplicaManager, Throttle};

/// The memory that one upload needs: one part of a segment, plus the copy that is downloaded to verify it.
const UPLOAD_BYTES: usize = 8 << 20;

/// The longest pause before failed work is repeated.
const RETRY: Duration = Duration::from_secs(5);

/// A broker's tiered storage.
pub(crate) struct Tiering {
    storage: Arc<RemoteStorage>,
    /// The static configuration, which has defaults for topics.
    file: Properties,
    /// `remote.log.manager.task.interval.ms`.
    interval: Duration,
    copy_quota: Throttle,
    /// The directories that are past their high disk watermark.
    short_of_space: Mutex<HashSet<DirectoryId>>,
}

/// Omits the static configuration, because it may contain passwords.
impl std::fmt::Debug for Tiering {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tiering").field("url", &self.tier().url()).finish_non_exhaustive()
    }
}

impl Tiering {
    /// Sets up tiered storage; `None` if it is disabled. Does not contact the remote store, so that the broker can
    /// start while the store is down.
    pub(crate) fn open(
        config: &BrokerConfig,
        file: &Properties,
        cluster_id: &str,
    ) -> Result<Option<Arc<Self>>, ConfigError> {
        let Some(store) = store_config(config, file)? else { return Ok(None) };
        let reads_max = config.tiering.pending_reads_max.unsigned_abs() as usize;
        let tier = Tier::open(&store, cluster_id, reads_max).map_err(|error| store_error(&store, &error))?;
        tier.limit_caches(BUDGET.cache_bytes() as u64);
        tier.save_identity_in(metadata_dir(config));
        let tiering = Self {
            storage: Arc::new(RemoteStorage::new(tier)),
            file: file.clone(),
            interval: Duration::from_millis(config.tiering.task_interval_ms.unsigned_abs()),
            copy_quota: Throttle::default(),
            short_of_space: Mutex::default(),
        };
        tiering.configure(&config.tiering);
        Ok(Some(Arc::new(tiering)))
    }

    /// What the replicas need to read remote records.
    pub(crate) fn storage(&self) -> Arc<RemoteStorage> {
        Arc::clone(&self.storage)
    }

    /// Runs the maintenance of the remote store and of each replica, until the future is dropped.
    pub(crate) async fn run(
        self: Arc<Self>,
        replicas: Arc<ReplicaManager>,
        metadata: watch::Receiver<Metadata>,
    ) {
        tokio::join!(self.keep_store(replicas.node_id(), &metadata), self.schedule(&replicas, &metadata));
    }

    /// Applies the dynamic settings.
    pub(crate) fn configure(&self, config: &TieringConfig) {
        self.storage.configure(config);
        let affordable_uploads = (BUDGET.cache_bytes() / UPLOAD_BYTES).max(1);
        self.tier().limit_uploads(affordable_uploads.min(config.parallel_uploads.unsigned_abs() as usize));
        let rate = config.copy_bytes_per_second;
        self.copy_quota.set_rate((rate < i64::MAX).then_some(rate.unsigned_abs()));
    }

    pub(crate) fn tier(&self) -> &Tier {
        &self.storage.tier
    }

    /// Sets the log directories that are short of disk space. Replicas in them delete every local segment that has a
    /// remote copy, regardless of the local retention settings.
    pub(crate) fn set_short_of_space(&self, directories: HashSet<DirectoryId>) {
        *self.short_of_space.lock() = directories;
    }

    /// Whether these directories have segments that are about to be offloaded.
    pub(crate) fn can_offload(&self, replicas: &ReplicaManager, directories: &HashSet<DirectoryId>) -> bool {
        let here = replicas.partitions().into_iter().filter(|it| directories.contains(&it.log().directory()));
        let mut statuses = here.filter_map(|partition| Some(partition.used_remote_log()?.status()));
        self.tier().failure().is_none()
            && statuses.any(|status| status.can_offload && status.problem.is_none())
    }
}
