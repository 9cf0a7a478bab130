//! Kafka's logs on disk, and log directories that survive being full.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests write files of their own"))]

mod activity;
mod clock;
mod config;
pub mod cpu_cache;
mod deprecated;
mod directory;
mod file;
mod histogram;
mod latency;
pub mod log;
mod manager;
mod partition;
pub mod simulation;
mod space;

pub use clock::now_ms;
pub use config::{BallastFailure, StorageConfig};
pub use directory::{
    DirectoryHandle, DirectoryLocks, DirectoryStatus, DirectoryUnavailable, Displacement, Event, Inodes,
    IoTimes, LockFailure, MetaProperties, MetaPropertiesError, OpenDirectoryError, RestoreError, State,
    ballast_bytes, release_ballast, remove_ballast,
};
pub use file::FileError;
pub use histogram::JobTimes;
pub use latency::{CallLatency, DiskCall, Latency};
pub use log::{
    AbortedTransaction, AppendError, Appended, Damage, EpochGap, FILES_PER_SEGMENT, History, Incoming,
    LocalSegment, LogConfig, Origin, PendingDeletions, Producer, Restored, SendError, Slice, TimedOffset,
    Truncated,
};
pub use manager::{
    CreateError, LogIdentity, LogManager, LogUsage, OldestSegment, Pace, Placement, Released, RelocateError,
    RemovalError, RestoredDirectory, SegmentUsage, StartError, Steering, Stray, StrayError, check,
    spare_files,
};
pub use partition::{
    AppendPermit, Edition, PartitionError, PartitionLog, Piece, Prepared, ProducerSnapshot, Queued,
    QueuedAppend, Records, Repair, RepairError, Repairer, Sources, StoredRecords, Supply, Transfer,
    Unsupplied,
};
