//! The files of a partition directory, and the cleanup of those that an interrupted operation left.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use wire::ids::Offset;

use super::Segment;
use super::swap::finish_interrupted;
use crate::FileError;
use crate::log::io::{self, DiskFile};
use crate::log::names::{self, DELETED, Kind, PARTIAL, SWAP, parse_local_start, parse_rolled};

#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// The segments' base offsets.
    pub(crate) segments: BTreeSet<Offset>,
    pub(crate) snapshots: BTreeSet<Offset>,
    pub(crate) indexes: BTreeSet<(Offset, Kind)>,
    others: BTreeSet<String>,
}

impl Listing {
    pub(crate) fn read(dir: &Path) -> Result<Self, FileError> {
        let mut listing = Self::default();
        for name in io::list(dir)? {
            match Kind::parse(&name) {
                Some((offset, Kind::Log)) => listing.segments.insert(offset),
                Some((offset, Kind::Snapshot)) => listing.snapshots.insert(offset),
                Some(index) => listing.indexes.insert(index),
                None => listing.others.insert(name),
            };
        }
        Ok(listing)
    }

    /// Lists the directory after completing an interrupted compaction or restoration.
    pub(crate) fn read_completed(dir: &Path) -> Result<Self, FileError> {
        let mut listing = Self::read(dir)?;
        if listing.has_swap() {
            finish_interrupted(dir, &io::list(dir)?)?;
            listing = Self::read(dir)?;
        }
        for name in &listing.others {
            // A partial file means that the broker stopped while copying an externally deleted segment back from its
            // open descriptor. The uncopied rest was lost when the process exited, so use the partial copy as the
            // segment.
            if let Some((offset, Kind::Log)) = name.strip_suffix(PARTIAL).and_then(Kind::parse)
                && listing.segments.insert(offset)
            {
                io::rename(&dir.join(name), &Kind::Log.path(dir, offset))?;
            }
        }
        Ok(listing)
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.others.contains(name)
    }

    /// The offset that the file `name` holds, if there is such a file.
    pub(crate) fn read_offset(&self, dir: &Path, name: &str) -> Result<Option<Offset>, FileError> {
        if self.has(name) { io::read_offset(dir, name) } else { Ok(None) }
    }

    /// The local start offset of a log whose oldest records are in remote storage.
    pub(crate) fn local_start(&self) -> Option<Offset> {
        self.others.iter().filter_map(|name| parse_local_start(name)).min()
    }

    /// The base offset of the last segment that this broker has rolled.
    pub(crate) fn rolled(&self) -> Option<Offset> {
        self.others.iter().filter_map(|name| parse_rolled(name)).max()
    }

    pub(crate) fn has_swap(&self) -> bool {
        self.others.iter().any(|name| name.ends_with(SWAP))
    }

    /// Returns the base offsets of lost segments: those that have a non-empty index and no `.log` file, unless their
    /// deletion was interrupted. A deletion renames the `.log` file first. If the index has a `.deleted` file too,
    /// these belong to an earlier segment that compaction has replaced.
    pub(crate) fn orphans(&self, dir: &Path) -> Result<BTreeSet<Offset>, FileError> {
        let mut orphans = BTreeSet::new();
        for &(offset, kind) in self.indexes.iter().filter(|(offset, _)| !self.segments.contains(offset)) {
            let is_deleted =
                |kind: Kind| self.has(&kind.path_with(Path::new(""), offset, DELETED).to_string_lossy());
            let is_interrupted = is_deleted(Kind::Log) && !is_deleted(kind);
            if !is_interrupted && io::size_bytes(&kind.path(dir, offset))? > 0 {
                orphans.insert(offset);
            }
        }
        Ok(orphans)
    }

    /// The offset range lost with the missing segment at `base_offset`. `None` if no segment follows it, or
    /// another segment covers the range.
    pub(crate) fn lost_range(
        &self,
        dir: &Arc<Path>,
        base_offset: Offset,
    ) -> Result<Option<Range<Offset>>, FileError> {
        let Some(&next) = self.segments.range(base_offset..).next() else { return Ok(None) };
        if let Some(&previous) = self.segments.range(..base_offset).next_back()
            && Segment::open(dir, previous, false)?.intact_end_before(next)?.1 > base_offset
        {
            return Ok(None);
        }
        Ok(Some(base_offset..next))
    }

    /// Puts an empty file in the place of a lost segment, so that its offsets stay part of the log.
    pub(crate) fn add_placeholder(&mut self, dir: &Path, base_offset: Offset) -> Result<(), FileError> {
        if self.segments.insert(base_offset) {
            DiskFile::create(Kind::Log.path(dir, base_offset))?;
        }
        Ok(())
    }

    /// Removes indexes that have no `.log` file, and then temporary files. The order matters after a crash: an index
    /// with neither a `.log` nor a `.log.deleted` file would be taken as evidence of a lost segment.
    pub(crate) fn remove_leftovers(&self, dir: &Path) -> Result<(), FileError> {
        for (offset, kind) in self.indexes.iter().filter(|(offset, _)| !self.segments.contains(offset)) {
            io::remove(&kind.path(dir, *offset))?;
        }
        let mut temporary = self.others.iter().filter(|name| names::is_temporary(name));
        temporary.try_for_each(|name| io::remove(&dir.join(name)))
    }
}
