//! Decides which writes may use the reserve, which is the space that a saturated (full) directory gains by releasing
//! its ballast file.
//!
//! Each kind of write is refused below its own free space threshold, so less important writes cannot starve more
//! important ones. The last eighth of the reserve is kept for deleting data.
//!
//! No write can block an operation that frees space. Each use can take only space that all later ones can take too:
//!
//! 1. Catching up, which frees nothing.
//! 2. Coordinators' records, which free nothing and wait for their copies in 4.
//! 3. Decisions, markers, tombstones and share snapshots, which let 5 or 6 remove records once 4 has committed them.
//! 4. Followers' copies of 2 and 3.
//! 5. Compaction, splitting and repair. A step is not begun unless it frees more than its indexes and snapshots take.
//! 6. Deletion and retention, which need no space to truncate a file.
//!
//! Use 6 waits for nothing. Use 5 passes open transactions in the internal topics, which hold all that 2 to 4 have
//! written, and elsewhere waits only for the markers of 3. So only live records can use up the reserve, and on one
//! broker they leave room for 3. Across brokers, that assumes that a follower has at most 1/16 of the ballast less free
//! than its leader. Otherwise copies of 2 can take the room of 4, and only 6 ends that.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::ballast::substitute::KEPT_BYTES_MAX;
use super::{Access, LogDirectory, ReserveUse, State};
use crate::FileError;
use crate::log::io::account::{Account, Allocation};
use crate::log::{FILES_PER_SEGMENT, SplitBudget};
use crate::space::Space;

/// The minimum space kept free for deleting data on a full disk, regardless of the ballast size.
const SHARE_BYTES_MIN: u64 = 256 << 10;
const LIMITED_SHARE_BYTES_MIN: u64 = 1 << 10;

/// The inodes reserved for deleting data, which has to rewrite a few small files.
const INODES_MIN: u64 = 8;
/// The inodes kept free for segment rolls and compaction, which reclaim space for the coordinators' writes.
const STEP_INODES: u64 = 24;
/// The inodes that a new segment needs: its log file, two indexes and a producer snapshot.
const SEGMENT_INODES: u64 = FILES_PER_SEGMENT + 1;
/// The most small files that a trim or a repair, and the roll of its segment, add before a split.
const PREPARATION_FILES: u64 = 8;

/// The free space thresholds below which each `ReserveUse` is refused, in shares (eighths of the reserve).
#[derive(Clone, Copy, Debug)]
struct Levels {
    share_bytes: u64,
}

impl Levels {
    fn of(ballast_bytes: u64) -> Self {
        Self { share_bytes: (ballast_bytes / 8).max(SHARE_BYTES_MIN) }
    }

    /// The thresholds for a directory that had no ballast to release, and may have only a few free blocks.
    fn within(free_bytes: u64) -> Self {
        Self { share_bytes: (free_bytes / 8).max(LIMITED_SHARE_BYTES_MIN) }
    }

    const fn floor_bytes(self, purpose: ReserveUse) -> u64 {
        match purpose {
            ReserveUse::Online => u64::MAX,
            ReserveUse::CatchUp | ReserveUse::Optional => 5 * self.share_bytes,
            ReserveUse::NewLog | ReserveUse::Coordination => 3 * self.share_bytes + self.share_bytes / 2,
            ReserveUse::Completion => 3 * self.share_bytes + self.share_bytes / 4,
            ReserveUse::Replication => 3 * self.share_bytes,
            ReserveUse::Step => self.share_bytes,
            ReserveUse::Replacement | ReserveUse::Administration => 0,
        }
    }

    /// Returns the space that one step of a compaction or segment split may use on a full disk, which is at most two
    /// eighths of the reserved space. Appends always leave three eighths free, so even during a step one eighth
    /// remains for deleting data.
    fn step_bytes(self, free_bytes: u64) -> u64 {
        free_bytes.saturating_sub(self.share_bytes).min(2 * self.share_bytes)
    }

