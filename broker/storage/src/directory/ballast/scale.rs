//! Scales the ballast with the number of logs, since each may need space to delete its segments on a full
//! disk.

use std::sync::atomic::Ordering;

use crate::FileError;
use crate::directory::health::{is_from_disk, retrying};
use crate::directory::{LogDirectory, State};
use crate::log::io::{self, DiskFile};
use crate::space::{MARGIN_BYTES, Space};

/// When the ballast is sized, the number of logs is rounded up to a multiple of this value, so that the ballast file
/// is rarely resized.
const STEP_LOGS: u64 = 64;

/// The space to leave free when enlarging the ballast file, so that enlarging it does not fill the disk.
const SPARE_BYTES: u64 = 4 * MARGIN_BYTES;

impl LogDirectory {
    pub(crate) fn scale_ballast(&self, bytes_per_log: u64) {
        self.ballast.bytes_per_log.store(bytes_per_log, Ordering::Relaxed);
        self.update_ballast_size();
    }

    /// Resizes an online directory's ballast file to match its current number of logs. The file grows only as far as
    /// free space allows.
    pub(crate) fn fit_ballast(&self) {
        if self.ballast.bytes_per_log.load(Ordering::Relaxed) == 0 {
            return;
        }
        self.update_ballast_size();
        // Hold the state lock, so that the ballast is not released while it is being resized.
        let changing = self.changing();
        if self.state() != State::Online {
            return;
        }
        let resized = self.stall.activity.track(|| retrying(|| self.resize_ballast()));
        drop(changing);
        if let Err(error) = resized
            && is_from_disk(&error)
        {
            self.handle_error(&error);
        }
    }

    fn update_ballast_size(&self) {
        let logs = (self.log_count() as u64).next_multiple_of(STEP_LOGS);
        let scaled_bytes = logs.saturating_mul(self.ballast.bytes_per_log.load(Ordering::Relaxed));
        self.ballast.scaled_bytes.store(scaled_bytes, Ordering::Relaxed);
    }

    fn resize_ballast(&self) -> Result<(), FileError> {
        let held_bytes = self.ballast.held_bytes();
        let wanted_bytes = self.ballast.size_bytes();
        // Do not resize a missing ballast: `repair_files` recreates it.
        if held_bytes == wanted_bytes || held_bytes == 0 {
            return Ok(());
        }
        let room_bytes = Space::of(&self.path)?.writable_bytes.saturating_sub(SPARE_BYTES);
        let size_bytes = wanted_bytes.min(held_bytes.saturating_add(room_bytes));
        // If the file cannot be opened, skip the resize until the next call. The process may just be out of file
        // descriptors, which is not a disk failure.
        let Ok(file) = DiskFile::open(self.ballast.path()) else { return Ok(()) };
        match size_bytes.cmp(&held_bytes) {
            std::cmp::Ordering::Less => file.truncate(size_bytes),
            std::cmp::Ordering::Equal => Ok(()),
            std::cmp::Ordering::Greater => match super::write(&file, held_bytes, size_bytes) {
                Err(error) if io::is_full(&error) && error.operation != io::SYNC => file.truncate(held_bytes),
                written => written,
            },
        }
    }
}
