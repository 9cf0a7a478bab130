//! Aborts a mount's FUSE connection, and unmounts it.

use std::ffi::{CString, OsStr};
use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, FsWord, Mode, OFlags, StatxFlags, open, openat, statfs, statx};
use rustix::io::Errno;
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, UnmountFlags, fsconfig_create, fsmount, fsopen, unmount,
};

use crate::control::{find, socket_of, with_short_path};

/// The mount point of fusectl.
pub(crate) const FUSECTL: &str = "/sys/fs/fuse/connections";

/// Identifies a mount. All methods but [`of`](Self::of) and [`open_abort_file`](Self::open_abort_file) only make system
/// calls, so they can be used after `fork`. None sends a FUSE request.
#[derive(Debug, Clone)]
pub(super) struct Connection {
    pub(super) mountpoint: CString,
    identity: Identity,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Identity {
    device: (u32, u32),
    mount: u64,
}

impl Identity {
    fn of(mountpoint: &CString) -> Result<Self, Errno> {
        // Linux 6.8 and later return an id that is never reused.
        let wanted = StatxFlags::MNT_ID | StatxFlags::from_bits_retain(libc::STATX_MNT_ID_UNIQUE);
        // `STATX_DONT_SYNC` avoids a FUSE request.
        let found = statx(CWD, mountpoint, AtFlags::STATX_DONT_SYNC, wanted)?;
        Ok(Self { device: (found.stx_dev_major, found.stx_dev_minor), mount: found.stx_mnt_id })
    }
}

impl Connection {
    /// The connection of the filesystem that is mounted at the absolute `path`.
    pub(super) fn of(path: &Path) -> io::Result<Self> {
        let mountpoint = CString::new(path.as_os_str().as_bytes())?;
        Ok(Self { identity: Identity::of(&mountpoint)?, mountpoint })
    }

    pub(super) fn path(&self) -> &Path {
        Path::new(OsStr::from_bytes(self.mountpoint.as_bytes()))
    }

    /// Whether the mount point still leads to this mount, and not to the bare directory or to a later mount.
    pub(super) fn is_attached(&self) -> bool {
        Identity::of(&self.mountpoint) == Ok(self.identity)
    }

    /// Opens the fusectl file that aborts the connection. It needs no privilege, and works after a lazy unmount too.
    /// Containers seldom mount fusectl, so root falls back to an instance that is not attached to any path.
    pub(super) fn open_abort_file(&self) -> Option<OwnedFd> {
        let name = format!("{}/abort", self.identity.device.1);
        let flags = OFlags::WRONLY | OFlags::CLOEXEC;
        let from_own_instance = |_| {
            let context = fsopen("fusectl", FsOpenFlags::FSOPEN_CLOEXEC)?;
            fsconfig_create(&context)?;
            let root = fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, MountAttrFlags::empty())?;
            openat(root, &name, flags, Mode::empty())
        };
        open(format!("{FUSECTL}/{name}"), flags, Mode::empty()).or_else(from_own_instance).ok()
    }

    /// Fails all pending and future calls, and leaves the mount in place. Errors are ignored: the connection has
    /// ended already, or the caller has no way to end it.
    pub(super) fn abort(&self, abort_file: Option<BorrowedFd<'_>>) {
        if let Some(file) = abort_file {
            let _ = rustix::io::write(file, b"1");
        } else if self.is_attached() {
            // A forced unmount aborts the connection first. The open descriptor then makes it fail with `EBUSY`.
            let _in_use = open(&self.mountpoint, OFlags::PATH | OFlags::CLOEXEC, Mode::empty());
            let _ = unmount(&self.mountpoint, UnmountFlags::FORCE);
        }
    }
}

/// Unmounts `path`. With `force` the unmount is lazy, so it also works on a busy or dead mount.
pub(super) fn detach(path: &Path, force: bool) -> io::Result<()> {
    let flags = if force { UnmountFlags::DETACH } else { UnmountFlags::empty() } | UnmountFlags::NOFOLLOW;
    match unmount(path, flags) {
        // Unprivileged users must go through `fusermount3`.
        Err(Errno::PERM) => {
            let options = if force { "-uz" } else { "-u" };
            let output =
                std::process::Command::new("fusermount3").arg(options).arg("--").arg(path).output()?;
            let reason = || io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned());
            if output.status.success() { Ok(()) } else { Err(reason()) }
        }
        result => Ok(result?),
    }
}

/// Resolves `path` if it is the mount point of a quotafs whose process has ended.
pub(crate) fn find_dead(path: &Path) -> Option<PathBuf> {
    let found = find(path).ok()??;
    if !found.inside.as_os_str().is_empty() {
        return None;
    }
    // Ask the control socket first, because a fault rule of a live mount can block `statfs` or fail it with any error.
    let is_served =
        with_short_path(&socket_of(&found.mountpoint), |socket| UnixStream::connect(socket)).is_ok();
    if is_served || !is_aborted(&found.mountpoint) {
        return None;
    }
    Some(found.mountpoint)
}

/// Unmounts the dead mount at the resolved `mountpoint`, and the dead mounts that it has replaced.
pub(crate) fn detach_dead(mountpoint: &Path) -> io::Result<()> {
    loop {
        detach(mountpoint, true)?;
        let is_mounted = find(mountpoint)?.is_some_and(|found| found.mountpoint == mountpoint);
        if !is_mounted || !is_aborted(mountpoint) {
            return Ok(());
        }
    }
}

fn is_aborted(mountpoint: &Path) -> bool {
    matches!(statfs(mountpoint), Err(Errno::NOTCONN | Errno::CONNABORTED))
}

/// Whether fusectl is mounted. Without it, a user who has mounted through `fusermount3` cannot abort the connection.
pub(crate) fn has_fusectl() -> bool {
    const FUSE_CTL_SUPER_MAGIC: FsWord = 0x6573_5543;
    statfs(FUSECTL).is_ok_and(|found| found.f_type == FUSE_CTL_SUPER_MAGIC)
}
