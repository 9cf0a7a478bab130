//! The disk space of a log, and the deletion of its oldest segments ahead of retention.

use std::ops::Range;
use std::sync::Arc;

use wire::ids::Offset;

use crate::clock::now_ms;
use crate::directory::{Access, Room};
use crate::log::{FILES_PER_SEGMENT, Log};
use crate::{FileError, PartitionError, PartitionLog};

/// The disk space of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogUsage {
    /// Its segments, the active one last.
    pub segments: Vec<SegmentUsage>,
    /// The space of its directory and of the files that belong to no segment.
    pub other_bytes: u64,
    /// The inodes used by the log's directory and by the files that belong to no segment.
    pub other_inodes: u64,
    /// The part of `other_bytes` that waits for `file.delete.delay.ms`.
    pub deleted_bytes: u64,
    /// The part of `other_inodes` that waits for `file.delete.delay.ms`.
    pub deleted_inodes: u64,
}

/// The disk space of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SegmentUsage {
    /// The range from this segment's base offset to the next segment's base offset.
    pub offsets: Range<Offset>,
    /// The size of its records, which `retention.bytes` counts.
    pub size_bytes: u64,
    /// The space that deleting it frees.
    pub disk_bytes: u64,
    /// The inodes that deleting it frees.
    pub inodes: u64,
    /// Whether its file was removed or replaced under the running broker.
    pub is_removed: bool,
}

/// The first segment of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OldestSegment {
    /// The base offset of the next segment.
    pub next_offset: Offset,
    /// The latest timestamp of its records.
    pub latest_ms: i64,
}

/// A lower bound on the space that deleting the logs would free, without the internal topics. It needs no I/O.
pub(super) fn in_topics(logs: &[PartitionLog]) -> Room {
    let mut room = Room::default();
    for log in logs.iter().filter(|log| !log.topic_partition().topic.is_internal()) {
        room.bytes += log.size_bytes();
        // Its directory and topic id, and each segment's records and two indexes.
        room.inodes += 2 + FILES_PER_SEGMENT * log.segment_count() as u64;
    }
    room
}

impl PartitionLog {
    /// Measures the log's files.
    ///
    /// # Errors
    /// When its directory is offline or stalled.
    pub async fn usage(&self) -> Result<LogUsage, PartitionError> {
        self.administer(|log| log.usage()).await
    }

    /// The offset before which the next retention check deletes the segments.
    ///
    /// # Errors
    /// When its directory is offline or stalled, or a file cannot be opened.
    pub async fn expired_end(&self) -> Result<Offset, PartitionError> {
        if !self.is_configured() {
            return Ok(Offset(0));
        }
        self.administer(|log| log.expired_end(now_ms())).await
    }

    /// The limit on splitting a segment in a full log directory: the most record bytes that can be copied out of the
    /// segment so that the rest of it can be deleted.
    ///
    /// # Errors
    /// When its directory is offline or stalled.
    pub async fn split_bytes_max(&self) -> Result<u64, PartitionError> {
        let directory = Arc::clone(&self.place().directory);
        self.administer(move |_| Ok(directory.split_budget().moved_bytes_max())).await
    }

    /// The most record bytes that a trim can leave in the segment that has `offset`, if a saturated directory is to
    /// free the others and come back online. Large batches and few inodes keep it below
    /// [`split_bytes_max`](Self::split_bytes_max).
    ///
    /// # Errors
    /// When its directory is offline or stalled.
    pub async fn kept_bytes_max(&self, offset: Offset) -> Result<u64, PartitionError> {
        let directory = Arc::clone(&self.place().directory);
        self.administer(move |log| {
            log.movable_bytes(offset, directory.trim_budget(log.segments_before(offset)))
        })
        .await
    }

    /// Whether a repair of the `damaged` offsets would find room now, to copy their segment or else to split it.
    ///
    /// # Errors
    /// When its directory is offline or stalled.
    pub async fn has_room_to_repair(&self, damaged: Range<Offset>) -> Result<bool, PartitionError> {
        let directory = Arc::clone(&self.place().directory);
        self.administer(move |log| {
            let budget = directory.repair_budget(log.inodes_to_begin_patch(&damaged));
            log.has_room_to_repair(&damaged, directory.copy_bytes_max(), budget)
        })
        .await
    }

    /// The size of the batches that precede `offset` in its segment.
    ///
    /// # Errors
    /// When its directory is offline or stalled.
    pub async fn position_of(&self, offset: Offset) -> Result<u64, PartitionError> {
        self.administer(move |log| log.position_of(offset)).await
    }

    /// The first segment, unless it is the active one or has uncommitted records or an open transaction.
    ///
    /// # Errors
    /// When its directory is offline or stalled.
    pub async fn oldest_segment(&self) -> Result<Option<OldestSegment>, PartitionError> {
        self.administer(|log| log.oldest_segment()).await
    }

    /// Deletes the committed segments before `offset`, without `file.delete.delay.ms`. Returns their size.
    ///
    /// # Errors
    /// When the log lacks files, or its directory is offline or stalled.
    pub async fn delete_segments_before(&self, offset: Offset) -> Result<u64, PartitionError> {
        let _move_guard = self.stay().await;
        self.place().admit(Access::Administer)?;
        if !self.is_configured() {
            return Ok(0);
        }
        let directory = Arc::clone(&self.place().directory);
        let delete = move |log: &mut Log| {
            log.save_start_offset(offset)?;
            let reclaimed = log.reclaim(now_ms(), false)?;
            log.remove_deleted(now_ms())?;
            directory.outdate_checkpoints();
            // Measure free space again, so that the caller does not delete more based on a stale value.
            directory.refresh_space();
            Ok(reclaimed.bytes)
        };
        self.administer(delete).await
    }

    /// Runs an operation on the log on an I/O thread, even if some of the log's files are missing.
    pub(super) async fn administer<T: Send + 'static>(
        &self,
        mut work: impl FnMut(&mut Log) -> Result<T, FileError> + Send + 'static,
    ) -> Result<T, PartitionError> {
        let place = self.place();
        let directory = Arc::clone(&place.directory);
        let done = directory.run(Access::Administer, move || place.log().as_mut().map(&mut work).transpose());
        done.await.ok_or(PartitionError::Closed)??.ok_or(PartitionError::Closed)
    }
}
