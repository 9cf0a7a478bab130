//! One file of a segment. It is opened when it is needed, and may be closed again by its [pool](super::descriptors).

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use wire::ids::Offset;

use super::descriptors::{Awaited, Name, Slot};
use crate::FileError;
use crate::log::io::{self, DiskFile, is_not_found};
use crate::log::names::{Kind, SWAP};

#[derive(Debug)]
pub(crate) struct SegmentFile {
    dir: Arc<Path>,
    offset: Offset,
    kind: Kind,
    /// The file's entry in the descriptor pool. It is created lazily, because most files are never opened.
    slot: OnceLock<Arc<Slot>>,
}

/// Closes a file that was only read when it is dropped.
pub(crate) struct KeptOpen {
    _file: Arc<DiskFile>,
    slot: Arc<Slot>,
}

impl Drop for KeptOpen {
    fn drop(&mut self) {
        self.slot.close_unwritten();
    }
}

impl SegmentFile {
    /// Names a file without opening or creating it.
    pub(crate) const fn new(dir: Arc<Path>, offset: Offset, kind: Kind) -> Self {
        Self { dir, offset, kind, slot: OnceLock::new() }
    }

    /// Creates or empties the file, but does not keep it open. Creating thousands of partitions at once could
    /// otherwise exhaust the file descriptors.
    pub(crate) fn create(dir: Arc<Path>, offset: Offset, kind: Kind) -> Result<Self, FileError> {
        let this = Self::new(dir, offset, kind);
        DiskFile::create(this.path())?;
        Ok(this)
    }

    /// Opens the file under its temporary `.swap` name.
    pub(crate) fn open_swapped(&self) -> Result<(), FileError> {
        let file = DiskFile::open(self.kind.path_with(&self.dir, self.offset, SWAP))?;
        self.slot().insert(Arc::new(file.named(self.path())));
        Ok(())
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.dir
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.kind.path(&self.dir, self.offset)
    }

    fn slot(&self) -> &Arc<Slot> {
        self.slot.get_or_init(|| Slot::new(&self.dir))
    }

    /// The file, if it is open.
    pub(crate) fn opened(&self) -> Option<Arc<DiskFile>> {
        self.slot.get()?.peek()
    }

    /// Duplicates the descriptor of `other`, if it is open, so that both refer to the same file.
    pub(crate) fn share(&self, other: &Self) -> Result<(), FileError> {
        if let Some(file) = other.opened() {
            self.slot().insert(Arc::new(file.duplicate()?));
        }
        Ok(())
    }

    /// Returns the file, opening it if necessary. The pool does not close it while the caller holds the `Arc`.
    pub(crate) fn get(&self) -> Result<Arc<DiskFile>, FileError> {
        match self.slot().get() {
            Some(file) => Ok(file),
            None => Ok(self.slot().insert(self.open()?)),
        }
    }

    /// The open file, which is created if it does not exist.
    pub(crate) fn get_or_create(&self) -> Result<Arc<DiskFile>, FileError> {
        // Never recreate a deleted transaction index: it would lack the earlier aborts, and hide the deletion from
        // the file watcher.
        let may_create = || self.kind != Kind::TransactionIndex || !self.slot().was_closed();
        match self.get() {
            Err(error) if is_not_found(&error) && may_create() => {
                Ok(self.slot().insert(Arc::new(DiskFile::create(self.path())?)))
            }
            result => result,
        }
    }

    /// Runs `work` on the file, opening it just for this call if necessary.
    pub(crate) fn with<T>(
        &self,
        work: impl FnOnce(&DiskFile) -> Result<T, FileError>,
    ) -> Result<T, FileError> {
        let file = self.slot.get().and_then(|slot| slot.get()).map_or_else(|| self.open(), Ok)?;
        work(&file)
    }

    /// Keeps the file open for a series of reads, each of which would otherwise open it. Nothing may write to it
    /// meanwhile. `None` if it is open already, or cannot be opened, which the first read then reports.
    pub(super) fn keep_open(&self) -> Option<KeptOpen> {
        if self.opened().is_some() {
            return None;
        }
        Some(KeptOpen { _file: self.get().ok()?, slot: Arc::clone(self.slot()) })
    }

    /// The size, without opening the file.
    pub(crate) fn size_bytes(&self) -> Result<u64, FileError> {
        if let Some(file) = self.opened() {
            return file.size_bytes();
        }
        let size_bytes = io::size_bytes(&self.path());
        self.after_rename()?.map_or(size_bytes, |file| file.size_bytes())
    }

