//! Collects the offsets of a directory's logs for its checkpoint files.

use std::sync::Arc;

use super::logs::Logs;
use crate::DirectoryUnavailable;
use crate::directory::checkpoint::Checkpointed;
use crate::directory::{Access, LogDirectory};

/// Writes a directory's checkpoints.
pub(super) fn write(directory: &Arc<LogDirectory>, logs: &Logs) -> Result<(), DirectoryUnavailable> {
    directory.attempt(Access::Administer, || directory.write_checkpoints(|| offsets(directory, logs)))
}

/// Collects the offsets to checkpoint for all logs in `directory`. Logs that could not be opened because the disk was
/// full are included, so that their checkpoint entries are not lost.
pub(super) fn offsets(directory: &Arc<LogDirectory>, logs: &Logs) -> Checkpointed {
    let lost = logs.vanished.listed_in(directory);
    let mut offsets = lost.clone();
    // List unopened logs before open ones. A log that is being opened moves from the first list to the second, so the
    // opposite order could miss it in both.
    offsets.extend(logs.unopened_in(directory).into_iter().map(|log| (log.partition, log.last_stop.offsets)));
    for log in [&logs.future, &logs.current].into_iter().flat_map(|logs| logs.within(directory)) {
        let name = log.topic_partition();
        let awaits_lost_offsets = lost.contains_key(name) && log.size_bytes() == 0;
        if !awaits_lost_offsets {
            offsets.insert(name.clone(), log.place().reader().offsets());
        }
    }
    offsets
}

impl super::LogManager {
    /// Writes the checkpoints of the directory of `log` now, if a log's start has moved since they were written. A
    /// failure shows in the directory's state, and the write is tried again later.
    pub async fn save_start_offsets(&self, log: &crate::PartitionLog) {
        let directory = Arc::clone(&log.place().directory);
        let (target, logs) = (Arc::clone(&directory), Arc::clone(&self.logs));
        let renew = move || target.renew_checkpoints(|| offsets(&target, &logs));
        let _ = directory.unless_stalled(directory.run(Access::Administer, renew)).await;
    }
}
