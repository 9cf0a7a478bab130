//! The reserve: the space that a saturated directory's ballast has released, and the writes that may use it.
//!
//! Each use stops at its own level of free space, so a less important one cannot starve a more important one.
//! The last eighth is left to deletion. The storage crate's README shows that nothing which frees space waits
//! for space that a less important use can take.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::ballast::substitute::KEPT_BYTES_MAX;
use super::space::Space;
use super::{Access, DirectoryUnavailable, LogDirectory, State};
use crate::log::SplitBudget;

/// The minimum space kept free for deleting data on a full disk, regardless of the ballast size.
const SHARE_BYTES_MIN: u64 = 256 << 10;
const LIMITED_SHARE_BYTES_MIN: u64 = 1 << 10;

/// The inodes reserved for deleting data, which has to rewrite a few small files.
const INODES_MIN: u64 = 8;
/// The inodes kept free for segment rolls and compaction, which reclaim space for the coordinators' writes.
const STEP_INODES: u64 = 24;
/// The inodes that a new segment needs: its log file, two indexes and a producer snapshot.
const SEGMENT_INODES: u64 = 4;

/// A write that a saturated directory accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReserveUse {
    /// A follower's appends of ordinary records, which it needs to be in sync.
    CatchUp,
    /// Creating the log of an internal topic's partition.
    NewLog,
    /// The records that a coordinator writes.
    Coordination,
    /// The records after which space can be freed: transaction markers and decisions, tombstones, and snapshots
    /// of share state.
    Completion,
    /// A follower's appends of an internal topic's records, or of any topic's transaction markers.
    Replication,
}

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
            ReserveUse::CatchUp => 5 * self.share_bytes,
            ReserveUse::NewLog | ReserveUse::Coordination => 3 * self.share_bytes + self.share_bytes / 2,
            ReserveUse::Completion => 3 * self.share_bytes + self.share_bytes / 4,
            ReserveUse::Replication => 3 * self.share_bytes,
        }
    }

    /// The space for one compaction or split step: at most two shares (eighths of the reserve). Concurrent appends
    /// stop at three free shares, so one share remains for deletion.
    fn step_bytes(self, free_bytes: u64) -> u64 {
        free_bytes.saturating_sub(self.share_bytes).min(2 * self.share_bytes)
    }

    /// The extra space that splitting a segment may use before it frees any. Enough stays free for the last step.
    fn overhead_bytes(self, free_bytes: u64) -> u64 {
        free_bytes.saturating_sub(4 * self.share_bytes).max(self.share_bytes / 4)
    }
}

/// The use of the reserve since the directory filled.
#[derive(Debug, Default)]
pub(super) struct Reserve {
    /// The bytes appended since the directory filled, minus those freed. Limits writes even under a disk quota
    /// that `statvfs` does not report.
    used_bytes: AtomicU64,
    has_warned: AtomicBool,
}

impl Reserve {
    pub(super) fn reset(&self) {
        self.used_bytes.store(0, Ordering::Relaxed);
        self.has_warned.store(false, Ordering::Relaxed);
    }
}

impl LogDirectory {
    /// Runs `load`. In a full directory without a ballast, a placeholder file first takes most of the free space
    /// so that loading cannot use it up. All of that space is released if the load is incomplete.
    pub(crate) fn keeping_reserve<T>(
        &self,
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

    /// Charges `bytes` to the reserve if the directory is saturated.
    pub(super) fn draw(&self, purpose: ReserveUse, bytes: u64) -> Result<(), DirectoryUnavailable> {
        if self.state() != State::Saturated {
            return Ok(());
        }

        let is_set_aside = purpose != ReserveUse::CatchUp && self.ballast.substitute_bytes() > bytes;
        let inodes_min = match purpose {
            ReserveUse::CatchUp => STEP_INODES,
            ReserveUse::NewLog if self.ballast.limited_reserve_bytes().is_none() => STEP_INODES,
            // Require no free inodes for an append, which needs them only if it rolls a segment.
            _ => 0,
        };
        if is_set_aside || self.reserve_bytes(inodes_min) >= self.levels().floor_bytes(purpose) + bytes {
            self.reserve.used_bytes.fetch_add(bytes, Ordering::Relaxed);
            if bytes > 0 && self.ballast.limited_reserve_bytes().is_some() {
                // Ignore a failure to make room: the append itself then reports the error.
                let _ =
                    self.stall.activity.track(|| self.ballast.make_room(bytes, self.free_bytes(inodes_min)));
            }
            return Ok(());
        }

        if purpose == ReserveUse::Coordination && !self.reserve.has_warned.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                path = %self.path.display(),
                "the reserve of a saturated log directory is used up: offset commits and transactions fail \
                 until space is freed"
            );
        }
        Err(self.unavailable())
    }

    /// Returns the bytes that compaction or retention has freed to the reserve.
    pub(crate) fn refund(&self, bytes: u64) {
        let less = |used_bytes: u64| Some(used_bytes.saturating_sub(bytes));
        let _ = self.reserve.used_bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, less);
    }

    /// Whether coordinator writes will be refused after another quarter of the reserve is used. Compaction is then
    /// worthwhile even for small gains.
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
        // A directory that ran out of inodes may still have many free bytes, so allow half of those beyond the
        // reserve.
        let kept_bytes = if self.state() == State::Online { 0 } else { self.ballast.size_bytes() };
        let step_bytes = step_bytes.max(free_bytes.saturating_sub(kept_bytes) / 2);
        crate::simulation::current()
            .map_or(step_bytes, |environment| step_bytes.min(environment.step_bytes_max()))
    }

    /// The record bytes that one compaction, split or repair step may write. A quarter of its space is left for
    /// indexes.
    pub(crate) fn step_record_bytes(&self) -> u64 {
        self.step_bytes() / 4 * 3
    }

    /// The limits for splitting a segment into smaller ones, given the current free space and inodes.
    pub(crate) fn split_budget(&self) -> SplitBudget {
        let space = self.refresh_space().unwrap_or_default();
        let spare_inodes = space.free_inodes.map(|free| self.own_part(free).saturating_sub(2 * INODES_MIN));
        let pieces_max = spare_inodes.map_or(u64::MAX, |spare| (spare / SEGMENT_INODES).max(1));
        SplitBudget {
            // Leave an eighth as headroom: each new segment's files use extra space, and the next segment must
            // still fit.
            piece_bytes: self.step_record_bytes() / 8 * 7,
            pieces_max: if space.frees_on_truncation() { pieces_max } else { 1 },
            overhead_bytes: self.levels().overhead_bytes(self.own_part(space.writable_bytes)),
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
