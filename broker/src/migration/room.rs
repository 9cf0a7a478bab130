//! Finds room for the quorum's files on a disk that Apache Kafka has filled, without deleting a record.

use std::cmp::Reverse;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use metadata::quorum::migration::{Footprint, superseded_files};
use storage::FileError;
use storage::log::offline::{Spare, SpareKind};

use super::{MetadataDirectory, MoveError};
use crate::api::controller::{FILE_BYTES, free_bytes};

/// The extra space to free beyond the quorum's files, so that groups can join and commit offsets.
const RESERVE_BYTES: u64 = 4 << 20;
const RESERVE_BYTES_MIN: u64 = 128 << 10;
/// Each of the quorum's two log files and two snapshot files may take 1/`FILE_SHARE` of the spare space.
const FILE_SHARE: u64 = 8;

enum Step {
    /// Deletes a file of Kafka's metadata log that the newest snapshot has made redundant.
    Remove(PathBuf),
    Truncate(Spare),
}

/// The steps that make room for an import.
pub(crate) struct Room {
    path: PathBuf,
    footprint: Footprint,
    /// The size of the two subdirectories that an import creates.
    overhead_bytes: u64,
    steps: Vec<Step>,
    /// The space that the steps free.
    pub(crate) freed_bytes: u64,
}

impl Room {
    /// Plans how to free space, without changing anything. Fails if the quorum's files would not fit at their
    /// minimum size, or a log directory belongs to another node.
    pub(crate) fn plan(directory: &MetadataDirectory, footprint: Footprint) -> Result<Self, MoveError> {
        let path = directory.quorum.clone();
        let log_dirs = directory.verified_log_dirs()?;
        let own = path.metadata().map_err(FileError::of("stat", &path))?;
        let overhead_bytes = 2 * (own.blocks() * 512).min(own.blksize());
        let mut room = Self { path, footprint, overhead_bytes, steps: Vec::new(), freed_bytes: 0 };
        let free_bytes = free_bytes(&room.path);
        let needed_bytes = room.needed_bytes();
        let ample_bytes = footprint.total_bytes(FILE_BYTES) + RESERVE_BYTES;
        if free_bytes >= ample_bytes {
            return Ok(room);
        }
        let mut spare = Vec::new();
        for log_dir in log_dirs {
            spare.extend(storage::spare_files(log_dir)?.into_iter().filter(|it| it.device == own.dev()));
        }
        spare.sort_by_key(|it| (it.kind, Reverse(it.bytes)));
        let (leftovers, derived): (Vec<_>, Vec<_>) =
            spare.into_iter().partition(|it| it.kind == SpareKind::Leftover);
        let mut add = |step, bytes, wanted_bytes| {
            if free_bytes + room.freed_bytes < wanted_bytes {
                room.steps.push(step);
                room.freed_bytes += bytes;
            }
        };
        for it in leftovers {
            add(Step::Truncate(it.clone()), it.bytes, ample_bytes);
        }
        let modest_bytes = 2 * needed_bytes + RESERVE_BYTES;
        for path in superseded_files(&directory.quorum)? {
            let bytes =
                path.metadata().map_or(0, |file| if file.nlink() == 1 { file.blocks() * 512 } else { 0 });
            add(Step::Remove(path), bytes, modest_bytes);
        }
        for it in derived {
            let wanted_bytes =
                if it.kind == SpareKind::Index { modest_bytes } else { needed_bytes + RESERVE_BYTES_MIN };
            add(Step::Truncate(it.clone()), it.bytes, wanted_bytes);
        }
        room.check(free_bytes, room.freed_bytes)?;
        Ok(room)
    }

    /// The space that the quorum's files need at their minimum size.
    pub(crate) fn needed_bytes(&self) -> u64 {
        self.footprint.total_bytes(0) + self.overhead_bytes
    }

    fn check(&self, free_bytes: u64, spare_bytes: u64) -> Result<(), MoveError> {
        let path = self.path.clone();
        let needed_bytes = self.needed_bytes();
        if free_bytes + spare_bytes < needed_bytes {
            return Err(MoveError::NoRoom { path, needed_bytes, free_bytes, spare_bytes });
        }
        Ok(())
    }

    /// Deletes and truncates the planned files, and returns the size to preallocate for the quorum's log and
    /// snapshot files.
    pub(super) fn make(self) -> Result<u64, MoveError> {
        for step in &self.steps {
            match step {
                Step::Remove(path) => std::fs::remove_file(path).map_err(FileError::of("remove", path))?,
                Step::Truncate(spare) => spare.free()?,
            }
        }
        if !self.steps.is_empty() {
            // Sync the directory, because some filesystems release freed blocks only when their journal is
            // committed.
            let synced = std::fs::File::open(&self.path).and_then(|directory| directory.sync_all());
            synced.map_err(FileError::of("sync", &self.path))?;
            tracing::warn!(
                files = self.steps.len(),
                bytes = self.freed_bytes,
                "made room for the quorum's files from leftovers, superseded metadata and indexes"
            );
        }
        let free_bytes = free_bytes(&self.path);
        self.check(free_bytes, 0)?;
        Ok(((free_bytes - self.needed_bytes()).saturating_sub(RESERVE_BYTES) / FILE_SHARE).min(FILE_BYTES))
    }
}
