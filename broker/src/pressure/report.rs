//! A Plimsoll-specific API that reports a broker's disk pressure. It is used by `plimsoll log-dirs`, and by brokers
//! that are looking for a directory to move a replica to.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use kafka_protocol::protocol::Request;
use metadata::pressure::Level;
use serde::{Deserialize, Serialize};
use wire::client::{CallError, Client};
use wire::ids::DirectoryId;

pub(crate) use super::inodes::InodePressure;
pub(crate) use super::trend::Forecast;
pub(crate) use super::watermarks::Watermarks;
use crate::network::opaque_message;
use crate::tiering::RemoteStorageReport;

/// Requests a broker's [`PressureReport`].
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PressureRequest(Bytes);

impl PressureRequest {
    const SHORTAGES: Bytes = Bytes::from_static(br#"{"shortages":true}"#);
    const CURRENT_SPACE: Bytes = Bytes::from_static(br#"{"current_space":true}"#);

    /// Also asks for each directory's [`Shortage`], which visits all its logs.
    pub(crate) const fn with_shortages() -> Self {
        Self(Self::SHORTAGES)
    }

    pub(crate) fn wants_shortages(&self) -> bool {
        self.0 == Self::SHORTAGES
    }

    /// Asks for each directory's free space to be measured now, because the last sample may lack a new replica.
    pub(crate) const fn with_current_space() -> Self {
        Self(Self::CURRENT_SPACE)
    }

    pub(crate) fn wants_current_space(&self) -> bool {
        self.0 == Self::CURRENT_SPACE
    }
}

/// A [`PressureReport`] in JSON.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PressureResponse(pub(crate) Bytes);

impl PressureResponse {
    pub(crate) fn read(&self) -> Result<PressureReport, serde_json::Error> {
        crate::network::from_json(&self.0)
    }
}

opaque_message!(PressureRequest: 1, PressureResponse: 0);

impl Request for PressureRequest {
    const KEY: i16 = 10_030;
    type Response = PressureResponse;
}

/// The disk pressure of one broker.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct PressureReport {
    /// The broker's online and saturated log directories.
    pub(crate) directories: Vec<DirectoryPressure>,
    /// The state of remote storage; `None` if tiered storage is disabled.
    #[serde(default)]
    pub(crate) remote_storage: Option<RemoteStorageReport>,
    /// Whether an operator has run `plimsoll hold return`, which keeps saturated directories from coming back
    /// online.
    #[serde(default)]
    pub(crate) is_return_held: bool,
    /// Other problems that need an operator, on this node or on the active controller.
    #[serde(default)]
    pub(crate) problems: Vec<String>,
}

/// The disk pressure of one log directory.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct DirectoryPressure {
    pub(crate) path: PathBuf,
    #[serde(with = "id_text")]
    pub(crate) id: DirectoryId,
    pub(crate) is_saturated: bool,
    pub(crate) is_cordoned: bool,
    pub(crate) total_bytes: u64,
    pub(crate) usable_bytes: u64,
    /// The space used by all files on the filesystem, excluding the ballast file (reserved disk space).
    #[serde(default)]
    pub(crate) files_bytes: u64,
    /// The filesystem's inode usage, or `None` if it has no fixed number of inodes.
    #[serde(default)]
    pub(crate) inodes: Option<InodePressure>,
    /// The disk pressure level by bytes or by inodes, whichever is higher.
    pub(crate) level: Level,
    pub(crate) watermarks: Watermarks,
    /// The number of bytes to free for the directory to be online and below the high disk watermark.
    pub(crate) excess_bytes: u64,
    /// Whether the directory is still saturated, but has enough free bytes and inodes to come back online.
    #[serde(default)]
    pub(crate) has_room_to_return: bool,
    /// Whether the directory would stay saturated, or else past its high watermark, even if all logs were deleted,
    /// because other files fill the disk. Computed only in response to a [`PressureRequest`], and for an online
    /// directory only together with its `shortage`.
    #[serde(default)]
    pub(crate) is_full_without_logs: bool,
    /// Present only if the request asks for it, and the directory is saturated or past its high watermark.
    #[serde(default)]
    pub(crate) shortage: Option<Shortage>,
    /// The logs that have been compacted, split or uploaded. A directory that has room lists only its uploads.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) processed: ProcessedLogs,
    pub(crate) forecast: Forecast,
    /// Whether the directory is forecast to run out of bytes or inodes within `log.dir.fill.warning.ms`.
    pub(crate) is_full_soon: bool,
    /// The replicas moving to this directory for which space is reserved, such as `orders-0`.
    pub(crate) incoming: Vec<String>,
    /// The space that the incoming replicas still need.
    pub(crate) reserved_bytes: u64,
    /// The space of the deleted logs that are still on the disk. Measured only with the current space.
    #[serde(default)]
    pub(crate) deleted_log_bytes: u64,
    /// The broker's other directories that share its free space. Found only with the current space.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) sharers: Vec<PathBuf>,
}

