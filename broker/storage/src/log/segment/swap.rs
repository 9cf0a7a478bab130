//! Puts a compacted segment in the place of others, so that a crash at any point leaves the old ones or the
//! new one.
//!
//! `.cleaned` files are not valid yet. Renaming the `.log` file to `.swap` commits the new segment. The old
//! segments are then deleted and the new one gets its final name, now or when the log is opened again.

use std::path::Path;

use wire::ids::Offset;

use super::batches::{BatchIter, Bounds, Entry};
use super::truncate::finish_split;
use crate::FileError;
use crate::log::io::{self, DiskFile, is_not_found};
use crate::log::names::{CLEANED, Kind, SWAP};

/// The order in which a segment's files are renamed. The `.log` file is last, because its rename is the commit
/// point.
const ORDER: [Kind; 4] = [Kind::TransactionIndex, Kind::TimeIndex, Kind::OffsetIndex, Kind::Log];

/// Commits the new segment by renaming it to `.swap`.
pub(crate) fn announce(dir: &Path, base_offset: Offset) -> Result<(), FileError> {
    rename(dir, base_offset, CLEANED, SWAP)
}

/// Gives the new segment its final name, after the old ones are removed.
pub(crate) fn complete(dir: &Path, base_offset: Offset) -> Result<(), FileError> {
    rename(dir, base_offset, SWAP, "")
}

fn rename(dir: &Path, base_offset: Offset, from: &str, to: &str) -> Result<(), FileError> {
    for kind in ORDER {
        let from = kind.path_with(dir, base_offset, from);
        let to = kind.path_with(dir, base_offset, to);
        match io::rename(&from, &to) {
            // Ignore a missing index: the transaction index is optional, and an interrupted swap may already have
            // renamed the others.
            Err(error) if kind != Kind::Log && is_not_found(&error) => {}
            result => result?,
        }
    }
    io::sync_dir(dir)
}

/// Deletes the uncommitted `.cleaned` files of the segments at the given base offsets.
pub(crate) fn discard(dir: &Path, bases: impl IntoIterator<Item = Offset>) -> Result<(), FileError> {
    for base_offset in bases {
        for kind in ORDER {
            io::remove(&kind.path_with(dir, base_offset, CLEANED))?;
        }
    }
    Ok(())
}

/// Completes a swap that a crash interrupted, and removes the files of an uncommitted one. `names` lists the
/// directory.
pub(crate) fn finish_interrupted(dir: &Path, names: &[String]) -> Result<(), FileError> {
    let swapped = names.iter().filter_map(|name| Kind::parse(name.strip_suffix(SWAP)?));
    let (logs, others): (Vec<_>, Vec<_>) = swapped.partition(|(_, kind)| *kind == Kind::Log);
    for (offset, kind) in others {
        if !logs.contains(&(offset, Kind::Log)) {
            io::remove(&kind.path_with(dir, offset, SWAP))?;
        }
    }

    for (base_offset, _) in logs {
        let file = DiskFile::open(Kind::Log.path_with(dir, base_offset, SWAP))?;
        let mut end_offset = base_offset.plus(1);
        for entry in BatchIter::new(&file, &Bounds::new(base_offset, None, file.size_bytes()?)) {
            if let Entry::Batch(_, batch) = entry? {
                end_offset = batch.header.next_offset();
            }
        }

        let replaced = names.iter().filter_map(|name| Kind::parse(name));
        for (offset, kind) in replaced.filter(|(offset, _)| (base_offset..end_offset).contains(offset)) {
            if kind != Kind::Snapshot {
                io::remove(&kind.path(dir, offset))?;
            }
        }

        let segments =
            names.iter().filter_map(|name| Kind::parse(name)).filter(|(_, kind)| *kind == Kind::Log);
        let earlier = segments.map(|(offset, _)| offset).filter(|offset| *offset < base_offset);
        if let Some(previous) = earlier.max().filter(|previous| Kind::Log.path(dir, *previous).exists()) {
            finish_split(dir, previous, base_offset)?;
        }
        complete(dir, base_offset)?;
    }
    Ok(())
}
