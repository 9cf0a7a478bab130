//! Limits the memory of the records that coordinators have read from their logs and not yet replayed.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use wire::ids::DirectoryId;

use crate::memory::BUDGET;

/// The size of one read during loading.
pub(super) const READ_BYTES: usize = 1 << 20;
/// The most reads of one log directory at a time.
const READS_MAX: usize = 16;

/// Shared by all coordinators of a broker. Each log directory has its own limit, so that one that hangs delays no
/// other.
#[derive(Debug, Default)]
pub(super) struct LoadMemory(Mutex<HashMap<DirectoryId, Arc<Semaphore>>>);

impl LoadMemory {
    /// Waits for the memory of one read. Waiters take turns, so a short log does not wait for a long one.
    pub(super) async fn reserve(&self, directory: DirectoryId) -> Option<OwnedSemaphorePermit> {
        let new = || Arc::new(Semaphore::new((BUDGET.cache_bytes() / 4 / READ_BYTES).clamp(1, READS_MAX)));
        let reads = Arc::clone(self.0.lock().entry(directory).or_insert_with(new));
        reads.acquire_owned().await.ok()
    }
}
