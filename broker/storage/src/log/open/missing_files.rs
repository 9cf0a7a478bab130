//! Detects log files that were deleted or replaced while the broker runs. Further writes would go to unlinked
//! files and be lost.

use std::collections::HashMap;
use std::os::unix::fs::DirEntryExt as _;
use std::path::{Path, PathBuf};

use crate::FileError;
use crate::log::identity::Identity;
use crate::log::names::{EPOCHS, Kind, PARTITION_METADATA, local_start_name, parse_local_start};
use crate::log::segment::file::SegmentFile;
use crate::log::segment::{Segment, indexer};
use crate::log::{Log, io, partition_metadata};

/// The files of a log that were deleted or replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Missing {
    /// The `.log` files.
    pub(crate) records: Vec<PathBuf>,
    /// The files that can be rebuilt from the records or from memory.
    pub(crate) others: Vec<PathBuf>,
}

/// The names in a log's directory, with the inode of each.
type Names = HashMap<String, u64>;

fn names(dir: &Path) -> Result<Names, FileError> {
    let list = || -> std::io::Result<Names> {
        std::fs::read_dir(dir)?
            .map(|entry| entry.map(|entry| (entry.file_name().to_string_lossy().into_owned(), entry.ino())))
            .collect()
    };
    match list().map_err(FileError::of("list", dir)) {
        Err(error) if io::is_not_found(&error) => Ok(Names::new()),
        names => names,
    }
}

impl SegmentFile {
    /// Whether the segment file is still at its path. If the file is open, the path must refer to the same inode;
    /// otherwise the path only has to exist.
    fn is_in_place(&self, names: &Names) -> Result<bool, FileError> {
        let path = self.path();
        let Some(inode) = path.file_name().and_then(|name| names.get(&*name.to_string_lossy())) else {
            return Ok(false);
        };
        let Some(open) = self.opened() else { return Ok(true) };
        let open = Identity::of(open, &path)?;
        // Fall back to `stat`, because on some filesystems `readdir` reports a different inode number.
        Ok(open.inode == *inode || Identity::named(&path)? == Some(open))
    }

    /// Whether the open file is still linked in the partition directory, under any name.
    fn has_name(&self, names: &Names) -> Result<bool, FileError> {
        let Some(open) = self.opened() else { return Ok(self.is_removed()) };
        let open = Identity::of(open, &self.path())?;
        Ok(names.values().any(|inode| *inode == open.inode))
    }
}

impl Segment {
    /// Whether the segment's file may have been replaced while it was closed, and is shorter than expected.
    fn is_shorter_on_disk(&self) -> Result<bool, FileError> {
        let may_be_replaced = self.log.opened().is_none() || self.log.replacements() > 0;
        Ok(may_be_replaced && io::size_bytes(&self.log.path())? < self.size_bytes())
    }
}

impl Log {
    /// Lists the log's directory to find the files that were deleted or replaced.
    pub(crate) fn missing(&self) -> Result<Missing, FileError> {
        let names = names(&self.dir)?;
        let mut missing = Missing::default();
        let view = self.shared.read();
        let segments: Vec<_> = view.segments().cloned().collect();
        let has_epochs = view.epochs.latest().is_some() && !self.epochs_changed;
        drop(view);

        for segment in segments {
            // Do not report a file that a failed operation left under another name. Reopening the log repairs
            // that.
            let is_renamed = !self.is_writable() && segment.log.has_name(&names)?;
            if !is_renamed && (!segment.log.is_in_place(&names)? || segment.is_shorter_on_disk()?) {
                missing.records.push(segment.log.path());
            }
            for index in segment.written_indexes() {
                if !index.is_in_place(&names)? {
                    missing.others.push(index.path());
                }
            }
        }

        let snapshot = self.snapshot.map(|offset| Kind::Snapshot.path(&self.dir, offset));
        let expected = [
            has_epochs.then(|| self.dir.join(EPOCHS)),
            self.topic_id.map(|_| self.dir.join(PARTITION_METADATA)),
            snapshot,
        ];
        let is_gone = |path: &PathBuf| {
            path.file_name().is_some_and(|name| !names.contains_key(&*name.to_string_lossy()))
        };
        missing.others.extend(expected.into_iter().flatten().filter(is_gone));
        // The offset in the name may lag behind the log's.
        if !names.keys().any(|name| parse_local_start(name).is_some()) {
            missing.others.extend(self.local_start_path());
        }
        Ok(missing)
    }

    fn local_start_path(&self) -> Option<PathBuf> {
        let offset = self.shared.read().offloaded_end()?;
        Some(self.dir.join(local_start_name(offset)))
    }

    /// Rebuilds the missing files that can be derived from the records or from memory.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub(crate) fn repair_files(&mut self, missing: &Missing) -> Result<(), FileError> {
        let is_missing = |path: PathBuf| missing.others.contains(&path);
        if let Some(topic_id) = self.topic_id.filter(|_| is_missing(self.dir.join(PARTITION_METADATA))) {
            partition_metadata::save(&self.dir, topic_id)?;
        }
        if self.local_start_path().is_some_and(is_missing) {
            self.save_local_start()?;
        }
        if is_missing(self.dir.join(EPOCHS)) {
            self.epochs_changed = true;
            self.save_epochs()?;
        }
        if self.snapshot.is_some_and(|offset| is_missing(Kind::Snapshot.path(&self.dir, offset))) {
            let end_offset = self.shared.read().end_offset;
            self.snapshot = None;
            self.save_producers(end_offset)?;
        }
        let segments: Vec<_> = self.shared.read().segments().cloned().collect();
        for segment in segments.iter().filter(|segment| segment.indexes().any(|file| is_missing(file.path())))
        {
            self.renew(segment)?;
        }
        Ok(())
    }

    /// Replaces a segment whose index files were unlinked with one that has rebuilt indexes.
    fn renew(&self, old: &std::sync::Arc<Segment>) -> Result<(), FileError> {
        let has_aborted =
            Identity::named(&Kind::TransactionIndex.path(&self.dir, old.base_offset))?.is_some();
        let segment = Segment::open(&self.dir, old.base_offset, has_aborted)?;
        // Reuse the open `.log` descriptor, since whoever deleted the indexes may delete that file next.
        segment.log.share(&old.log)?;
        // Keep the old segment's size, because a preallocated file is longer than its data.
        segment.publish(old.size_bytes());
        indexer::rebuild_indexes(&segment, &self.config)?;
        segment.transactions.inherit(&old.transactions)?;
        segment.latest_time()?;
        self.shared.write().exchange(old, segment.into());
        // Invalidate the byte ranges that readers hold in the old `Segment`, because later truncations update only
        // the new one.
        old.withdraw(old.size_bytes());
        Ok(())
    }

    /// Keeps the files of the newest `segments_max` segments open, so that they can be restored if they are deleted
    /// externally. The newest are chosen because other replicas may not have them yet. Returns the log's total number
    /// of segments.
    pub(crate) fn hold_records(&self, segments_max: usize) -> Result<usize, FileError> {
        let segments: Vec<_> = self.shared.read().segments().cloned().collect();
        let (older, newest) = segments.split_at(segments.len().saturating_sub(segments_max));
        older.iter().for_each(|segment| segment.log.stop_retaining());
        newest.iter().rev().try_for_each(|segment| segment.log.retain())?;
        Ok(segments.len())
    }
}
