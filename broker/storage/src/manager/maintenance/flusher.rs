//! Syncs a directory's logs: all of them before each periodic checkpoint, and in between those with `flush.ms`.
//!
//! With thousands of logs and slow syncs, a round takes a minute or more. It has a thread of its own, so that
//! retention and deletion do not wait for it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::directory::LogDirectory;
use crate::manager::checkpoints;
use crate::manager::logs::Logs;
use crate::partition::Partition;

pub(super) struct Flusher {
    pub(super) directory: Arc<LogDirectory>,
    pub(super) logs: Arc<Logs>,
}

// Errors are ignored here. They update the directory's state, and leave the recovery points and the checkpoint files as
// they are.
impl Flusher {
    /// Syncs every log before it writes the checkpoints, to keep crash recovery short.
    pub(super) fn checkpoint(&self) {
        self.for_each_log(|log| drop(log.flush()));
        let _ = checkpoints::write(&self.directory, &self.logs);
    }

    /// Syncs the logs whose `flush.ms` has passed.
    pub(super) fn flush_due(&self) {
        if self.directory.has_timed_flush.swap(false, Ordering::AcqRel) {
            self.for_each_log(|log| drop(log.flush_if_due()));
        }
    }

    /// A shutdown ends the round, and syncs the remaining logs in parallel.
    fn for_each_log(&self, work: impl Fn(&Partition)) {
        for log in self.logs.current.within(&self.directory) {
            if self.directory.is_closing.load(Ordering::Relaxed) {
                return;
            }
            work(&log.place());
        }
    }
}
