//! The space that deletions will free without any further request.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use wire::ids::DirectoryId;

use super::LogManager;
use super::directory_kind::DirectoryKind;
use crate::clock::now_ms;
use crate::directory::{Access, LogDirectory, State};
use crate::log::{PendingDeletions, io};
use crate::{FileError, PartitionError, PartitionLog};

/// On a busy machine, the job for a log waits far longer for a thread than it runs.
const MEASURED_AT_ONCE: usize = 32;

impl LogManager {
    /// Measures the deletions under way in a log directory and in those that share its space, and then its free space
    /// for [`directories`](Self::directories). In that order, a file that is removed meanwhile counts twice and not
    /// never. Returns `None` if the directory is offline or stalled, or a file cannot be opened.
    pub async fn pending_deletions(&self, id: DirectoryId) -> Option<PendingDeletions> {
        let directory = self.directory(id)?;
        let measure = async {
            let sharers = sharers_of(directory).await?;
            let mut pending = PendingDeletions::default();
            for directory in sharers.iter().chain([directory]) {
                pending += self.pending_deletions_in(directory).await?;
            }
            self.measure_usable_bytes(id).await?;
            Some(pending)
        };
        directory.unless_stalled(measure).await.ok()?
    }

    /// Measures a log directory's free space now, also for [`directories`](Self::directories). Returns `None` if the
    /// directory is offline or stalled.
    pub async fn measure_usable_bytes(&self, id: DirectoryId) -> Option<u64> {
        let directory = self.directory(id)?;
        let own = Arc::clone(directory);
        let measure = directory.run(Access::Administer, move || Ok(own.refresh_space()));
        Some(directory.unless_stalled(measure).await.ok()??.ok()??.usable_bytes)
    }

    /// The bytes of the deleted logs in a log directory, which wait for `file.delete.delay.ms`. Returns `None` if it is
    /// offline or stalled.
    pub async fn deleted_log_bytes(&self, id: DirectoryId) -> Option<u64> {
        let directory = self.directory(id)?;
        let path = directory.path.clone();
        let measure = directory.run(Access::Administer, move || deleted_logs(&path));
        Some(directory.unless_stalled(measure).await.ok()??.ok()?.bytes)
    }

    /// The other log directories that share the free space of this one. Returns `None` if it is offline or stalled.
    pub async fn directories_sharing_space(&self, id: DirectoryId) -> Option<Vec<DirectoryId>> {
        Some(sharers_of(self.directory(id)?).await?.iter().filter_map(|directory| directory.id).collect())
    }

    async fn pending_deletions_in(&self, directory: &Arc<LogDirectory>) -> Option<PendingDeletions> {
        let measure = |log: PartitionLog| {
            let directory = Arc::clone(directory);
            let is_configured = log.is_configured();
            async move {
                log.administer(move |log| {
                    let is_saturated = directory.state() == State::Saturated;
                    let split_budget = is_saturated.then(|| directory.split_budget());
                    log.pending_deletions(is_configured.then(now_ms), split_budget)
                })
                .await
            }
        };
        let mut measuring =
            stream::iter(self.logs.current.within(directory)).map(measure).buffer_unordered(MEASURED_AT_ONCE);
        let mut pending = PendingDeletions::default();
        while let Some(measured) = measuring.next().await {
            match measured {
                Ok(measured) => pending += measured,
                // A log that has been closed meanwhile is deleted or moved, and is counted below.
                Err(PartitionError::Closed) => {}
                // Retention fails on the same missing file, so it frees nothing.
                Err(PartitionError::Unavailable(cause)) if cause.state == State::Detached => {}
                Err(_) => return None,
            }
        }
        let path = directory.path.clone();
        pending += directory.run(Access::Administer, move || deleted_logs(&path)).await?.ok()?;
        Some(pending)
    }
}

async fn sharers_of(directory: &Arc<LogDirectory>) -> Option<Vec<Arc<LogDirectory>>> {
    let own = Arc::clone(directory);
    let find = move || Ok([State::Online, State::Saturated].map(|state| own.sharers(state)).concat());
    directory.run(Access::Administer, find).await?.ok()
}

/// The space of the deleted logs in a log directory, which wait for `file.delete.delay.ms`.
fn deleted_logs(directory: &Path) -> Result<PendingDeletions, FileError> {
    let mut pending = PendingDeletions::default();
    for log in io::list(directory)?.into_iter().map(|name| directory.join(name)) {
        if DirectoryKind::of(&log) == DirectoryKind::Deleted {
            // The log's removal may be under way.
            let files = log.read_dir().into_iter().flatten().filter_map(|entry| entry.ok()?.metadata().ok());
            for file in files.filter(|file| file.nlink() == 1) {
                pending += PendingDeletions::of_file(&file);
            }
        }
    }
    Ok(pending)
}
