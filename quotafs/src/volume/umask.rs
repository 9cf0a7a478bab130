//! Applies the calling program's umask when files are created.
//!
//! The backing filesystem must apply the umask, because only it knows whether a default ACL overrides it. A umask is
//! normally shared by all threads, so each thread that creates files first calls `unshare(CLONE_FS)` to get its own.

use std::cell::Cell;

use rustix::fs::Mode;
use rustix::io::Errno;
use rustix::thread::{UnshareFlags, unshare_unsafe};

thread_local! {
    /// This thread's umask, or `None` while the thread still shares the process-wide umask.
    static OWN: Cell<Option<u32>> = const { Cell::new(None) };
}

/// Run `create` under `umask`.
pub(super) fn with<T>(umask: u32, create: impl FnOnce() -> Result<T, Errno>) -> Result<T, Errno> {
    if OWN.get() != Some(umask) {
        if OWN.get().is_none() {
            // SAFETY: this unshares only the thread's root, working directory and umask, and quotafs uses
            // only descriptors and absolute paths.
            unsafe { unshare_unsafe(UnshareFlags::FS) }?;
        }
        rustix::process::umask(Mode::from_raw_mode(umask));
        OWN.set(Some(umask));
    }
    create()
}
