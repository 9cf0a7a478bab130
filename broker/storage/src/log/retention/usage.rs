//! The disk space that deleting a log's segments would free.

use std::collections::HashMap;
use std::os::unix::fs::MetadataExt as _;

use wire::ids::Offset;

use crate::log::names::{DELETED, Kind};
use crate::log::{Log, io};
use crate::{FileError, LogUsage, OldestSegment, SegmentUsage};

impl Log {
    /// Measures the disk space that deleting the log's files would free. A file that has another hard link is not
    /// counted.
    pub(crate) fn usage(&self) -> Result<LogUsage, FileError> {
        let names = match io::list(&self.dir) {
            Err(error) if io::is_not_found(&error) => Vec::new(),
            names => names?,
        };

        let mut other_bytes = self.dir.metadata().map_or(0, |dir| dir.blocks() * 512);
        let mut other_inodes = 1;
        let mut deleted_bytes = 0;
        let mut deleted_inodes = 0;
        let mut by_offset = HashMap::<_, (u64, u64)>::new();
        for name in names {
            let Ok(file) = self.dir.join(&name).symlink_metadata() else { continue };
            if file.nlink() > 1 {
                continue;
            }
            if name.ends_with(DELETED) {
                deleted_bytes += file.blocks() * 512;
                deleted_inodes += 1;
            }
            let (bytes, inodes) = match Kind::parse(&name) {
                Some((offset, _)) => {
                    let (bytes, inodes) = by_offset.entry(offset).or_default();
                    (bytes, inodes)
                }
                None => (&mut other_bytes, &mut other_inodes),
            };
            *bytes += file.blocks() * 512;
            *inodes += 1;
        }

        let (all, end_offset) = {
            let view = self.shared.read();
            (view.segments().cloned().collect::<Vec<_>>(), view.end_offset)
        };
        let missing = self.missing()?;
        let next_offsets = all.iter().skip(1).map(|segment| segment.base_offset).chain([end_offset]);
        let mut segments = Vec::with_capacity(all.len());
        for (segment, next_offset) in all.iter().zip(next_offsets) {
            let (named_bytes, inodes) = by_offset.remove(&segment.base_offset).unwrap_or_default();
            segments.push(SegmentUsage {
                offsets: segment.base_offset..next_offset,
                size_bytes: segment.size_bytes(),
                disk_bytes: named_bytes + segment.unlinked_bytes()?,
                inodes,
                is_removed: missing.contains(segment),
            });
        }

        for (bytes, inodes) in by_offset.into_values() {
            other_bytes += bytes;
            other_inodes += inodes;
        }
        Ok(LogUsage { segments, other_bytes, other_inodes, deleted_bytes, deleted_inodes })
    }

    pub(crate) fn position_of(&self, offset: Offset) -> Result<u64, FileError> {
        let segment = self.shared.read().segment_at(offset).0;
        Ok(segment.find(offset)?.map_or_else(|| segment.size_bytes(), |found| found.position))
    }

    /// Returns the oldest segment, if it is not the active one and lies entirely below the last stable offset.
    pub(crate) fn oldest_segment(&self) -> Result<Option<OldestSegment>, FileError> {
        let stable_offset = self.reader().last_stable_offset();
        let first_two: Vec<_> = self.shared.read().segments().take(2).cloned().collect();
        match first_two.as_slice() {
            [oldest, next] if next.base_offset <= stable_offset => {
                Ok(Some(OldestSegment { next_offset: next.base_offset, latest_ms: oldest.latest_ms()? }))
            }
            _ => Ok(None),
        }
    }
}
