//! Charges the blocks and inodes that file operations allocate in a saturated log directory to its reserve.
//!
//! A log does not know its directory. The directory instead [opens its account](charging) on the thread that runs an
//! operation, and every system call of [`io`](super) that allocates or frees space consults it.

use std::cell::RefCell;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use crate::{DiskCall, FileError, Latency};

/// The unit in which space is charged.
pub(crate) const BLOCK_BYTES: u64 = 4096;

/// What an operation allocates space for. In a saturated directory, each use stops at its own level of free space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReserveUse {
    /// Work that needs an online directory, and was under way when the disk filled. It gets nothing.
    Online,
    /// A follower's appends of ordinary records, made to catch up with its leader.
    CatchUp,
    /// A file that only helps recovery, and that the operation can do without.
    Optional,
    /// Creating the log of an internal topic's partition.
    NewLog,
    /// The records that a coordinator writes.
    Coordination,
    /// Records that allow space to be freed once they are written: transaction markers and commit or abort decisions,
    /// tombstones, and share state snapshots.
    Completion,
    /// A follower's appends of an internal topic's records, or of any topic's transaction markers.
    Replication,
    /// One step of a compaction, a split or a repair.
    Step,
    /// A new file that is no larger than what the operation has just deleted.
    Replacement,
    /// Deletion, truncation, checkpoints, recovery and shutdown.
    Administration,
}

/// The space that one system call takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Allocation {
    /// A multiple of [`BLOCK_BYTES`].
    pub(crate) bytes: u64,
    pub(crate) inodes: u64,
}

/// The space of a log directory.
pub(crate) trait Account {
    /// Where the directory's writes and syncs are measured.
    fn latency(&self) -> &Latency;
    /// Whether allocations are charged.
    fn is_saturated(&self) -> bool;
    /// Charges an allocation, or returns false if too little of the reserve is left for `purpose`.
    fn charge(&self, purpose: ReserveUse, allocation: Allocation) -> bool;
    /// Notes that `bytes` were freed.
    fn credit(&self, bytes: u64);
    /// Calls `allocate` if `bytes` may be allocated before they are needed.
    fn preallocate(&self, bytes: u64, allocate: &dyn Fn() -> Result<(), FileError>) -> Result<(), FileError>;
}

type Open = (Arc<dyn Account>, ReserveUse);

thread_local! {
    static OPEN: RefCell<Option<Open>> = const { RefCell::new(None) };
}

/// Puts the previous account back when it is dropped, also after a panic.
struct Restore(Option<Open>);

impl Drop for Restore {
    fn drop(&mut self) {
        OPEN.set(self.0.take());
    }
}

/// Runs `work`, and charges what it allocates on this thread to `account`.
pub(crate) fn charging<T>(account: Arc<dyn Account>, purpose: ReserveUse, work: impl FnOnce() -> T) -> T {
    let _restore = Restore(OPEN.replace(Some((account, purpose))));
    work()
}

/// Runs `work` as [`ReserveUse::Optional`].
pub(crate) fn optional<T>(work: impl FnOnce() -> T) -> T {
    using(ReserveUse::Optional, work)
}

/// Runs `work` for another `purpose` than the operation that it is a part of.
pub(crate) fn using<T>(purpose: ReserveUse, work: impl FnOnce() -> T) -> T {
    match saturated() {
        Some((account, _)) => charging(account, purpose, work),
        None => work(),
    }
}

/// Runs a system call that writes `bytes`, and records its latency for the directory that this thread works in.
pub(super) fn measured<T>(call: DiskCall, bytes: usize, run: impl FnOnce() -> T) -> T {
    OPEN.with_borrow(|open| match open {
        Some((account, _)) => account.latency().measure(call, bytes, run),
        None => run(),
    })
}

fn saturated() -> Option<Open> {
    OPEN.with_borrow(|open| open.as_ref().filter(|(account, _)| account.is_saturated()).cloned())
}

/// Whether this thread works in a saturated directory, which gets no file that can be derived later.
pub(crate) fn is_saturated() -> bool {
    saturated().is_some()
}

/// The space that a file of this size takes.
pub(crate) const fn in_blocks(size_bytes: u64) -> u64 {
    size_bytes.next_multiple_of(BLOCK_BYTES)
}

/// The space that writing the range `written` takes in a file of `size_bytes`, of which `held_bytes` are not holes.
pub(super) fn allocated_by(written: Range<u64>, size_bytes: u64, held_bytes: u64) -> u64 {
    let first_block = written.start / BLOCK_BYTES * BLOCK_BYTES;
    if written.end > size_bytes {
        in_blocks(written.end) - first_block.max(in_blocks(size_bytes))
    } else {
        (in_blocks(written.end) - first_block)
            .min(in_blocks(size_bytes).saturating_sub(in_blocks(held_bytes)))
    }
}

/// Charges an allocation, or fails as a full disk does.
pub(super) fn charge(operation: &'static str, path: &Path, allocation: Allocation) -> Result<(), FileError> {
    match saturated() {
        Some((account, purpose)) if !account.charge(purpose, allocation) => {
            Err(FileError::no_space(operation, path))
        }
        _ => Ok(()),
    }
}

pub(super) fn credit(bytes: u64) {
    if bytes > 0
        && let Some((account, _)) = saturated()
    {
        account.credit(bytes);
    }
}

/// The space to [credit] when the file at `path` is removed, emptied or replaced.
pub(super) fn held_bytes(path: &Path) -> u64 {
    if !is_saturated() {
        return 0;
    }
    match rustix::fs::lstat(path) {
        Ok(file) if file.st_nlink == 1 => in_blocks(file.st_size as u64),
        _ => 0,
    }
}

pub(super) fn preallocate(bytes: u64, allocate: impl Fn() -> Result<(), FileError>) -> Result<(), FileError> {
    match OPEN.with_borrow(Clone::clone) {
        Some((account, _)) => account.preallocate(bytes, &allocate),
        None => allocate(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_takes_the_blocks_that_the_file_lacks() {
        for (written, size_bytes, held_bytes, blocks) in [
            (0..1, 0, 0, 1),
            (100..4096, 100, 4096, 0),
            (4000..9000, 4000, 4096, 2),
            (40_960..41_000, 0, 0, 1),
            (0..8192, 41_000, 4096, 2),
            (0..8192, 8192, 8192, 0),
        ] {
            assert_eq!(allocated_by(written, size_bytes, held_bytes), blocks * BLOCK_BYTES);
        }
    }
}