    /// Returns how much space a segment split may spend in total on overhead, such as the new segments' indexes and
    /// producer snapshots. The overhead builds up before the split frees anything, so the limit leaves enough room to
    /// write the last new segment.
    fn overhead_bytes(self, free_bytes: u64) -> u64 {
        free_bytes.saturating_sub(4 * self.share_bytes).max(self.share_bytes / 4)
    }
}

/// Tracks how much of the reserved space has been used since the directory became full.
#[derive(Debug, Default)]
pub(super) struct Reserve {
    /// The bytes allocated since the directory filled, minus those freed. Limits writes even under a disk quota
    /// that `statvfs` does not report.
    used_bytes: AtomicU64,
    has_warned: AtomicBool,
    pub(super) has_failed_release: AtomicBool,
    /// Whether space was freed since the filesystem was last synced for that reason.
    pub(super) has_freed: AtomicBool,
    /// Whether a write was refused although the filesystem reported room, as it does under a user's quota. Only the
    /// released ballast is then known to be free.
    pub(super) is_space_overstated: AtomicBool,
}

impl Reserve {
    pub(super) fn reset(&self) {
        self.used_bytes.store(0, Ordering::Relaxed);
        self.has_warned.store(false, Ordering::Relaxed);
        self.has_failed_release.store(false, Ordering::Relaxed);
        self.is_space_overstated.store(false, Ordering::Relaxed);
    }
}

impl Account for LogDirectory {
    fn latency(&self) -> &crate::Latency {
        &self.latency
    }

    fn is_saturated(&self) -> bool {
        self.state() == State::Saturated
    }

    fn charge(&self, purpose: ReserveUse, allocation: Allocation) -> bool {
        if !self.has_room_for(purpose, allocation) {
            if purpose == ReserveUse::Coordination
                && !self.is_release_due.load(Ordering::Acquire)
                && !self.reserve.has_warned.swap(true, Ordering::Relaxed)
            {
                tracing::warn!(
                    path = %self.path.display(),
                    "the reserve of a saturated log directory is used up: offset commits and transactions fail \
                     until space is freed"
                );
            }
            return false;
        }
        if allocation.bytes > 0 && may_use_substitute(purpose) && self.ballast.substitute_bytes() > 0 {
            // Ignore a failure to make room: the write itself then reports the error.
            let _ = self.ballast.make_room(allocation.bytes, self.free_bytes(0));
        }
        self.reserve.used_bytes.fetch_add(allocation.bytes, Ordering::Relaxed);
        true
    }

    fn credit(&self, bytes: u64) {
        let less = |used_bytes: u64| Some(used_bytes.saturating_sub(bytes));
        let _ = self.reserve.used_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, less);
        self.reserve.has_freed.store(true, Ordering::Relaxed);
    }

    fn preallocate(&self, bytes: u64, allocate: &dyn Fn() -> Result<(), FileError>) -> Result<(), FileError> {
        let _preallocating = self.preallocating.lock();
        if bytes <= self.spare_bytes() { allocate() } else { Ok(()) }
    }
}

/// Whether the substitute ballast file is kept for this use.
const fn may_use_substitute(purpose: ReserveUse) -> bool {
    use ReserveUse::{Completion, Coordination, NewLog, Replication};
    matches!(purpose, NewLog | Coordination | Completion | Replication)
}

impl LogDirectory {
    /// Runs `load`, which loads the directory's logs. If the directory is full and never had a ballast file (reserved
    /// disk space), a placeholder file first takes most of the free space, so that loading cannot use it up. The
    /// placeholder is shrunk afterwards. If `is_complete` reports that some logs could not be opened, it is emptied
    /// to make room for them.
    pub(crate) fn keeping_reserve<T>(
        self: &Arc<Self>,
        load: impl FnOnce() -> T,
        is_complete: impl FnOnce(&T) -> bool,
    ) -> T {
        if self.state() != State::Saturated || !self.ballast.has_substitute() {
            return load();
        }
        // Ignore the result: `attempt` records any error in the directory's state.
        let _ = self.attempt(Access::Administer, || self.ballast.fill_substitute());
        let loaded = load();
        let kept_bytes = if is_complete(&loaded) { KEPT_BYTES_MAX } else { 0 };
        let _ = self.attempt(Access::Administer, || self.ballast.shrink_substitute(kept_bytes));
        loaded
    }

