//! The time that a log directory spends on its jobs and system calls.

use std::path::PathBuf;

use crate::{CallLatency, JobTimes};

/// The job times of one log directory.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct IoTimes {
    /// The directory, as it is configured.
    pub path: PathBuf,
    /// The durations of appends, including their validation, and of other operations that modify a log.
    pub writes: JobTimes,
    /// The durations of reads, except those served from the in-memory cache of recent appends.
    pub reads: JobTimes,
    /// The latencies of single writes and syncs, on any thread.
    pub calls: [CallLatency; 2],
}

impl super::LogDirectory {
    pub(crate) fn io_times(&self) -> IoTimes {
        IoTimes {
            path: self.path.clone(),
            writes: self.writes.times(),
            reads: self.reads.times(),
            calls: self.latency.report(),
        }
    }
}
