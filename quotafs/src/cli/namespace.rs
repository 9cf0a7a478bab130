//! Mount namespaces for `quotafs run` and `quotafs sweep`.

use std::ffi::{CStr, CString};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use rustix::fs::{Mode, OFlags, open};
use rustix::io::{Errno, write};
use rustix::mount::{MountPropagationFlags, mount_bind, mount_change};
use rustix::process::{chdir, getegid, geteuid};
use rustix::thread::{UnshareFlags, unshare_unsafe};

use crate::mount::{FUSECTL, has_fusectl};

/// The `uid_map` and `gid_map` lines that map the caller's user and group to themselves.
struct IdentityMaps(String, String);

impl IdentityMaps {
    fn new() -> Self {
        let line = |id: u32| format!("{id} {id} 1");
        Self(line(geteuid().as_raw()), line(getegid().as_raw()))
    }

    /// Enters a new mount namespace, inside a new user namespace if unprivileged. Does not allocate.
    fn enter(&self) -> Result<(), Errno> {
        // SAFETY: `unshare` is unsafe only with `UnshareFlags::FILES`, which would give this thread its own
        // descriptor table. That flag is never passed here.
        let unshare = |flags| unsafe { unshare_unsafe(flags) };
        let set = |file: &CStr, text: &str| {
            write(open(file, OFlags::WRONLY | OFlags::CLOEXEC, Mode::empty())?, text.as_bytes())
        };
        if unshare(UnshareFlags::NEWNS).is_err() {
            unshare(UnshareFlags::NEWUSER | UnshareFlags::NEWNS)?;
            set(c"/proc/self/setgroups", "deny")?;
            set(c"/proc/self/uid_map", &self.0)?;
            set(c"/proc/self/gid_map", &self.1)?;
        }
        // Mounts in here must not propagate to the parent namespace.
        mount_change(c"/", MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC)
    }
}

/// Enters a new user and mount namespace if the process is not root, and either `fusermount3` is not setuid or fusectl
/// is not mounted. In its own namespace, the watchdog can abort the connection without fusectl. Must be called before
/// any thread is started.
pub(super) fn prepare_to_mount() {
    if geteuid().is_root() {
        return;
    }
    let has_helper =
        fusermount().is_some_and(|helper| helper.uid() == 0 && helper.mode() & libc::S_ISUID != 0);
    if has_helper && has_fusectl() {
        return;
    }
    if has_helper && !can_enter() {
        return warn_of_missing_fusectl();
    }
    if let Err(errno) = IdentityMaps::new().enter() {
        tracing::warn!(%errno, "mounting needs root, fusermount3 (package fuse3) or user namespaces");
    }
}

/// Tries the namespaces in a child. A security module can allow a user namespace and deny its privileges, and
/// `fusermount3` no longer works in a process that has entered one.
fn can_enter() -> bool {
    let maps = IdentityMaps::new();
    let mut probe = Command::new("/bin/sh");
    probe.args(["-c", ":"]);
    // SAFETY: `enter` only makes system calls, and neither allocates nor takes a lock.
    unsafe { probe.pre_exec(move || Ok(maps.enter()?)) };
    probe.status().is_ok_and(|status| status.success())
}

pub(super) fn warn_of_missing_fusectl() {
    super::warn(format!(
        "fusectl is not mounted, so killing quotafs during a hung call can leave processes that cannot be killed: \
         as root, run `mount -t fusectl none {FUSECTL}`"
    ));
}

/// Looks up `fusermount3` in `PATH` and returns its file metadata.
fn fusermount() -> Option<std::fs::Metadata> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).find_map(|directory| directory.join("fusermount3").metadata().ok())
}

/// Bind-mounts `mountpoint` over `directory` in a mount namespace that is private to the command.
pub(super) fn bind_over(command: &mut Command, mountpoint: &Path, directory: &Path) -> io::Result<()> {
    let name = |path: &Path| CString::new(path.as_os_str().as_bytes());
    let mountpoint = name(mountpoint)?;
    let directory = name(directory)?;
    let origin = name(&std::env::current_dir()?)?;
    let maps = IdentityMaps::new();
    let bind_over = move || {
        // Report any failure as `BIND_FAILED`. The parent process receives only an errno, and must be able to tell
        // this failure from a failed `exec`.
        maps.enter().and_then(|()| mount_bind(&*mountpoint, &*directory)).map_err(|_| BIND_FAILED)?;
        // Re-enter the working directory, because the new mount may cover it.
        Ok(chdir(&*origin)?)
    };
    // SAFETY: the closure only makes system calls, and neither allocates nor takes a lock.
    unsafe { command.pre_exec(bind_over) };
    Ok(())
}

/// The error with which a command fails to start if [`bind_over`] is not permitted.
pub(super) const BIND_FAILED: Errno = Errno::OPNOTSUPP;
