//! Replaces a mount whose process has died.
//!
//! The new mount goes on top of the dead one. To unmount that first would expose the directory below it to writes.
//! fuser and `fusermount3` both examine the mount point, which fails on a dead mount, so this calls `mount(2)` itself.

use std::ffi::CString;
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;

use fuser::SessionACL;
use rustix::io::Errno;
use rustix::mount::{MountFlags, mount};
use rustix::process::{getgid, getuid};

use super::SUBTYPE;

/// Mounts on top of the dead mount at `mountpoint`, with the options of [`super::config`]. Returns the FUSE device.
pub(super) fn mount_on_dead(source: &Path, mountpoint: &Path, acl: SessionACL) -> io::Result<OwnedFd> {
    let device = File::options().read(true).write(true).open("/dev/fuse")?;
    let mut options = format!(
        "fd={},rootmode={:o},user_id={},group_id={},subtype={SUBTYPE},default_permissions",
        device.as_raw_fd(),
        libc::S_IFDIR,
        getuid().as_raw(),
        getgid().as_raw(),
    );
    let mut flags = MountFlags::NODEV | MountFlags::NOSUID;
    if acl == SessionACL::All {
        options.push_str(",allow_other");
        flags = MountFlags::empty();
    }

    match mount(source, mountpoint, "fuse", flags, CString::new(options)?.as_c_str()) {
        Ok(()) => Ok(device.into()),
        Err(Errno::PERM) => Err(io::Error::new(
            io::ErrorKind::PermissionDenied,
            format!(
                "only root can replace a mount whose process is gone: stop the programs that write to it, and run \
                 `quotafs unmount {}`",
                mountpoint.display()
            ),
        )),
        Err(errno) => Err(errno.into()),
    }
}
