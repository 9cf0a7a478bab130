//! Writes the unsynced end of a log again, before recovery believes what it reads there.
//!
//! When a sync fails, Linux marks the pages as clean and keeps them in the page cache. A restarted broker reads them,
//! and its own sync succeeds without writing them, so they are gone after the next reboot. Nothing tells such pages
//! from others. Writing all of them again makes the next sync a true one.

use std::collections::BTreeSet;
use std::io::IoSlice;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use rustix::fs::{Advice, fadvise};
use wire::ids::Offset;

use crate::FileError;
use crate::log::io::{self, DiskFile, account};
use crate::log::names::Kind;
use crate::log::segment::Segment;
use crate::space::Space;

const PIECE_BYTES: u64 = 1 << 20;

/// Writes the records from `synced` on again, and the producer snapshots between their segments. Indexes are left
/// alone, because every use checks them against the records.
pub(super) fn write_again(
    dir: &Path,
    segments: &[Arc<Segment>],
    snapshots: &BTreeSet<Offset>,
    synced: Offset,
) -> Result<(), FileError> {
    let first = segments.partition_point(|segment| segment.base_offset <= synced).saturating_sub(1);
    for segment in segments.iter().skip(first) {
        let base_offset = segment.base_offset;
        let start = if base_offset < synced { segment.intact_end_before(synced)?.0 } else { 0 };
        if start < segment.size_bytes() {
            write_or_forget(&*segment.log.get()?, start..segment.size_bytes())?;
        }
        if base_offset >= synced && snapshots.contains(&base_offset) {
            let snapshot = DiskFile::open(Kind::Snapshot.path(dir, base_offset))?;
            write_or_forget(&snapshot, 0..snapshot.size_bytes()?)?;
        }
    }
    Ok(())
}

/// Without the space to write `bytes` again, syncs what is dirty and drops the rest from the page cache. Recovery then
/// sees what the disk has, as it does after a power loss.
fn write_or_forget(file: &DiskFile, bytes: Range<u64>) -> Result<(), FileError> {
    match account::optional(|| write(file, bytes)) {
        Err(error) if io::is_full(&error) => {
            file.sync()?;
            let dropped = fadvise(file, 0, None, Advice::DontNeed);
            dropped.map_err(|errno| FileError::of("drop the cached pages of", file.path())(errno.into()))
        }
        written => written,
    }
}

fn write(file: &DiskFile, Range { mut start, end }: Range<u64>) -> Result<(), FileError> {
    // An overwrite that takes new blocks would take them from the reserve.
    if account::is_saturated()
        && (Space::of(file.path())?.copies_on_write() || file.shared_extent_bytes() > 0)
    {
        return Err(FileError::no_space("write to", file.path()));
    }
    while start < end {
        let piece_end = end.min(start + PIECE_BYTES);
        let (piece, unreadable) = file.read_until_unreadable(start, (piece_end - start) as usize)?;
        file.write_at(&mut [IoSlice::new(&piece)], start)?;
        start = match unreadable {
            Some(_) => file.unreadable_end(start + piece.len() as u64, end),
            None => piece_end,
        };
    }
    Ok(())
}
