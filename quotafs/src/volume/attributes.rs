//! Attributes of inodes.

use std::ffi::{OsStr, OsString};
use std::os::fd::OwnedFd;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::fs::{
    AtFlags, FileType, Gid, Mode, Stat, StatxFlags, Timespec, Timestamps, UTIME_NOW, UTIME_OMIT, Uid, chmod,
    chownat, fstat, readlinkat, statat, statx, utimensat,
};

use super::account::Account;
use super::inode::{Backing, by_descriptor};
use super::{HandleId, InodeId, Result, Volume};
use crate::quota::BLOCK_BYTES;

/// An inode's attributes, as `stat(2)` returns them.
#[derive(Debug, Clone, Copy)]
pub struct Attributes {
    /// The FUSE node ID.
    pub id: InodeId,
    /// The attributes from the backing filesystem, with the inode number that the mount reports.
    pub stat: Stat,
    /// The allocated bytes. For a regular file, they count against the quota.
    pub allocated_bytes: u64,
}

impl Attributes {
    pub(super) fn new(backing: &Backing, id: InodeId, stat: &Stat, account: &Account) -> Self {
        let allocated_bytes = match FileType::from_raw_mode(stat.st_mode) {
            FileType::RegularFile => account.charge.read().extents.blocks() * BLOCK_BYTES,
            _ => stat.st_blocks.unsigned_abs() * 512,
        };
        let mut stat = *stat;
        stat.st_ino = backing.number(&stat);
        Self { id, stat, allocated_bytes }
    }
}

/// A time to set.
#[derive(Debug, Clone, Copy)]
pub enum Time {
    /// The current time.
    Now,
    /// An explicit time.
    At(SystemTime),
}

/// The attributes to change.
#[derive(Debug, Clone, Copy, Default)]
pub struct Change {
    /// Permissions.
    pub mode: Option<u32>,
    /// The owner's user ID.
    pub uid: Option<u32>,
    /// The group ID.
    pub gid: Option<u32>,
    /// Length in bytes.
    pub size: Option<u64>,
    /// Last access.
    pub accessed: Option<Time>,
    /// Last change of the data.
    pub modified: Option<Time>,
    /// Whether a size change must clear the setuid and setgid bits.
    pub kills_privileges: bool,
}

impl Volume {
    /// The attributes of an inode.
    pub fn attributes(&self, id: InodeId) -> Result<Attributes> {
        let inode = self.inode(id)?;
        let stat = fstat(&*inode.descriptor(&self.backing)?)?;
        Ok(Attributes::new(&self.backing, id, &stat, &inode.account))
    }

    /// Stats a directory entry on the backing filesystem, without incrementing its FUSE lookup count.
    pub fn stat_at(&self, parent: InodeId, name: &OsStr) -> Result<Stat> {
        statat(&*self.inode(parent)?.descriptor(&self.backing)?, name, AtFlags::SYMLINK_NOFOLLOW)
    }

    /// The inode's birth time, if the backing filesystem records it.
    pub fn created(&self, id: InodeId) -> Result<Option<SystemTime>> {
        let descriptor = self.inode(id)?.descriptor(&self.backing)?;
        let found = statx(&*descriptor, "", AtFlags::EMPTY_PATH, StatxFlags::BTIME)?;
        let known = StatxFlags::from_bits_retain(found.stx_mask).contains(StatxFlags::BTIME);
        Ok(known.then(|| system_time(found.stx_btime.tv_sec, found.stx_btime.tv_nsec.into())))
    }

    /// Changes attributes, and returns the new ones.
    pub fn change(&self, id: InodeId, handle: Option<HandleId>, change: Change) -> Result<Attributes> {
        let inode = self.inode(id)?;
        self.before_attributes(&inode)?;
        let descriptor = inode.descriptor(&self.backing)?;

        if let Some(mode) = change.mode {
            chmod(by_descriptor(&descriptor), Mode::from_raw_mode(mode))?;
        }
        if change.uid.is_some() || change.gid.is_some() {
            let uid = change.uid.map(Uid::from_raw);
            let gid = change.gid.map(Gid::from_raw);
            chownat(&*descriptor, OsString::new(), uid, gid, AtFlags::EMPTY_PATH)?;
        }
        if let Some(size) = change.size {
            self.set_size(id, handle, size)?;
            if change.kills_privileges {
                drop_privileges(&descriptor)?;
            }
        }
        if change.accessed.is_some() || change.modified.is_some() {
            let times = Timestamps {
                last_access: timespec(change.accessed),
                last_modification: timespec(change.modified),
            };
            utimensat(&*descriptor, "", &times, AtFlags::EMPTY_PATH)?;
        }

        self.attributes(id)
    }

