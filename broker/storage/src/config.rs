//! The storage settings from `server.properties`.

use std::path::PathBuf;

use wire::ids::BrokerId;

use crate::LogConfig;

/// Settings of every log directory. The names in backquotes are the broker's properties.
#[derive(Clone, Debug)]
pub struct StorageConfig {
    /// `log.dirs`.
    pub log_dirs: Vec<PathBuf>,
    /// `node.id`. It must match the node id in each directory's `meta.properties`.
    pub node_id: BrokerId,
    /// The id of the cluster that the directories must belong to. If `None`, any cluster id is accepted.
    pub cluster_id: Option<String>,
    /// `log.dir.ballast.bytes`: the space reserved so that administrative operations still work on a full disk. 0
    /// reserves none.
    pub ballast_bytes: u64,
    /// `log.dir.ballast.startup.failure`.
    pub ballast_startup_failure: BallastFailure,
    /// `log.roll.delete.first`: in a saturated directory, delete old segments before a new one is made.
    pub roll_delete_first: bool,
    /// `num.recovery.threads.per.data.dir`: threads that open and recover a directory's logs.
    pub recovery_threads: usize,
    /// `log.retention.check.interval.ms`.
    pub retention_check_interval_ms: u64,
    /// `log.flush.offset.checkpoint.interval.ms`: how often recovery points and high watermarks are written.
    pub checkpoint_interval_ms: u64,
    /// `log.cleaner.enable`.
    pub compaction: bool,
    /// `log.cleaner.backoff.ms`: the pause between searches for a log to compact.
    pub compaction_backoff_ms: u64,
    /// The default log config.
    pub defaults: LogConfig,
}

impl Default for StorageConfig {
    fn default() -> Self {
        Self {
            log_dirs: Vec::new(),
            node_id: BrokerId(0),
            cluster_id: None,
            ballast_bytes: 40 * 1024 * 1024,
            ballast_startup_failure: BallastFailure::Shutdown,
            roll_delete_first: true,
            recovery_threads: 2,
            retention_check_interval_ms: 300_000,
            checkpoint_interval_ms: 60_000,
            compaction: true,
            compaction_backoff_ms: 15_000,
            defaults: LogConfig::default(),
        }
    }
}

/// What to do at start-up if a log directory has no room for its ballast file (reserved disk space) and is not
/// already marked as saturated (full).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BallastFailure {
    /// The broker refuses to start.
    #[default]
    Shutdown,
    /// The broker starts, with the directory in the saturated (disk full) state.
    Saturate,
}
