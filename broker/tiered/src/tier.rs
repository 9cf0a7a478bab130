//! A broker's connection to remote storage, and the limits that all its partitions share.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use storage::PartitionLog;
use tokio::sync::Semaphore;
use wire::ids::{BrokerId, TopicId, uuid_from_str};

use crate::cache::BlockCache;
use crate::layout::{PROBES, TOPICS, UploadId, VERSION, topic_path};
use crate::manifest::Manifest;
use crate::store::Store;
use crate::{Operation, OperationCounts, RemoteError, RemoteLog, StoreConfig, StoreConfigError};

const MANIFEST_BYTES_MAX: u64 = 16 << 20;
const MANIFESTS_EXPECTED: usize = 256;

/// The remote storage of one cluster, as one broker uses it.
#[derive(Debug)]
pub struct Tier {
    pub(crate) store: Store,
    pub(crate) blocks: BlockCache,
    pub(crate) manifests: Cache<UploadId, Arc<Manifest>, ManifestWeight, std::hash::RandomState>,
    /// Limits concurrent uploads. Each segment part (data object) holds a permit while it is being uploaded.
    pub(crate) uploads: Arc<Semaphore>,
    /// The total number of permits of `uploads`, free or taken.
    upload_permits: Mutex<usize>,
    /// Limits concurrent remote reads. Each read holds a permit while it waits for the object store.
    pub(crate) reads: Arc<Semaphore>,
    /// Whether the temporary files that health probes left before the last restart have been deleted.
    is_probe_clean: AtomicBool,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ManifestWeight;

impl Weighter<UploadId, Arc<Manifest>> for ManifestWeight {
    fn weight(&self, _id: &UploadId, manifest: &Arc<Manifest>) -> u64 {
        manifest.weight_bytes()
    }
}

impl Tier {
    /// Creates the object store client without sending a request. `reads_max` limits concurrent remote reads.
    ///
    /// # Errors
    /// When the configuration is not valid.
    pub fn open(
        config: &StoreConfig,
        cluster_id: &str,
        reads_max: usize,
    ) -> Result<Arc<Self>, StoreConfigError> {
        Ok(Arc::new(Self {
            store: Store::open(config, [cluster_id, VERSION])?,
            blocks: BlockCache::default(),
            manifests: Cache::with(
                MANIFESTS_EXPECTED,
                MANIFEST_BYTES_MAX,
                ManifestWeight,
                Default::default(),
                Default::default(),
            ),
            uploads: Arc::new(Semaphore::new(1)),
            upload_permits: Mutex::new(1),
            reads: Arc::new(Semaphore::new(reads_max)),
            is_probe_clean: AtomicBool::new(false),
        }))
    }

    /// Sets the maximum number of concurrent part uploads. A decrease removes only unused permits, so it may take
    /// repeated calls to apply fully.
    pub fn limit_uploads(&self, count: usize) {
        let mut permits = self.upload_permits.lock();
        self.uploads.add_permits(count.saturating_sub(*permits));
        *permits = count.max(*permits);
        *permits -= self.uploads.forget_permits(*permits - count);
    }

    /// Lowers the limit on the memory of downloaded records and manifests, which is 64 MiB at first.
    pub fn limit_caches(&self, bytes: u64) {
        let manifest_bytes = (bytes / 4).min(MANIFEST_BYTES_MAX);
        self.manifests.set_capacity(manifest_bytes);
        self.blocks.limit(bytes - manifest_bytes);
    }

    /// Creates the [`RemoteLog`] that manages the remote segments of a replica's `log`.
    #[must_use]
    pub fn log(self: &Arc<Self>, log: PartitionLog) -> Arc<RemoteLog> {
        Arc::new(RemoteLog::new(Arc::clone(self), log))
    }

    /// Sets the local `directory` in which a filesystem store's id is saved. The saved id lets the broker tell the
    /// store from an empty mount point even after a restart. This must be called before the first request.
    pub fn save_identity_in(&self, directory: PathBuf) {
        self.store.save_identity_in(directory);
    }

    /// Sets whether any local log has records that exist only in remote storage. If so, a filesystem store that holds
    /// no records is rejected instead of being treated as a new store.
    pub fn expect_records(&self, are_expected: bool) {
        self.store.expect_records(are_expected);
    }

    /// The store's URL.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.store.url
    }

    /// The current error, if the latest request of any kind failed or a failed upload awaits a retry.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.store.health.failure()
    }

    /// Returns the statistics for one kind of object store request since start-up.
    #[must_use]
    pub fn counts(&self, operation: Operation) -> OperationCounts {
        self.store.health.counts(operation)
    }

    /// Writes, reads and deletes a small object, so that [`failure`](Self::failure) is current.
    ///
    /// # Errors
    /// When the store fails.
    pub async fn probe(&self, broker: BrokerId) -> Result<(), RemoteError> {
        let path = format!("{PROBES}/{broker}");
        self.store.put_verified(&path, vec![Bytes::from_static(b"probe\n")]).await?;
        self.store.delete(&path).await?;
        if !self.is_probe_clean.load(Ordering::Relaxed) {
            self.store.delete_staged_of(&path).await?;
            self.is_probe_clean.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// The topics that have objects in the store.
    ///
    /// # Errors
    /// When the store fails.
    pub async fn topics(&self) -> Result<Vec<TopicId>, RemoteError> {
        let names = self.store.list_directories(TOPICS).await?;
        Ok(names.iter().filter_map(|name| uuid_from_str(name).ok()).map(TopicId).collect())
    }

    /// Deletes all objects of a topic whose deletion is committed.
    ///
    /// # Errors
    /// When the store fails.
    pub async fn delete_topic(&self, topic_id: TopicId) -> Result<(), RemoteError> {
        self.store.delete_all(&topic_path(topic_id)).await
    }

    /// Frees cached records that nobody reads any more.
    pub fn trim_cache(&self) {
        self.blocks.trim();
        self.store.trim_buffers();
    }
}