    fn open(&self) -> Result<Arc<DiskFile>, FileError> {
        let mut opened = DiskFile::open(self.path());
        if opened.as_ref().is_err_and(io::lacks_descriptors) {
            self.slot().close_others(usize::MAX);
            opened = DiskFile::open(self.path());
        }
        if let Some(file) = self.after_rename()? {
            return Ok(file);
        }
        let opened = opened?;
        if let Some(slot) = self.slot.get() {
            slot.compare(&opened);
        }
        Ok(Arc::new(opened))
    }

    /// Call this after accessing the file by path, because the log's writer may have put another file at that path in
    /// the meantime. The writer opens the original before doing so. If the original is open, this returns it, and the
    /// caller must use it instead. Fails if the original has since been removed from the log and closed.
    fn after_rename(&self) -> Result<Option<Arc<DiskFile>>, FileError> {
        let Some(slot) = self.slot.get() else { return Ok(None) };
        slot.peek_unless_gone().map_err(|errno| FileError::of("open", &self.path())(errno.into()))
    }

    /// Pins the file open before the writer renames or replaces it, so that concurrent readers get this file and
    /// never its replacement.
    pub(crate) fn hold_open(&self) -> Result<(), FileError> {
        self.slot().advance_name(Name::Changing);
        self.get().map(drop)
    }

    /// Unpins a file that was removed from the log, so that it can be closed. A later read then fails, and the
    /// client retries.
    pub(crate) fn set_removed(&self) {
        if let Some(slot) = self.slot.get().filter(|slot| slot.peek().is_some()) {
            slot.advance_name(Name::Removed);
        }
    }

    /// Notes that the log no longer needs the file. Readers can then keep it open only until it is unlinked.
    pub(in crate::log) fn close_once_unlinked(&self) {
        if let Some(slot) = self.slot.get() {
            slot.close_once_unlinked();
        }
    }

    pub(in crate::log) fn await_read(&self) -> Awaited {
        self.slot().await_read()
    }

    pub(crate) fn is_removed(&self) -> bool {
        self.slot.get().is_some_and(|slot| slot.name() == Name::Removed)
    }

    /// Whether the descriptor pool has closed the file, and the same file is still at its path, unmodified.
    pub(crate) fn is_closed_in_place(&self) -> bool {
        self.slot.get().is_some_and(|slot| slot.was_closed_at(&self.path()))
    }

    /// Opens the file for appending. Fails if it was replaced, while closed, by a file shorter than `size_bytes`.
    pub(crate) fn get_for_append(&self, size_bytes: u64) -> Result<Arc<DiskFile>, FileError> {
        let file = self.get()?;
        if self.replacements() > 0 && file.size_bytes()? < size_bytes {
            let reason = std::io::Error::new(std::io::ErrorKind::NotFound, "a shorter file has replaced it");
            return Err(FileError::of("write to", file.path())(reason));
        }
        Ok(file)
    }

    /// The number of times that reopening found the file modified or replaced.
    pub(crate) fn replacements(&self) -> u64 {
        self.slot.get().map_or(0, |slot| slot.replacements())
    }

    /// Pins the file open, so that it can be restored from its descriptor if it is deleted externally. The file is
    /// not pinned if the log directory has reached its limit of pinned descriptors.
    pub(crate) fn retain(&self) -> Result<(), FileError> {
        let slot = self.slot();
        let file = slot.may_retain().then(|| self.get()).transpose()?;
        slot.set_retained(file.is_some());
        // Close any excess files: this directory's descriptor budget shrinks when another directory comes into
        // use.
        slot.close_others(0);
        Ok(())
    }

    pub(crate) fn stop_retaining(&self) {
        if let Some(slot) = self.slot.get() {
            slot.set_retained(false);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn a_reader_never_takes_a_file_that_is_being_removed_for_closed() {
        let dir = tempfile::tempdir().unwrap();
        let path: Arc<Path> = dir.path().into();
        SegmentFile::create(Arc::clone(&path), Offset(0), Kind::Log).unwrap();
        for _ in 0..200 {
            let files = [(); 100].map(|()| SegmentFile::new(Arc::clone(&path), Offset(0), Kind::Log));
            let current = AtomicUsize::new(0);
            std::thread::scope(|scope| {
                scope.spawn(|| {
                    while let Some(file) = files.get(current.load(Ordering::Relaxed)) {
                        file.after_rename().unwrap();
                    }
                });
                for file in &files {
                    file.hold_open().unwrap();
                    file.set_removed();
                    current.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
    }
}
