//! The metadata of files and filesystems. It is always cached, so it takes no time.

use std::ffi::c_void;

use libc::{AT_FDCWD, c_int};

use super::arguments::{Pointer, Text, returned, zeroed};
use crate::os::disk::{BLOCK_BYTES, InodeId};
use crate::os::{self, DiskId, Kernel};

fn describe_file(
    kernel: &Kernel,
    (disk, number): (DiskId, InodeId),
    target: &Pointer<libc::stat64>,
) -> c_int {
    let inode = kernel.disks[disk].inode(number);
    let mut stat: libc::stat64 = zeroed();
    stat.st_dev = disk as u64 + 1;
    stat.st_ino = number as u64;
    stat.st_mode = if inode.entries.is_some() { libc::S_IFDIR | 0o755 } else { libc::S_IFREG | 0o644 };
    stat.st_nlink = inode.links as libc::nlink_t;
    stat.st_size = inode.content.length() as i64;
    stat.st_blksize = BLOCK_BYTES as libc::blksize_t;
    stat.st_blocks = (inode.allocated_blocks() * BLOCK_BYTES as u64 / 512) as i64;
    (stat.st_mtime, stat.st_mtime_nsec) = (inode.modified_ms / 1000, inode.modified_ms % 1000 * 1_000_000);
    (stat.st_ctime, stat.st_ctime_nsec) = (stat.st_mtime, stat.st_mtime_nsec);
    target.set(stat);
    0
}

/// Fills in the fields that `statfs` and `statvfs` share.
macro_rules! describe_disk {
    ($disk:expr, $type:ty) => {{
        let mut stat: $type = zeroed();
        (stat.f_bsize, stat.f_frsize) = (BLOCK_BYTES as _, BLOCK_BYTES as _);
        (stat.f_blocks, stat.f_bfree, stat.f_bavail) =
            ($disk.blocks, $disk.free_blocks(), $disk.free_blocks());
        (stat.f_files, stat.f_ffree) = ($disk.inodes_max, $disk.free_inodes());
        stat
    }};
}

fn describe_filesystem(kernel: &Kernel, disk: DiskId, target: &Pointer<libc::statfs64>) -> c_int {
    let mut stat = describe_disk!(kernel.disks[disk], libc::statfs64);
    stat.f_type = libc::EXT4_SUPER_MAGIC;
    target.set(stat);
    0
}

/// Makes the standard library use `stat` instead. It remembers that for all threads, so this holds on the main one too.
#[unsafe(no_mangle)]
extern "C" fn statx(
    _at: c_int,
    _path: *const c_void,
    _flags: c_int,
    _mask: u32,
    _target: *mut c_void,
) -> c_int {
    returned(Err(libc::ENOSYS))
}

replace! {
    fn [stat64, lstat64](path: Text, target: Pointer<libc::stat64>) -> c_int {
        os::with(|kernel| Ok(describe_file(kernel, kernel.find(AT_FDCWD, path.get()?)?, &target)))
    }

    fn [fstatat64](at: c_int, path: Text, target: Pointer<libc::stat64>, flags: c_int) -> c_int {
        os::with(|kernel| Ok(describe_file(kernel, kernel.find(at, path.get()?)?, &target)))
    }

    fn [fstat64](descriptor: c_int, target: Pointer<libc::stat64>) -> c_int {
        os::with(|kernel| kernel.file(descriptor).map(|file| describe_file(kernel, (file.disk, file.inode), &target)))
    }

    fn [statfs64](path: Text, target: Pointer<libc::statfs64>) -> c_int {
        os::with(|kernel| Ok(describe_filesystem(kernel, kernel.find(AT_FDCWD, path.get()?)?.0, &target)))
    }

    fn [fstatfs64](descriptor: c_int, target: Pointer<libc::statfs64>) -> c_int {
        os::with(|kernel| Ok(describe_filesystem(kernel, kernel.file(descriptor)?.disk, &target)))
    }

    fn [statvfs64](path: Text, target: Pointer<libc::statvfs64>) -> c_int {
        os::with(|kernel| {
            let (disk, _) = kernel.find(AT_FDCWD, path.get()?)?;
            target.set(describe_disk!(kernel.disks[disk], libc::statvfs64));
            Ok(0)
        })
    }

    fn [fchmod](descriptor: c_int, mode: u32) -> c_int {
        Ok(0)
    }
}