    /// Clears the setuid and setgid bits, as a write by an unprivileged user must.
    pub fn drop_privileges(&self, id: InodeId) -> Result<()> {
        let inode = self.inode(id)?;
        self.before_attributes(&inode)?;
        drop_privileges(&*inode.descriptor(&self.backing)?)
    }

    /// Whether the inode has the setuid or the setgid bit.
    pub(crate) fn has_privileges(&self, id: InodeId) -> Result<bool> {
        let stat = fstat(&*self.inode(id)?.descriptor(&self.backing)?)?;
        Ok(Mode::from_raw_mode(stat.st_mode).intersects(Mode::SUID | Mode::SGID))
    }

    /// Clears the setgid bit, as setting an ACL must if the caller is not in the file's group.
    pub(crate) fn clear_setgid(&self, id: InodeId) -> Result<()> {
        let inode = self.inode(id)?;
        self.before_attributes(&inode)?;
        let descriptor = inode.descriptor(&self.backing)?;
        chmod(by_descriptor(&descriptor), Mode::from_raw_mode(fstat(&*descriptor)?.st_mode) - Mode::SGID)
    }

    /// Where a symbolic link points.
    pub fn target(&self, id: InodeId) -> Result<Vec<u8>> {
        let descriptor = self.inode(id)?.descriptor(&self.backing)?;
        Ok(readlinkat(&*descriptor, "", Vec::new())?.into_bytes())
    }
}

fn drop_privileges(descriptor: &OwnedFd) -> Result<()> {
    let stat = fstat(descriptor)?;
    let mode = Mode::from_raw_mode(stat.st_mode);
    // Clear setgid only if the group may execute the file. Otherwise the bit marks mandatory locking.
    let killed = if mode.contains(Mode::XGRP) { Mode::SUID | Mode::SGID } else { Mode::SUID };
    if FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile && mode.intersects(killed) {
        chmod(by_descriptor(descriptor), mode - killed)?;
    }
    Ok(())
}

fn timespec(time: Option<Time>) -> Timespec {
    match time {
        None => Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT },
        Some(Time::Now) => Timespec { tv_sec: 0, tv_nsec: UTIME_NOW },
        Some(Time::At(time)) => match time.duration_since(UNIX_EPOCH) {
            Ok(after) => {
                Timespec { tv_sec: after.as_secs().cast_signed(), tv_nsec: after.subsec_nanos().into() }
            }
            Err(before) => {
                let before = before.duration();
                let seconds = before.as_secs().cast_signed();
                let nanoseconds = i64::from(before.subsec_nanos());
                match nanoseconds {
                    0 => Timespec { tv_sec: -seconds, tv_nsec: 0 },
                    _ => Timespec { tv_sec: -seconds - 1, tv_nsec: 1_000_000_000 - nanoseconds },
                }
            }
        },
    }
}

/// The nanoseconds of a time in a `Stat`, whose type depends on rustix's backend.
pub(crate) fn signed_nanoseconds(nanoseconds: impl TryInto<i64>) -> i64 {
    nanoseconds.try_into().unwrap_or_default()
}

/// Converts the seconds and nanoseconds of a `timespec` to a `SystemTime`.
pub(crate) fn system_time(seconds: i64, nanoseconds: i64) -> SystemTime {
    let whole = Duration::from_secs(seconds.unsigned_abs());
    let second = if seconds < 0 { UNIX_EPOCH - whole } else { UNIX_EPOCH + whole };
    second + Duration::from_nanos(nanoseconds.unsigned_abs())
}
