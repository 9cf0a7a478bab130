//! Updates a log directory's state after I/O errors, and carries out the effects of each state change.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::MutexGuard;
use rustix::io::Errno;

use super::{DirectoryStatus, DirectoryUnavailable, Event, Inodes, LogDirectory, ReserveUse, State, sharing};
use crate::FileError;
use crate::log::io::{self, Unreadable, account};
use crate::space::Space;

/// The kind of access that an operation needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// Appends. The directory must be online.
    Append,
    /// Reads, deletions and small administrative writes. Also allowed while saturated.
    Administer,
    /// A write that is also allowed while saturated, as long as the reserve has room for this use.
    Reserve(ReserveUse),
}

impl Access {
    const fn reserve_use(self) -> ReserveUse {
        match self {
            Self::Append => ReserveUse::Online,
            Self::Administer => ReserveUse::Administration,
            Self::Reserve(purpose) => purpose,
        }
    }
}

/// The number of attempts for an operation that fails with ENOSPC although the filesystem reports free space.
const ATTEMPTS: usize = 3;

/// Whether an error may indicate a full or failed disk. A deleted file, a lack of descriptors or an
/// unreadable part of a file does not.
pub(super) fn is_from_disk(error: &FileError) -> bool {
    !io::is_not_found(error) && !io::lacks_descriptors(error) && Unreadable::of(error).is_none()
}

/// Tells a full disk from a failed one.
pub(super) fn event_of(error: &FileError) -> Event {
    if error.has_lacked_space() { Event::NoSpace } else { Event::Failed }
}

/// Runs `work` again after an ENOSPC that the free space does not explain, because another thread or program may have
/// freed space just then. If that goes on, the filesystem misreports its free space. A failed fsync is never retried,
/// because a later success does not prove that the data was written.
pub(super) fn retrying<T>(mut work: impl FnMut() -> Result<T, FileError>) -> Result<T, FileError> {
    let is_unexplained =
        |error: &FileError| io::is_full(error) && !error.has_lacked_space() && error.operation != io::SYNC;
    for _ in 1..ATTEMPTS {
        match work().map_err(io::classified) {
            Err(error) if is_unexplained(&error) => {}
            result => return result,
        }
    }
    work().map_err(io::classified)
}

impl LogDirectory {
    pub(crate) fn state(&self) -> State {
        State::from_repr(self.state.load(Ordering::Acquire))
    }

    /// Checks that the directory's state allows `access`.
    pub(crate) fn admit(&self, access: Access) -> Result<(), DirectoryUnavailable> {
        let state = self.state();
        let admitted = match access {
            Access::Append => state.accepts_appends(),
            Access::Administer | Access::Reserve(..) => state.accepts_administration(),
        };
        if admitted { Ok(()) } else { Err(self.unavailable()) }
    }

    /// The error for an operation that the directory's state does not allow.
    pub(crate) fn unavailable(&self) -> DirectoryUnavailable {
        let reason = self.with_status(|status| status.reason.clone());
        DirectoryUnavailable {
            path: self.path.clone(),
            state: self.state(),
            reason: reason.unwrap_or_else(|| "it has just come back online; retry".into()),
        }
    }

    /// Runs a file operation, and updates the directory's state if it fails. Every file operation must go through
    /// this method. `work` must undo its partial changes when it fails. If it is the one to fill the disk, and
    /// `access` may use the reserve, it runs again.
    pub(crate) fn attempt<T>(
        self: &Arc<Self>,
        access: Access,
        mut work: impl FnMut() -> Result<T, FileError>,
    ) -> Result<T, DirectoryUnavailable> {
        for _ in 0..ATTEMPTS {
            self.admit(access)?;
            let had_reserve =
                self.state() == State::Saturated && !self.is_release_due.load(Ordering::Acquire);
            let error = match self.charged(access, || retrying(&mut work)) {
                Ok(done) => return Ok(done),
                Err(error) => error,
            };

            if !is_from_disk(&error) {
                // Only this operation fails. The file watcher finds any other missing files, and the next reader that
                // verifies unreadable records lists them as damaged.
                if io::lacks_descriptors(&error) {
                    tracing::warn!(%error, "too many files are open: raise the limit of this process (LimitNOFILE)");
                }
                let state = if io::is_not_found(&error) { State::Detached } else { self.state() };
                return Err(DirectoryUnavailable {
                    reason: error.to_string().into(),
                    path: error.path,
                    state,
                });
            }

            self.handle_error(&error);
            if had_reserve || access == Access::Append {
                break;
            }
            // The thread that has saturated the directory may not have released the ballast yet.
            self.release_ballast();
        }
        Err(self.unavailable())
    }