/// By topic and partition.
pub(crate) type ProcessedLogs = BTreeMap<String, BTreeMap<i32, Processed>>;

/// The progress of the compactions, splits and uploads of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Processed {
    /// The bytes that they have processed since the log was opened.
    pub(crate) bytes: u64,
    pub(crate) log_bytes: u64,
    /// Whether a follower is about to upload, unless another replica does so first.
    pub(crate) is_awaiting_turn: bool,
}

/// The space that a directory lacks, measured when it was requested.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Shortage {
    /// The bytes that a saturated directory lacks to come back online. For any other, the bytes that it lacks to get
    /// below its high watermark once `deleted_bytes` have returned.
    pub(crate) needed_bytes: u64,
    pub(crate) needed_inodes: u64,
    /// The bytes of deleted and expired records that are still on the disk.
    pub(crate) deleted_bytes: u64,
    /// The free bytes just after `deleted_bytes` were measured. `None` from earlier releases.
    #[serde(default)]
    pub(crate) usable_bytes: Option<u64>,
    /// Whether the directory was then saturated or online. `None` in any other state, and from earlier releases.
    #[serde(default)]
    pub(crate) is_saturated: Option<bool>,
    /// Whether the directory has just come back online, and still has most of the space that it came back with.
    pub(crate) is_relieved: bool,
    /// Whether the directory came back online, and its followers have not caught up since. It may be saturated again.
    #[serde(default)]
    pub(crate) has_backlog: bool,
    /// Whether it has a backlog, and producers can do without it.
    #[serde(default)]
    pub(crate) is_catching_up: bool,
    /// The least space that the ballast of a saturated directory takes again when it comes back online.
    #[serde(default)]
    pub(crate) return_ballast_bytes: u64,
    /// Whether the measurement has failed. The need is then 0, so that no command deletes for the directory.
    #[serde(default)]
    pub(crate) is_unknown: bool,
}

impl PressureReport {
    pub(crate) fn directory(&self, path: &Path) -> Option<&DirectoryPressure> {
        self.directories.iter().find(|directory| directory.path == path)
    }

    /// Requests a broker's report. Returns `None` if it lacks the API, as Apache Kafka and older Plimsoll releases
    /// do.
    pub(crate) async fn request(client: &Client) -> anyhow::Result<Option<Self>> {
        match client.call(PressureRequest::default()).await {
            Err(CallError::Unsupported { .. }) => Ok(None),
            response => Ok(Some(response?.read()?)),
        }
    }
}

impl DirectoryPressure {
    /// Whether it is saturated, or past its high watermark.
    pub(super) fn is_short(&self) -> bool {
        self.is_saturated || self.excess_bytes > 0 || self.inodes.is_some_and(|it| it.excess > 0)
    }

    pub(crate) fn is_short_of_inodes(&self) -> bool {
        self.inodes.is_some_and(|inodes| inodes.is_short)
    }

    /// The total size of the replicas that this directory can accept while keeping `spare_bytes` free.
    pub(crate) fn room_bytes(&self, spare_bytes: u64) -> u64 {
        let room_bytes = self.usable_bytes.saturating_sub(self.reserved_bytes).saturating_sub(spare_bytes);
        let lacks_inodes = self.inodes.is_some_and(|inodes| inodes.watermark_level > Level::Normal);
        if self.is_saturated || self.is_cordoned || lacks_inodes { 0 } else { room_bytes }
    }
}

/// Serializes a directory id in the text form that `meta.properties` uses.
mod id_text {
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};
    use wire::ids::DirectoryId;

    pub(super) fn serialize<S: Serializer>(id: &DirectoryId, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(id)
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(deserializer: D) -> Result<DirectoryId, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}
