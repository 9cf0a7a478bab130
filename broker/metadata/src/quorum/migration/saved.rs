//! Saves a stopped controller's metadata to a single file that can be copied to the other controllers.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use uuid::Uuid;
use wire::ids::{BrokerId, DirectoryId};

use super::{MigrationError, Owner, kafka_log, own_log};
use crate::image::MetadataImage;
use crate::quorum::applied::snapshot_image;
use crate::quorum::format::records::LogId;
use crate::quorum::format::{checksum, decode, encode};
use crate::quorum::{Snapshot, SnapshotId, Voter};

/// The magic bytes of a `plimsoll migrate save` file. A version digit, a postcard value and its CRC-32C follow.
const MAGIC: &[u8] = b"plimsoll-saved-log-";
const VERSION: u8 = b'1';

/// The state that results from replaying a controller's entire log, including any uncommitted entries at the end.
pub(super) struct Replayed {
    /// The position of the last entry, used to find the most up-to-date log as in a Raft election.
    pub(super) position: LogId,
    /// The highest epoch that the controller has seen.
    pub(super) quorum_epoch: i32,
    pub(super) end: SnapshotId,
    pub(super) voters: BTreeMap<BrokerId, Voter>,
    pub(super) image: MetadataImage,
}

/// A stopped controller's metadata. Do not reorder the fields, because their order determines the file format.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedLog {
    pub(super) cluster_id: String,
    node_id: i32,
    pub(super) directory_id: Uuid,
    pub(super) owner: Owner,
    pub(super) position: LogId,
    pub(super) quorum_epoch: i32,
    pub(super) end_offset: i64,
    pub(super) last_epoch: i32,
    voters: BTreeMap<i32, Voter>,
    /// The image, in Kafka's snapshot format.
    snapshot: Bytes,
}

/// The snapshot is left out, because it holds credentials.
impl std::fmt::Debug for SavedLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SavedLog")
            .field("node_id", &self.node_id)
            .field("position", &self.position)
            .finish_non_exhaustive()
    }
}

impl SavedLog {
    /// Reads `__cluster_metadata-0` without changing it. `static_voters` are the voters configured in
    /// `controller.quorum.voters`.
    ///
    /// # Errors
    /// When the directory holds no log, or a part of it is damaged or missing.
    pub fn read(
        directory: &Path,
        (cluster_id, node_id, directory_id): (&str, BrokerId, DirectoryId),
        static_voters: &BTreeMap<BrokerId, Voter>,
    ) -> Result<Self, MigrationError> {
        let owner = Owner::of(directory);
        let owner = owner.ok_or_else(|| MigrationError::unusable(directory, "holds no metadata log"))?;
        let log = match owner {
            Owner::Kafka => kafka_log::read(directory, static_voters)?,
            Owner::Plimsoll => own_log::read(directory)?,
        };
        Ok(Self {
            cluster_id: cluster_id.to_owned(),
            node_id: node_id.0,
            directory_id: directory_id.0,
            owner,
            position: log.position,
            quorum_epoch: log.quorum_epoch.max(log.end.epoch.0),
            end_offset: log.end.end.0,
            last_epoch: log.end.epoch.0,
            voters: log.voters.into_iter().map(|(id, voter)| (id.0, voter)).collect(),
            snapshot: Snapshot::new(log.end, &log.image, &[], 0).bytes,
        })
    }

    /// The controller's `node.id`.
    #[must_use]
    pub const fn node_id(&self) -> BrokerId {
        BrokerId(self.node_id)
    }

    /// The program that wrote the log.
    #[must_use]
    pub const fn owner(&self) -> Owner {
        self.owner
    }

    /// The voters at the log's end.
    #[must_use]
    pub fn voters(&self) -> BTreeMap<BrokerId, Voter> {
        self.voters.iter().map(|(id, voter)| (BrokerId(*id), voter.clone())).collect()
    }

    /// The metadata at the log's end.
    #[must_use]
    pub fn image(&self) -> MetadataImage {
        snapshot_image(self.snapshot.clone())
    }

    /// Writes the metadata to `path`, readable only by the file's owner. Refuses to overwrite a file in another
    /// format.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn store(&self, path: &Path) -> Result<(), MigrationError> {
        let is_other = |old: Vec<u8>| !(old.starts_with(MAGIC) || MAGIC.starts_with(&old));
        if path.is_file() && is_other(fs::read(path).map_err(MigrationError::io("read", path))?) {
            return Err(MigrationError::unusable(path, "exists and is not a saved log: choose another name"));
        }
        let value = encode(self);
        let content = [MAGIC, &[VERSION], &value, &checksum(&value, &[]).to_le_bytes()].concat();
        let file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path);
        file.and_then(|mut file| file.write_all(&content)).map_err(MigrationError::io("write", path))
    }

    /// Reads a file that [`Self::store`] wrote.
    ///
    /// # Errors
    /// When the file is unreadable, damaged or of a newer version.
    pub fn load(path: &Path) -> Result<Self, MigrationError> {
        let content = fs::read(path).map_err(MigrationError::io("read", path))?;
        let unusable = |reason| MigrationError::unusable(path, reason);
        let rest = match content.strip_prefix(MAGIC).and_then(<[u8]>::split_first) {
            Some((&VERSION, rest)) => rest,
            Some(_) => return Err(unusable("was saved by a newer release of Plimsoll")),
            None => return Err(unusable("is not a file of `plimsoll migrate save`")),
        };
        rest.split_last_chunk()
            .filter(|(value, crc)| checksum(value, &[]) == u32::from_le_bytes(**crc))
            .and_then(|(value, _)| decode(value))
            .ok_or_else(|| unusable("is damaged or incomplete: save and copy it again"))
    }
}
