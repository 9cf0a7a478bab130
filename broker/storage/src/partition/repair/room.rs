//! Makes room for a repair in a directory that cannot hold a second copy of the damaged segment.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::DirectoryUnavailable;
use crate::directory::{Access, LogDirectory, ReserveUse, State};
use crate::log::Patch;
use crate::log::io::account::{Allocation, in_blocks};
use crate::partition::{Partition, PartitionError};

/// The number of bytes by which a repair may grow a segment without checking for free space. This allows for the
/// empty batches that replace dropped records. In a full log directory, larger growth must fit into the space
/// reserved for followers that are catching up.
const GROWTH_BYTES_MAX: u64 = 64 << 10;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl LogDirectory {
    /// The size of the largest segment that a repair can copy.
    pub(crate) fn copy_bytes_max(&self) -> u64 {
        match self.state() {
            State::Online => self.refresh_space().map_or(0, |space| space.writable_bytes),
            _ => self.step_record_bytes(),
        }
    }
}

pub(super) fn no_room(directory: &LogDirectory, needed_bytes: u64) -> DirectoryUnavailable {
    let reason = format!("the repair needs {needed_bytes} free bytes").into();
    DirectoryUnavailable { reason, ..directory.unavailable() }
}

impl Partition {
    /// Splits the segment under repair if the disk has no room for a copy of it. Returns false if the log has changed
    /// since the repair began.
    pub(super) fn make_room_for(&self, patch: &mut Patch) -> Result<bool, PartitionError> {
        if !patch.is_installable() {
            return Ok(true);
        }
        let growth = Allocation { bytes: in_blocks(patch.growth_bytes()), inodes: 0 };
        if growth.bytes > GROWTH_BYTES_MAX
            && self.directory.state() == State::Saturated
            && !self.directory.has_room_for(ReserveUse::CatchUp, growth)
        {
            return Err(no_room(&self.directory, growth.bytes).into());
        }
        if !patch.repairs() {
            return Ok(true);
        }

        loop {
            if patch.needed_bytes() <= self.directory.copy_bytes_max() {
                return Ok(true);
            }
            if patch.stop_sending() {
                break;
            }
            if self.directory.is_closing.load(Ordering::Relaxed) || self.is_closed() {
                return Err(PartitionError::Closed);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        self.flush()?;
        let split = self.change(|log| Ok(log.plan_split_for(patch))).ok_or(PartitionError::Closed)?;
        if split.is_some_and(|split| self.split(split) != Some(true)) {
            return Err(no_room(&self.directory, patch.needed_bytes()).into());
        }
        self.directory.outdate_checkpoints();
        self.with(self.log().as_mut(), Access::Administer, |log| log.detach_patch(patch))
    }
}
