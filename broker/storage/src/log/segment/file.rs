//! One file of a segment, opened when it is first needed: most partitions of a broker sleep.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use wire::ids::Offset;

use crate::FileError;
use crate::log::io::{self, DiskFile, is_not_found};
use crate::log::names::{Kind, SWAP};

#[derive(Debug)]
pub(crate) struct SegmentFile {
    dir: Arc<Path>,
    offset: Offset,
    kind: Kind,
    file: OnceLock<DiskFile>,
}

impl SegmentFile {
    /// A file that is there, or will be.
    pub(crate) const fn new(dir: Arc<Path>, offset: Offset, kind: Kind) -> Self {
        Self { dir, offset, kind, file: OnceLock::new() }
    }

    /// Makes it empty, also when it is there already. It is closed again: thousands of partitions may be made
    /// at once.
    pub(crate) fn create(dir: Arc<Path>, offset: Offset, kind: Kind) -> Result<Self, FileError> {
        let this = Self::new(dir, offset, kind);
        DiskFile::create(this.path())?;
        Ok(this)
    }

    /// Opens the file under the name that it has until a swap is complete.
    pub(crate) fn open_swapped(&self) -> Result<(), FileError> {
        let file = DiskFile::open(self.kind.path_with(&self.dir, self.offset, SWAP))?;
        let _ = self.file.set(file.named(self.path()));
        Ok(())
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.dir
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.kind.path(&self.dir, self.offset)
    }

    /// The file, if it is open.
    pub(crate) fn opened(&self) -> Option<&DiskFile> {
        self.file.get()
    }

    /// Uses the file that `other` has open, if it has.
    pub(crate) fn share(&self, other: &Self) -> Result<(), FileError> {
        if let Some(file) = other.opened() {
            let _ = self.file.set(file.duplicate()?);
        }
        Ok(())
    }

    /// The open file. Before the writer renames a file it opens it here: who comes late finds it open, and
    /// never another one that has its name by then.
    pub(crate) fn get(&self) -> Result<&DiskFile, FileError> {
        if let Some(file) = self.file.get() {
            return Ok(file);
        }
        let opened = DiskFile::open(self.path());
        match self.file.get() {
            Some(file) => Ok(file),
            None => opened.map(|opened| self.file.get_or_init(|| opened)),
        }
    }

    /// The open file, made if it is not there.
    pub(crate) fn get_or_create(&self) -> Result<&DiskFile, FileError> {
        match self.get() {
            Err(error) if is_not_found(&error) => {
                let created = DiskFile::create(self.path())?;
                Ok(self.file.get_or_init(|| created))
            }
            result => result,
        }
    }

    /// Uses the file, and closes it again if it was not open.
    pub(crate) fn with<T>(
        &self,
        work: impl FnOnce(&DiskFile) -> Result<T, FileError>,
    ) -> Result<T, FileError> {
        if let Some(file) = self.file.get() {
            return work(file);
        }
        let opened = DiskFile::open(self.path());
        match self.file.get() {
            Some(file) => work(file),
            None => work(&opened?),
        }
    }

    /// The size, without opening the file.
    pub(crate) fn size_bytes(&self) -> Result<u64, FileError> {
        if let Some(file) = self.file.get() {
            return file.size_bytes();
        }
        let size_bytes = io::size_bytes(&self.path());
        self.file.get().map_or(size_bytes, DiskFile::size_bytes)
    }
}