    fn levels(&self) -> Levels {
        self.ballast
            .limited_reserve_bytes()
            .map_or_else(|| Levels::of(self.ballast.size_bytes()), Levels::within)
    }

    /// The free bytes; 0 if the query fails or fewer than `inodes_min` inodes are free.
    fn free_bytes(&self, inodes_min: u64) -> u64 {
        let space = self.stall.activity.track(|| Space::of(&self.path));
        space
            .ok()
            .filter(|space| space.free_inodes.is_none_or(|free| self.own_part(free) >= inodes_min))
            .map_or(0, |space| self.own_part(space.writable_bytes))
    }

    fn reserve_bytes(&self, inodes_min: u64) -> u64 {
        let used_bytes = self.reserve.used_bytes.load(Ordering::Relaxed);
        (self.free_bytes(inodes_min) + self.ballast.substitute_bytes())
            .min(self.ballast.size_bytes().saturating_sub(used_bytes))
    }

    /// Whether a saturated directory has enough of its reserve left to allocate this for `purpose`.
    pub(crate) fn has_room_for(&self, purpose: ReserveUse, Allocation { bytes, inodes }: Allocation) -> bool {
        let is_limited = self.ballast.limited_reserve_bytes().is_some();
        let wanted_bytes = self.levels().floor_bytes(purpose).saturating_add(bytes);
        let kept_inodes = match purpose {
            ReserveUse::Online => return false,
            ReserveUse::Administration => return true,
            // A step may be larger than the ballast if more space is free.
            ReserveUse::Step => return self.free_bytes(0) >= wanted_bytes,
            ReserveUse::Replacement => return inodes == 0 || self.free_bytes(STEP_INODES + inodes) > 0,
            _ if inodes == 0 => 0,
            ReserveUse::CatchUp | ReserveUse::Optional => STEP_INODES,
            _ if is_limited => 0,
            ReserveUse::NewLog => STEP_INODES,
            ReserveUse::Coordination | ReserveUse::Completion | ReserveUse::Replication => INODES_MIN,
        };
        let is_set_aside = may_use_substitute(purpose) && self.ballast.substitute_bytes() > bytes;
        is_set_aside || self.reserve_bytes(kept_inodes + inodes) >= wanted_bytes
    }

    /// Lowers the levels if the ballast has freed much less than its size, so that the little space can be used.
    pub(super) fn measure_reserve(&self) {
        let Some(space) = self.refresh_space() else { return };
        let ballast_bytes = self.ballast.size_bytes();
        if space.writable_bytes < ballast_bytes / 4 * 3 {
            tracing::warn!(
                path = %self.path.display(), free_bytes = space.writable_bytes, ballast_bytes,
                "releasing the ballast has left less space than its size: a snapshot shares its blocks, another \
                 program has taken them, or it had no room to grow"
            );
            self.ballast.limit_reserve(space.writable_bytes);
        }
    }

    /// Raises the levels of a reserve that began smaller than the ballast, as space is freed.
    pub(crate) fn extend_reserve(&self, space: &Space) {
        self.ballast.extend_reserve(self.own_part(space.writable_bytes));
    }

    /// Whether the reserve is so low that using another quarter of it would cause coordinator writes to be refused.
    /// If so, compaction is worthwhile even when it frees little.
    pub(crate) fn is_reserve_low(&self) -> bool {
        self.reserve_bytes(INODES_MIN) < self.levels().floor_bytes(ReserveUse::CatchUp)
    }

