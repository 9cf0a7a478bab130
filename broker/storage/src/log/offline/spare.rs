//! Finds disk space that can be freed in a stopped broker's partition directory without losing records: data that is
//! no longer needed or can be rebuilt.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use wire::batch::BatchError;
use wire::ids::Offset;

use crate::FileError;
use crate::log::epochs::Epochs;
use crate::log::io::{self, DiskFile};
use crate::log::names::{CLEANED, DELETED, EPOCHS, Kind, is_temporary};
use crate::log::open::LastStop;
use crate::log::open::evidence::EndEvidence;
use crate::log::segment::Segment;
use crate::log::segment::batches::{Bounds, Entry, Fault};
use crate::log::segment::listing::Listing;
use crate::log::state::damage::DamageList;

/// The kinds of data that can be discarded without losing records, from the most to the least dispensable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum SpareKind {
    /// A deleted or unfinished file, or an incomplete last batch. The next start would discard it anyway.
    Leftover,
    /// An offset or time index. Without it, lookups are slower until the broker rebuilds it in the background.
    Index,
    /// A leader epoch checkpoint or a producer snapshot that can be rebuilt from the batches.
    State,
    /// A checkpoint file without entries, or the high watermark checkpoint. A leader recomputes its high watermark
    /// from its followers' fetches.
    Checkpoint,
}

/// A file that can be truncated, entirely or in part, without losing a record.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Spare {
    /// The file.
    pub path: PathBuf,
    /// The kind of data that truncating the file discards.
    pub kind: SpareKind,
    /// The space that truncating it frees.
    pub bytes: u64,
    /// The device of its filesystem.
    pub device: u64,
    kept_bytes: u64,
}

impl Spare {
    /// Describes the space that truncating `path` to `kept_bytes` would free. Returns `None` if there is none, or
    /// if the file has another hard link and so may be in use elsewhere.
    pub(crate) fn of(path: PathBuf, kind: SpareKind, kept_bytes: u64) -> Option<Self> {
        let file = path.symlink_metadata().ok().filter(|file| file.is_file() && file.nlink() == 1)?;
        let used_bytes = (file.blocks() * 512).min(file.len().next_multiple_of(BLOCK_BYTES));
        let bytes = used_bytes.saturating_sub(kept_bytes.next_multiple_of(BLOCK_BYTES));
        (bytes > 0).then(|| Self { path, kind, bytes, device: file.dev(), kept_bytes })
    }

    /// Frees the space by truncating the file. The file is not deleted, because recovery uses file names to detect
    /// lost segments.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn free(&self) -> Result<(), FileError> {
        let file = DiskFile::open(self.path.clone())?;
        file.truncate(self.kept_bytes)?;
        file.sync()
    }
}

const BLOCK_BYTES: u64 = 4096;

pub(crate) fn spare_in_partition(dir: &Path, last_stop: LastStop) -> Result<Vec<Spare>, FileError> {
    let listing = Listing::read(dir)?;
    // Free nothing if there are `.swap` files, because recovery must first complete the interrupted compaction.
    if listing.has_swap() {
        return Ok(Vec::new());
    }

    let is_leftover =
        |name: &String| is_temporary(name) && (name.ends_with(DELETED) || name.ends_with(CLEANED));
    let leftovers = io::list(dir)?.into_iter().filter(is_leftover);
    let mut spare: Vec<_> =
        leftovers.filter_map(|name| Spare::of(dir.join(name), SpareKind::Leftover, 0)).collect();
    let (Some(&first), Some(&last)) = (listing.segments.first(), listing.segments.last()) else {
        return Ok(spare);
    };
    if let Some(position) = torn_tail(dir, last, &listing, last_stop)? {
        spare.extend(Spare::of(Kind::Log.path(dir, last), SpareKind::Leftover, position));
    }

    // Include only the indexes of existing segments: an orphaned index tells recovery that a segment was lost.
    for base_offset in &listing.segments {
        let paths = [Kind::OffsetIndex, Kind::TimeIndex].map(|kind| kind.path(dir, *base_offset));
        spare.extend(paths.into_iter().filter_map(|path| Spare::of(path, SpareKind::Index, 0)));
    }

    // The leader epoch checkpoint is dispensable only if it starts at the first segment's base offset. Otherwise
    // recovery needs it to confirm the log start offset.
    if Epochs::load(dir)?.is_some_and(|epochs| epochs.starts().next() == Some(first)) {
        spare.extend(Spare::of(dir.join(EPOCHS), SpareKind::State, 0));
    }
    // Producer snapshots can be rebuilt only if the log still has all its segments from offset 0.
    let snapshots = listing.snapshots.iter().filter(|_| first == Offset(0));
    spare.extend(snapshots.filter_map(|at| Spare::of(Kind::Snapshot.path(dir, *at), SpareKind::State, 0)));
    Ok(spare)
}

/// The position of an incomplete last batch that recovery would truncate.
fn torn_tail(
    dir: &Path,
    base_offset: Offset,
    listing: &Listing,
    last_stop: LastStop,
) -> Result<Option<u64>, FileError> {
    let evidence =
        EndEvidence::read(dir, last_stop, &listing.snapshots, DamageList::load(dir)?.end_offset())?;
    let segment = Segment::open(&Arc::from(dir), base_offset, false)?;
    let bounds = Bounds { boundary: Some(evidence.synced), ..segment.bounds() };
    segment.log.with(|file| {
        let last = segment
            .batches_from(file, &bounds, Offset(i64::MAX - 1))?
            .try_fold(None, |_, entry| entry.map(Some))?;
        let Some(Entry::Hole(hole)) = last else { return Ok(None) };
        let is_torn = matches!(hole.fault, Fault::Batch(BatchError::Incomplete { .. }))
            && hole.bytes.end == bounds.size_bytes
            && evidence.damaged_end(file, &hole)?.is_none();
        Ok(is_torn.then_some(hole.bytes.start))
    })
}