    /// Runs `work` with stall detection, and charges what it allocates while the directory is saturated.
    pub(crate) fn charged<T>(self: &Arc<Self>, access: Access, work: impl FnOnce() -> T) -> T {
        account::charging(Arc::clone(self) as _, access.reserve_use(), || self.stall.activity.track(work))
    }

    /// Updates the state after an I/O error, and releases the ballast if the disk is full.
    pub(super) fn handle_error(&self, error: &FileError) {
        let hint = match Errno::from_io_error(&error.source) {
            Some(Errno::FBIG) => "; raise the process's file size limit (`ulimit -f`, LimitFSIZE)",
            _ => "",
        };
        match event_of(error) {
            Event::NoSpace => drop(self.saturate(&error.to_string())),
            event => drop(self.enter(&self.changing(), event, Some(&format!("{error}{hint}")))),
        }
    }

    /// Marks this directory as saturated (full) if it is online, along with the directories that share its free
    /// space. Returns whether it was online.
    pub(crate) fn saturate(&self, cause: &str) -> bool {
        if self.state() != State::Online {
            return false;
        }
        let space = self.refresh_space();
        let lacks_inodes = space.is_some_and(|space| space.lacks_inodes());
        let is_overstated = space.is_some_and(|space| space.overstates(self.return_margin_bytes()));
        let reason =
            if lacks_inodes { format!("its filesystem has no free inodes: {cause}") } else { cause.into() };
        let mut sharers = self.sharers(State::Online);
        if self.enter(&self.changing(), Event::NoSpace, Some(&reason)).is_none() {
            return false;
        }

        // Mark all directories that share this space as saturated before releasing any ballast. Otherwise producers
        // writing to one of them could use up the released space.
        let reason = sharing::shared_reason(&self.path);
        sharers.retain(|other| other.enter(&other.changing(), Event::NoSpace, Some(&reason)).is_some());
        let all = || sharers.iter().map(Arc::as_ref).chain([self]);
        for directory in all() {
            directory.reserve.is_space_overstated.store(is_overstated, Ordering::Relaxed);
        }
        all().for_each(Self::release_ballast);
        all().for_each(Self::count_shared_reserve);
        true
    }

    /// Releases a saturated directory's ballast, unless that is done. After a failure, the next call tries again.
    pub(crate) fn release_ballast(&self) {
        if !self.is_release_due.load(Ordering::Acquire) {
            return;
        }
        let changing = self.changing();
        if !self.is_release_due.load(Ordering::Acquire) {
            return;
        }
        match self.stall.activity.track(|| retrying(|| self.ballast.release())) {
            Ok(()) => {
                self.measure_reserve();
                self.is_release_due.store(false, Ordering::Release);
            }
            // A restart detects the full disk even without the marker.
            Err(error) if !is_from_disk(&error) || error.has_lacked_space() => {
                if !self.reserve.has_failed_release.swap(true, Ordering::Relaxed) {
                    tracing::warn!(%error, "cannot finish releasing the ballast of a full log directory; retrying");
                }
            }
            Err(error) => drop(self.enter(&changing, Event::Failed, Some(&error.to_string()))),
        }
        self.refresh_space();
    }

