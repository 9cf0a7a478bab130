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

/// Enters a new user and mount namespace if that is the only way to mount, because the process is not root and
/// `fusermount3` is not setuid. Must be called before any thread is started.
pub(super) fn prepare_to_mount() {
    if !geteuid().is_root()
        && !fusermount().is_some_and(|helper| helper.uid() == 0 && helper.mode() & libc::S_ISUID != 0)
        && let Err(errno) = IdentityMaps::new().enter()
    {
        tracing::warn!(%errno, "mounting needs root, fusermount3 (package fuse3) or user namespaces");
    }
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