    /// The space that one step of a compaction, a split or a repair may take now.
    pub(crate) fn step_bytes(&self) -> u64 {
        let levels = self.levels();
        let free_bytes = self.free_bytes(INODES_MIN);
        let step_bytes = levels.step_bytes(free_bytes);
        debug_assert!(
            step_bytes == 0 || step_bytes + levels.share_bytes <= free_bytes,
            "a step takes the space that is left to deletion"
        );
        // If the disk has plenty of room, let the step use up to half of the free bytes outside the reserved space.
        // This can apply even to a saturated (full) directory, which may have run out of inodes instead of bytes.
        let kept_bytes = if self.state() == State::Online { 0 } else { self.ballast.size_bytes() };
        let is_overstated = self.reserve.is_space_overstated.load(Ordering::Relaxed);
        let other_bytes = if is_overstated { 0 } else { free_bytes.saturating_sub(kept_bytes) };
        let step_bytes = step_bytes.max(other_bytes / 2);
        crate::simulation::current()
            .map_or(step_bytes, |environment| step_bytes.min(environment.step_bytes_max()))
    }

    /// Returns how many bytes of records one step of a compaction, segment split or repair may write. This is three
    /// quarters of the space available to the step; the rest is left for indexes.
    pub(crate) fn step_record_bytes(&self) -> u64 {
        self.step_bytes() / 4 * 3
    }

    /// The limits for splitting a segment into smaller ones, given the current free space and inodes.
    pub(crate) fn split_budget(&self) -> SplitBudget {
        self.split_budget_after(0, 2 * INODES_MIN, 0)
    }

    /// The limits for the split at the end of a planned trim, which first deletes `deleted_segments` and writes a few
    /// files. The new segments must leave the inodes that the directory needs to come back online.
    pub(crate) fn trim_budget(&self, deleted_segments: u64) -> SplitBudget {
        // The source's inodes, which the split frees at its end, are left for a new directory's first checkpoints.
        let kept_inodes = self.own_return_inodes().max(2 * INODES_MIN) + PREPARATION_FILES;
        self.split_budget_after(deleted_segments * FILES_PER_SEGMENT, kept_inodes, PREPARATION_FILES)
    }

    /// The limits for the split in a planned repair, which first writes a few small files that take `inodes`.
    pub(crate) fn repair_budget(&self, inodes: u64) -> SplitBudget {
        self.split_budget_after(0, 2 * INODES_MIN + inodes, PREPARATION_FILES)
    }

    fn split_budget_after(&self, freed_inodes: u64, kept_inodes: u64, kept_blocks: u64) -> SplitBudget {
        let space = self.refresh_space().unwrap_or_default();
        let spare_bytes = self.own_part(space.writable_bytes).saturating_sub(kept_blocks * space.block_bytes);
        let free_inodes = space.free_inodes.map(|free| self.own_part(free.saturating_add(freed_inodes)));
        let spare_inodes = free_inodes.map(|free| free.saturating_sub(kept_inodes));
        let pieces_max = spare_inodes.map_or(u64::MAX, |spare| (spare / SEGMENT_INODES).max(1));
        SplitBudget {
            // Make each new segment an eighth smaller than one step may write now. Free space shrinks during the
            // split, as each new segment adds index files, and the later segments must still fit.
            piece_bytes: self.step_record_bytes() / 8 * 7,
            pieces_max: if space.frees_on_truncation() { pieces_max } else { 1 },
            overhead_bytes: self.levels().overhead_bytes(spare_bytes),
            block_bytes: space.block_bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn appends_and_a_step_together_leave_deletion_its_share() {
        for ballast_bytes in [0, 1 << 20, 40 << 20, 1 << 30] {
            let levels = Levels::of(ballast_bytes);
            let after_appends = levels.floor_bytes(ReserveUse::Replication);
            let uses = [
                ReserveUse::Replication,
                ReserveUse::Completion,
                ReserveUse::Coordination,
                ReserveUse::CatchUp,
            ];
            assert!(uses.map(|purpose| levels.floor_bytes(purpose)).is_sorted_by(|a, b| a < b));
            assert!(after_appends - levels.step_bytes(u64::MAX) >= levels.share_bytes);
            assert!(levels.step_bytes(after_appends) > 0, "compaction can refill a used reserve");
            assert_eq!(levels.step_bytes(levels.share_bytes), 0);
        }
    }
}