    /// Takes the lock that serializes changes to the directory's state and ballast. The lock is held during disk I/O,
    /// so only the directory's own threads may take it.
    pub(super) fn changing(&self) -> MutexGuard<'_, ()> {
        self.changing.lock()
    }

    /// Applies a state transition, logs it and notifies watchers. Returns the new state if there is one.
    pub(super) fn enter(
        &self,
        _changing: &MutexGuard<'_, ()>,
        event: Event,
        reason: Option<&str>,
    ) -> Option<State> {
        let before = self.state();
        let state = before.transition(event);
        if state == before {
            return None;
        }
        debug_assert!(before != State::Offline, "only a restart brings an offline directory back");

        self.reserve.reset();
        self.sharing.reset();
        self.is_release_due.store(state == State::Saturated, Ordering::Release);
        self.state.store(state as u8, Ordering::Release);
        self.is_impaired.store(state != State::Online, Ordering::Relaxed);

        let reason: Option<Arc<str>> = reason.map(Into::into);
        self.log_transition(state, reason.as_deref().unwrap_or_default());
        self.statuses.send_modify(|all| {
            let Some(status) = all.get_mut(self.index) else { return };
            status.state = state;
            status.reason = reason;
            match state {
                State::Online => status.relieved_count += 1,
                State::Saturated => status.saturated_count += 1,
                State::Offline | State::Detached => {}
            }
        });
        Some(state)
    }

    fn log_transition(&self, state: State, reason: &str) {
        let path = self.path.display();
        match state {
            State::Online => tracing::info!(%path, "log directory is online again: its replicas rejoin"),
            State::Detached => tracing::error!(
                %path, reason,
                "log directory is detached: nothing is written any more. Do not stop the broker, which still has the files \
                 open: mount the filesystem again, or run `plimsoll log-dirs --restore`"
            ),
            State::Saturated => tracing::error!(
                %path, reason,
                return_bytes = self.return_bytes(),
                "log directory is full (saturated): it accepts no records from producers until there is space. \
                 `plimsoll log-dirs --advise` lists ways to free some; it comes back online once return_bytes are \
                 free"
            ),
            State::Offline => tracing::error!(
                %path, reason,
                "log directory is offline: its disk failed. Repair or replace it, then restart the broker"
            ),
        }
    }

    /// Queries the filesystem's free space.
    pub(crate) fn refresh_space(&self) -> Option<Space> {
        let (space, ballast_bytes) =
            self.stall.activity.track(|| (Space::of(&self.path), self.ballast.held_bytes()));
        let space = space.ok()?;
        *self.space.lock() = space;
        self.statuses.send_if_modified(|all| {
            if let Some(status) = all.get_mut(self.index) {
                status.total_bytes = space.total_bytes;
                status.usable_bytes = space.usable_bytes;
                status.ballast_bytes = ballast_bytes;
            }
            // Return false so that watchers are not woken for a mere change in free space.
            false
        });
        Some(space)
    }

    /// The space at the last [`refresh_space`](Self::refresh_space).
    pub(crate) fn last_space(&self) -> Space {
        *self.space.lock()
    }

    /// The inode counts; `None` if the filesystem allocates inodes dynamically.
    pub(crate) fn inodes(&self) -> Option<Inodes> {
        let space = self.last_space();
        let ballast = if self.state() == State::Online { self.ballast.inodes() } else { 0 };
        let needed_to_return = self.whole_of(self.own_return_inodes());
        Some(Inodes { total: space.total_inodes, free: space.free_inodes?, ballast, needed_to_return })
    }

    /// Makes recently freed space show up in the filesystem's free space figures.
    pub(crate) fn publish_freed_space(&self) {
        let space = self.last_space();
        let has_freed = self.reserve.has_freed.swap(false, Ordering::Relaxed);
        if space.counts_at_commit() || (space.frees_in_background() && has_freed) {
            self.stall.activity.track(|| io::sync_filesystem(&self.path));
        }
    }

    /// Whether the directory is cordoned, and so takes no new replicas.
    pub(crate) fn is_cordoned(&self) -> bool {
        self.with_status(|status| status.cordoned).unwrap_or_default()
    }

    /// Notifies the directory watchers that a log has changed.
    pub(crate) fn announce(&self) {
        self.statuses.send_modify(|_| {});
    }

    /// Records the number of logs with lost files, and notifies watchers of a change.
    pub(crate) fn note_detached(&self, logs: usize) {
        self.statuses.send_if_modified(|all| {
            let status = all.get_mut(self.index);
            status.is_some_and(|status| std::mem::replace(&mut status.detached_logs, logs) != logs)
        });
    }

    /// Records whether the configured path still refers to the open directory.
    pub(crate) fn note_path(&self, lost: Option<&str>) {
        if lost.is_some() != (self.state() == State::Detached) {
            let event = if lost.is_some() { Event::Vanished } else { Event::Restored };
            self.enter(&self.changing(), event, lost);
        }
    }

    fn with_status<T>(&self, read: impl FnOnce(&DirectoryStatus) -> Option<T>) -> Option<T> {
        self.statuses.borrow().get(self.index).and_then(read)
    }
}
