//! Private APIs for `plimsoll log-dirs`, because Kafka's protocol cannot report or restore deleted files. The APIs
//! are served on the broker's listener, so they keep working no matter which files were deleted.

pub(super) mod damage;
pub(super) mod pressure;
pub(super) mod removal;
pub(super) mod report;
pub(super) mod restore;
pub(super) mod usage;

use std::path::PathBuf;

use bytes::Bytes;
use kafka_protocol::protocol::Request;
use serde::{Deserialize, Serialize};

pub use self::damage::{Damaged, DropDamagedRequest, DropDamagedResponse, Dropped};
pub(crate) use self::removal::{ConfirmRemovalRequest, Removal};
pub(crate) use self::usage::{UsageQuery, UsageRequest};
use crate::network::{from_json, opaque_message};
pub(super) use crate::pressure::report::PressureRequest;

/// Requests the status of the broker's log directories.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LogDirsReportRequest(Bytes);

/// A [`Report`] in JSON.
#[derive(Clone, Debug, PartialEq)]
pub struct LogDirsReportResponse(Bytes);

/// Asks the broker to restore deleted files from its open descriptors.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RestoreLogDirsRequest(Bytes);

/// A [`Restoration`] in JSON.
#[derive(Clone, Debug, PartialEq)]
pub struct RestoreLogDirsResponse(Bytes);

opaque_message!(
    LogDirsReportRequest: 1, LogDirsReportResponse: 0, RestoreLogDirsRequest: 1, RestoreLogDirsResponse: 0
);

impl Request for LogDirsReportRequest {
    /// A private API key, far above Kafka's keys to avoid collisions.
    const KEY: i16 = 10_001;
    type Response = LogDirsReportResponse;
}

impl Request for RestoreLogDirsRequest {
    const KEY: i16 = 10_002;
    type Response = RestoreLogDirsResponse;
}

impl LogDirsReportResponse {
    /// Parses the report.
    ///
    /// # Errors
    /// When the response is a refusal, or this version cannot parse it.
    pub fn read(&self) -> Result<Report, serde_json::Error> {
        from_json(&self.0)
    }
}

impl RestoreLogDirsResponse {
    /// Parses the result.
    ///
    /// # Errors
    /// When the response is a refusal, or this version cannot parse it.
    pub fn read(&self) -> Result<Restoration, serde_json::Error> {
        from_json(&self.0)
    }
}

pub(super) fn to_json(value: &impl Serialize) -> Bytes {
    // Serialization cannot fail for the types used here.
    serde_json::to_vec(value).unwrap_or_default().into()
}

/// The status of a broker's files.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// The broker's `node.id`.
    pub broker: i32,
    /// Its log directories.
    pub directories: Vec<Directory>,
    /// Its damaged replicas.
    #[serde(default)]
    pub damaged: Vec<Damaged>,
    /// The broker's executable and config files that have been deleted since it started.
    pub missing_files: Vec<PathBuf>,
}

/// The status of a log directory.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Directory {
    /// Its path, as configured.
    pub path: PathBuf,
    /// `online`, `saturated`, `stalled`, `detached` or `offline`.
    pub state: String,
    /// Why it is not online.
    pub reason: Option<String>,
    /// The size of its filesystem.
    pub total_bytes: u64,
    /// The free bytes available to the broker.
    pub usable_bytes: u64,
    /// The size of the ballast, the space held back for recovery from a full disk.
    pub ballast_bytes: u64,
    /// Whether it takes no new replicas (`cordoned.log.dirs`).
    pub cordoned: bool,
    /// The number of replicas.
    pub replicas: usize,
    /// The total size of the records in the directory's replicas.
    pub records_bytes: u64,
    /// The replicas whose files were deleted or replaced.
    pub detached: Vec<Detached>,
}

/// A replica whose files were deleted or replaced.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Detached {
    /// The partition's name, such as `orders-0`.
    pub partition: String,
    /// Which file is missing.
    pub reason: String,
}

/// The result of restoring deleted files.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Restoration {
    /// The broker's `node.id`.
    pub broker: i32,
    /// Its log directories.
    pub directories: Vec<RestoredDirectory>,
    /// The executable and config files that were missing, each with its error if it could not be restored.
    pub files: Vec<(PathBuf, Option<String>)>,
}

/// The result for one log directory.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RestoredDirectory {
    /// Its path, as configured.
    pub path: PathBuf,
    /// The error, if nothing in this directory could be restored.
    pub error: Option<String>,
    /// The replicas that had lost files.
    pub logs: Vec<RestoredLog>,
}

/// The result for one replica.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RestoredLog {
    /// The partition's name, such as `orders-0`.
    pub partition: String,
    /// The error, if the replica could not be restored.
    pub error: Option<String>,
    /// The size of the restored files.
    pub restored_bytes: u64,
    /// The first and the last offset of each lost range.
    pub lost_offsets: Vec<(i64, i64)>,
    /// The new paths of files that were moved aside because they had a restored file's name.
    pub put_aside: Vec<PathBuf>,
}
