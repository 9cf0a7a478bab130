//! Keeps the verdict on a log directory's [latency](crate::Latency) current.

use std::io::IoSlice;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Access, LogDirectory, State};
use crate::FileError;
use crate::log::io::{self, DiskFile};

/// A file that exists only while the latency of a slow disk is probed.
const PROBE: &str = ".plimsoll_probe";

impl LogDirectory {
    /// Ends a round of measurements. It does no disk I/O on the calling thread.
    pub(super) fn review_latency(self: &Arc<Self>) {
        if self.state() == State::Offline {
            return self.latency.forget();
        }
        if !self.latency.end_round(&self.path) || self.is_probing.swap(true, Ordering::Relaxed) {
            return;
        }
        let directory = Arc::clone(self);
        self.writes.push(Box::new(move || {
            // A directory that is not online refuses the probe, and any other error changes the directory's state.
            let _ = directory.attempt(Access::Append, || directory.probe());
            directory.is_probing.store(false, Ordering::Relaxed);
        }));
    }

    fn probe(&self) -> Result<(), FileError> {
        let path = self.path.join(PROBE);
        let file = DiskFile::create(path.clone())?;
        let written = file.write_at(&mut [IoSlice::new(&[0])], 0).and_then(|()| file.sync_new());
        written.and(io::remove(&path))
    }
}
