//! Handles log directories that share their free space, because they are on the same filesystem and have no separate
//! quotas.
//!
//! Directories that share free space become saturated together. Otherwise producers writing to one would use up the
//! ballast released by another. No system call tells whether two directories are under the same quota, so they are
//! assumed to share space while they report exactly the same free space.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::{Arc, OnceLock, Weak};

use directory_lock::DirectoryLock;
use parking_lot::Mutex;

use super::ballast::Ballast;
use super::{LogDirectory, State};
use crate::FileError;
use crate::space::Space;

/// The number of attempts to compare two directories' free space, which concurrent writes may be changing.
const COMPARISONS: usize = 3;

/// Tracks the other log directories that may share this directory's free space.
#[derive(Debug)]
pub(super) struct Sharing {
    device: Option<u64>,
    /// The other log directories that may be on the same filesystem. Free space is compared only with these, so that
    /// a hung disk does not delay directories on other disks.
    neighbors: OnceLock<Vec<Weak<LogDirectory>>>,
    /// The other saturated directories that share this directory's free space, with the ballast that each released.
    others: Mutex<Vec<(Weak<LogDirectory>, u64)>>,
}

impl Sharing {
    pub(super) fn of(path: &Path) -> Self {
        Self { device: device(path), neighbors: OnceLock::new(), others: Mutex::default() }
    }

    pub(super) fn reset(&self) {
        self.others.lock().clear();
    }

    fn others_bytes(&self) -> u64 {
        self.others.lock().iter().map(|(_, bytes)| bytes).sum()
    }

    /// The same, without the directories that have begun to take their share since they were counted.
    fn waiting_bytes(&self) -> u64 {
        let others = self.others.lock().clone();
        let is_waiting =
            |other: &Weak<LogDirectory>| other.upgrade().is_some_and(|it| !it.is_online_or_returning());
        others.iter().filter(|(other, _)| is_waiting(other)).map(|(_, bytes)| bytes).sum()
    }
}

fn device(path: &Path) -> Option<u64> {
    path.metadata().ok().map(|metadata| metadata.dev())
}

/// Tells each directory which others may be on its filesystem.
pub(crate) fn link_neighbors(directories: &[Arc<LogDirectory>]) {
    for directory in directories {
        let neighbors = directories.iter().filter(|other| {
            !Arc::ptr_eq(other, directory) && directory.is_near(other.sharing.device, &other.last_space())
        });
        directory.sharing.neighbors.get_or_init(|| neighbors.map(Arc::downgrade).collect());
    }
}

/// Whether two paths appear to share their free space. To tolerate concurrent writes, `other` is measured between
/// two measurements of `path`, and must lie within their range.
fn has_same_space(path: &Path, other: &Path) -> bool {
    let free = |path: &Path| {
        Space::of(path).ok().map(|space| [space.writable_bytes, space.free_inodes.unwrap_or(0)])
    };
    let compare = || {
        let [before, theirs, after] = [free(path)?, free(other)?, free(path)?];
        let mut readings = before.into_iter().zip(after).zip(theirs);
        readings
            .all(|((before, after), theirs)| (before.min(after)..=before.max(after)).contains(&theirs))
            .then_some(())
    };
    (0..COMPARISONS).any(|_| compare().is_some())
}

/// Releases the ballast of a log directory that no broker has opened, if the directory shares its free space with the
/// path `beside`. The directory will start as saturated (full). Returns whether a ballast was released.
///
/// # Errors
/// When the directory cannot be changed.
pub fn release_ballast(lock: &DirectoryLock, beside: &Path) -> Result<bool, FileError> {
    let directory = lock.path();
    let ballast = Ballast::new(directory, 0);
    if ballast.held_bytes() == 0 || !has_same_space(beside, directory) {
        return Ok(false);
    }
    ballast.release().map(|()| true)
}

impl LogDirectory {
    fn is_near(&self, device: Option<u64>, space: &Space) -> bool {
        device.is_some() && device == self.sharing.device || self.last_space().may_share_pool_with(space)
    }

    /// Whether `path` shares its free space with this directory.
    pub(crate) fn shares_space_with(&self, path: &Path) -> bool {
        Space::of(path).is_ok_and(|space| self.is_near(device(path), &space))
            && self.check_responsive().is_ok()
            && has_same_space(path, &self.path)
    }

    /// Returns the other log directories that are in `state` and share this directory's free space.
    pub(crate) fn sharers(&self, state: State) -> Vec<Arc<Self>> {
        let neighbors = self.sharing.neighbors.get().into_iter().flatten().filter_map(Weak::upgrade);
        let candidates = neighbors.filter(|other| other.state() == state && other.check_responsive().is_ok());
        candidates
            .filter(|other| self.stall.activity.track(|| has_same_space(&self.path, &other.path)))
            .collect()
    }

    /// Updates the total size of the ballast released by other directories that share this directory's free space.
    pub(super) fn count_shared_reserve(&self) {
        // Assume shared space only after seeing more free space than this directory's own ballast could have
        // released. Equal free space is not proof, because two full directories under separate quotas each have
        // exactly one ballast's worth free.
        let has_seen_more = self.sharing.others_bytes() > 0
            || self
                .refresh_space()
                .is_some_and(|space| space.writable_bytes > self.ballast.size_bytes() / 8 * 9);
        let sharers = if has_seen_more { self.sharers(State::Saturated) } else { Vec::new() };
        let others =
            sharers.iter().map(|other| (Arc::downgrade(other), other.ballast.size_bytes())).collect();
        *self.sharing.others.lock() = others;
    }

    /// Marks this directory as saturated (full) if it shares its free space with a saturated directory that has no
    /// room to come back online. Otherwise producers writing here would use up the reserved space that the other
    /// directory has released.
    pub(crate) fn follow_sharers(&self, space: &Space) {
        if self.state() == State::Saturated {
            return self.count_shared_reserve();
        }
        let waiting =
            self.sharers(State::Saturated).into_iter().find(|other| !other.has_room_to_finish_return(*space));
        if let Some(other) = waiting {
            self.saturate(&shared_reason(&other.path));
        }
    }

    /// This directory's ballast size, alone and with that of others.
    fn proportion(&self, others_bytes: u64) -> (u128, u128) {
        let own = u128::from(self.ballast.size_bytes()).max(1);
        (own, own + u128::from(others_bytes))
    }

    /// This directory's share of `free` bytes or inodes, in proportion to its ballast size.
    pub(super) fn own_part(&self, free: u64) -> u64 {
        let (own, all) = self.proportion(self.sharing.others_bytes());
        u64::try_from(u128::from(free) * own / all).unwrap_or(free)
    }

    /// The total free bytes or inodes at which this directory's share is `part`, once the returns under way have ended.
    pub(super) fn whole_of(&self, part: u64) -> u64 {
        let (own, all) = self.proportion(self.sharing.waiting_bytes());
        u64::try_from((u128::from(part) * all).div_ceil(own)).unwrap_or(u64::MAX)
    }
}

pub(super) fn shared_reason(full: &Path) -> String {
    format!("it shares its space with {}, which is full", full.display())
}
