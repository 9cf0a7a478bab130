//! Advances and persists the log start offset and, for a tiered log, the local start offset.

use std::io::IoSlice;
use std::path::{Path, PathBuf};

use wire::ids::Offset;

use crate::FileError;
use crate::log::Log;
use crate::log::io::{self, DiskFile, account};
use crate::log::names::{local_start_name, parse_local_start};

const LOCAL_START_TEXT: &[u8] = b"Earlier records are in remote storage. Do not delete this file.\n";

impl Log {
    /// Advances the log start offset to `offset`, at most to the high watermark; returns the new value.
    /// Records before it cannot be read any more, and whole segments are deleted by the next
    /// [`reclaim`](Self::reclaim).
    pub fn set_start_offset(&mut self, offset: Offset) -> Offset {
        let mut view = self.shared.write();
        let start_offset = offset.min(view.high_watermark).max(view.log_start());
        view.start_at(start_offset);
        view.set_remote_start(start_offset);
        self.epochs_changed |= view.trim_epochs();
        start_offset
    }

    /// Like [`set_start_offset`](Self::set_start_offset), but also writes the leader epoch checkpoint, which recovery
    /// uses to confirm the log start offset after a crash.
    pub(crate) fn save_start_offset(&mut self, offset: Offset) -> Result<Offset, FileError> {
        let start_offset = self.set_start_offset(offset);
        self.end_deleted_transactions()?;
        self.save_or_remove_epochs()?;
        self.save_local_start()?;
        Ok(start_offset)
    }

    /// Advances the local log start offset of a tiered log to `offset`, without changing the log start offset.
    pub(in crate::log) fn move_local_start(&mut self, offset: Offset) -> Result<(), FileError> {
        self.may_have_local_start = true;
        write_local_start(&self.dir, Some(offset))?;
        let mut view = self.shared.write();
        let log_start = view.log_start();
        debug_assert!(offset <= view.end_offset, "the local start passes the end");
        view.start_at(offset);
        view.set_remote_start(log_start);
        debug_assert_eq!(view.log_start(), log_start, "offloading deletes records");
        Ok(())
    }

    /// Updates the `plimsoll.local-start.N` file to match the local log start offset.
    pub(in crate::log) fn save_local_start(&mut self) -> Result<(), FileError> {
        let wanted = self.shared.read().offloaded_end();
        if wanted.is_some() || self.may_have_local_start {
            self.may_have_local_start = true;
            write_local_start(&self.dir, wanted)?;
            self.may_have_local_start = wanted.is_some();
        }
        Ok(())
    }

    /// Syncs the producer snapshot at the local log start offset, if earlier records are only in remote storage.
    pub(in crate::log) fn sync_local_start(&self) -> Result<(), FileError> {
        let Some(offset) = self.shared.read().offloaded_end() else { return Ok(()) };
        self.sync_snapshot(offset)?;
        io::sync_dir(&self.dir)
    }
}

pub(crate) fn write_local_start(dir: &Path, offset: Option<Offset>) -> Result<(), FileError> {
    let name = offset.map(local_start_name);
    name_local_start(dir, name.as_ref())?;
    name.map_or(Ok(()), |name| fill_local_start(dir.join(name)))
}

/// Puts text into the file if there is room, so that a removal of empty files leaves it. Without any marker file,
/// recovery would take the `.deleted` files of offloaded segments for Kafka's retention.
fn fill_local_start(path: PathBuf) -> Result<(), FileError> {
    if account::is_saturated() || io::size_bytes(&path)? > 0 {
        return Ok(());
    }
    io::unless_full(DiskFile::create(path).and_then(|file| {
        file.write_at(&mut [IoSlice::new(LOCAL_START_TEXT)], 0)?;
        file.sync_new()
    }))
}

fn name_local_start(dir: &Path, wanted: Option<&String>) -> Result<(), FileError> {
    let mut present = io::list(dir)?;
    present.retain(|name| parse_local_start(name).is_some());
    if present.iter().eq(wanted) {
        return Ok(());
    }
    if let Some(wanted) = wanted {
        match present.pop() {
            Some(old) => io::rename(&dir.join(old), &dir.join(wanted))?,
            None => drop(DiskFile::create(dir.join(wanted))?),
        }
    }
    let mut others = present.iter().filter(|name| Some(*name) != wanted);
    others.try_for_each(|name| io::remove(&dir.join(name)))?;
    io::sync_dir(dir)
}
