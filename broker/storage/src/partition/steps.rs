//! Runs segment splits and compactions in steps that are small enough to fit into the reserved space of a full log
//! directory.

use super::Partition;
use crate::FileError;
use crate::clock::now_ms;
use crate::directory::{Access, ReserveUse};
use crate::log::{CompactionError, Log, Split};

impl Partition {
    /// Splits a segment in steps. Returns `Some(false)` if the split would need too much disk space, and `None` if it
    /// was interrupted. Completed steps are not rolled back.
    pub(crate) fn split(&self, mut split: Split) -> Option<bool> {
        let stop = &self.directory.is_closing;
        let budget = self.directory.split_budget();
        if !self.prepare_step(|| split.prepare(budget, stop))? {
            return Some(false);
        }
        loop {
            self.prepare_step(|| split.is_ready())?.then_some(())?;
            let bytes_max = self.directory.step_record_bytes();
            let Some(piece) = self.prepare_step(|| split.next(bytes_max, stop))? else { return Some(true) };
            self.install_step(|log| log.install_piece(piece, now_ms()))?;
        }
    }

    /// Runs `work` with the log's writer locked. Returns `None` on an error, which has already been handled.
    pub(crate) fn change<T>(&self, work: impl FnMut(&mut Log) -> Result<T, FileError>) -> Option<T> {
        self.with(self.log().as_mut(), Access::Administer, work).ok()
    }

    /// Like [`change`](Self::change), for the preparation of a step, which leaves deletion its part of the reserve.
    pub(crate) fn change_in_step<T>(&self, work: impl FnMut(&mut Log) -> Result<T, FileError>) -> Option<T> {
        self.with(self.log().as_mut(), Access::Reserve(ReserveUse::Step), work).ok()
    }

    /// Runs `work` concurrently with the log's writer. `None` after a failure, which has already been
    /// handled.
    pub(crate) fn prepare_step<T>(&self, work: impl FnOnce() -> Result<T, CompactionError>) -> Option<T> {
        let result = self.beside_writer(Access::Reserve(ReserveUse::Step), work);
        self.announce_damage();
        result.ok()?
    }

    /// Puts new files into the log, and removes the old ones at once.
    pub(crate) fn install_step(
        &self,
        install: impl FnOnce(&mut Log) -> Result<bool, FileError>,
    ) -> Option<()> {
        crate::simulation::pause();
        let mut install = Some(install);
        let installed = self.change(|log| {
            let is_installed = install.take().map_or(Ok(false), |install| install(log))?;
            log.remove_deleted(i64::MAX)?;
            Ok(is_installed)
        });
        self.directory.publish_freed_space();
        installed?.then_some(())
    }

    /// Runs `work`, which reads the log and writes new segment files, without locking the log's writer. Returns
    /// `None` if the log directory is unavailable, or if the log was deleted or moved in the meantime, in which case
    /// missing files do not count as a disk failure. An error means that the log is damaged.
    pub(crate) fn beside_writer<T>(
        &self,
        access: Access,
        work: impl FnOnce() -> Result<T, CompactionError>,
    ) -> Result<Option<T>, CompactionError> {
        let mut work = Some(work);
        let sorted = || -> Result<_, FileError> {
            match work.take().map(|work| work()) {
                Some(Err(CompactionError::File(_))) if self.is_closed() => Ok(Ok(None)),
                Some(Err(CompactionError::File(error))) => Err(error),
                Some(Ok(done)) => Ok(Ok(Some(done))),
                Some(Err(damaged @ (CompactionError::Damaged { .. } | CompactionError::Inconsistent(_)))) => {
                    Ok(Err(damaged))
                }
                Some(Err(CompactionError::Stopped)) | None => Ok(Ok(None)),
            }
        };
        self.directory.attempt(access, sorted).unwrap_or(Ok(None))
    }
}
