//! Sends replies to the kernel.

use std::time::Duration;

use fuser::{
    FileAttr, FileHandle, FileType, FopenFlags, Generation, INodeNo, OpenAccMode, ReplyAttr,
    ReplyCopyFileRange, ReplyCreate, ReplyData, ReplyDirectory, ReplyDirectoryPlus, ReplyEmpty, ReplyEntry,
    ReplyLseek, ReplyOpen, ReplyStatfs, ReplyStatx, ReplyWrite, ReplyXattr, StatxAttr,
};
use rustix::io::Errno;

use crate::fault::Caching;
use crate::quota::BLOCK_BYTES;
use crate::volume::{Attributes, Entry, Filesystem, HandleId, Result, signed_nanoseconds, system_time};

/// The time for which the kernel may cache an entry and its attributes.
pub(super) fn ttl(caching: Caching) -> Duration {
    if caching == Caching::Everything { Duration::from_secs(3600) } else { Duration::ZERO }
}

/// Chooses the caching flags for an open file. A write-only descriptor bypasses the page cache to save a copy per
/// write. Other descriptors still see its data, because the kernel invalidates the written range.
fn open_flags(access: OpenAccMode, caching: Caching) -> FopenFlags {
    match (access, caching) {
        (_, Caching::Nothing) => FopenFlags::FOPEN_DIRECT_IO,
        (OpenAccMode::O_WRONLY, _) => FopenFlags::FOPEN_DIRECT_IO | FopenFlags::FOPEN_KEEP_CACHE,
        _ => FopenFlags::FOPEN_KEEP_CACHE,
    }
}

/// A FUSE reply that can send either a `T` or an error to the kernel.
pub(super) trait SendReply<T>: Send + 'static {
    fn send_reply(self, result: Result<T>, caching: Caching);

    /// The number of bytes read or written, if the result is from an operation that transfers data.
    fn bytes(_result: &T) -> Option<u64> {
        None
    }
}

fn errno(errno: Errno) -> fuser::Errno {
    fuser::Errno::from_i32(errno.raw_os_error())
}

/// Converts a file type to FUSE's.
pub(super) fn kind(kind: rustix::fs::FileType) -> FileType {
    match kind {
        rustix::fs::FileType::Directory => FileType::Directory,
        rustix::fs::FileType::Symlink => FileType::Symlink,
        rustix::fs::FileType::Fifo => FileType::NamedPipe,
        rustix::fs::FileType::Socket => FileType::Socket,
        rustix::fs::FileType::CharacterDevice => FileType::CharDevice,
        rustix::fs::FileType::BlockDevice => FileType::BlockDevice,
        rustix::fs::FileType::RegularFile | rustix::fs::FileType::Unknown => FileType::RegularFile,
    }
}

/// Converts attributes to FUSE's.
pub(super) fn attributes(Attributes { stat, allocated_bytes, .. }: &Attributes) -> FileAttr {
    FileAttr {
        ino: INodeNo(stat.st_ino),
        size: stat.st_size.unsigned_abs(),
        blocks: allocated_bytes / 512,
        atime: system_time(stat.st_atime, signed_nanoseconds(stat.st_atime_nsec)),
        mtime: system_time(stat.st_mtime, signed_nanoseconds(stat.st_mtime_nsec)),
        ctime: system_time(stat.st_ctime, signed_nanoseconds(stat.st_ctime_nsec)),
        crtime: std::time::UNIX_EPOCH,
        kind: kind(rustix::fs::FileType::from_raw_mode(stat.st_mode)),
        perm: (stat.st_mode & 0o7777) as u16,
        nlink: u32::try_from(stat.st_nlink).unwrap_or(u32::MAX),
        uid: stat.st_uid,
        gid: stat.st_gid,
        rdev: u32::try_from(stat.st_rdev).unwrap_or(0),
        blksize: BLOCK_BYTES as u32,
        flags: 0,
    }
}

/// Converts an entry's attributes, and returns the time for which the kernel may cache them.
///
/// fuser sends an entry's `ino` as its node ID too. If the two differ, the attributes expire at once, so that `stat`
/// gets the inode number from a request of its own.
pub(super) fn entry_attributes(
    Entry { attributes: found }: &Entry,
    caching: Caching,
) -> (FileAttr, Duration) {
    let ttl = if found.id.0 == found.stat.st_ino { ttl(caching) } else { Duration::ZERO };
    (FileAttr { ino: INodeNo(found.id.0), ..attributes(found) }, ttl)
}

macro_rules! impl_send_reply {
    ($($reply:ty, $result:ty: |$self:ident, $value:pat_param, $caching:pat_param| $send:expr;)*) => {$(
        impl SendReply<$result> for $reply {
            fn send_reply(self, result: Result<$result>, $caching: Caching) {
                let $self = self;
                match result {
                    Ok($value) => $send,
                    Err(error) => $self.error(errno(error)),
                }
            }
        }
    )*};
}

impl_send_reply! {
    ReplyEmpty, (): |reply, (), _| reply.ok();
    ReplyAttr, Attributes: |reply, found, caching| reply.attr(&ttl(caching), &attributes(&found));
    ReplyEntry, Entry: |reply, entry, caching| {
        let (attributes, attributes_ttl) = entry_attributes(&entry, caching);
        reply.entry_with_ttls(&attributes_ttl, &ttl(caching), &attributes, Generation(0))
    };
    ReplyOpen, (HandleId, OpenAccMode): |reply, (handle, access), caching| {
        reply.opened(FileHandle(handle.0), open_flags(access, caching))
    };
    ReplyCreate, (Entry, HandleId, OpenAccMode): |reply, (entry, handle, access), caching| {
        let (attributes, ttl) = entry_attributes(&entry, caching);
        reply.created(&ttl, &attributes, Generation(0), FileHandle(handle.0), open_flags(access, caching))
    };
    ReplyLseek, u64: |reply, offset, _| reply.offset(offset);
    ReplyStatx, StatxAttr: |reply, found, caching| reply.statx(&ttl(caching), &found);
    ReplyStatfs, Filesystem: |reply, space, _| reply.statfs(
        space.blocks,
        space.free_blocks,
        space.available_blocks,
        space.inodes,
        space.free_inodes,
        BLOCK_BYTES as u32,
        space.name_bytes_max,
        BLOCK_BYTES as u32,
    );
    ReplyDirectory, (): |reply, (), _| reply.ok();
    ReplyDirectoryPlus, (): |reply, (), _| reply.ok();
}

impl SendReply<Vec<u8>> for ReplyData {
    fn send_reply(self, result: Result<Vec<u8>>, _: Caching) {
        match result {
            Ok(data) => self.data(&data),
            Err(error) => self.error(errno(error)),
        }
    }

    fn bytes(data: &Vec<u8>) -> Option<u64> {
        Some(data.len() as u64)
    }
}

impl SendReply<usize> for ReplyWrite {
    fn send_reply(self, result: Result<usize>, _: Caching) {
        match result {
            Ok(written) => self.written(u32::try_from(written).unwrap_or(u32::MAX)),
            Err(error) => self.error(errno(error)),
        }
    }

    fn bytes(written: &usize) -> Option<u64> {
        Some(*written as u64)
    }
}

impl SendReply<usize> for ReplyCopyFileRange {
    fn send_reply(self, result: Result<usize>, _: Caching) {
        match result {
            Ok(copied) => self.copied(copied as u64),
            Err(error) => self.error(errno(error)),
        }
    }

    fn bytes(copied: &usize) -> Option<u64> {
        Some(*copied as u64)
    }
}

/// Replies with an extended attribute's value or a list of attribute names. The `u32` is the size of the caller's
/// buffer. If it is 0, only the length is sent.
impl SendReply<(Vec<u8>, u32)> for ReplyXattr {
    fn send_reply(self, result: Result<(Vec<u8>, u32)>, _: Caching) {
        match result {
            Ok((value, 0)) => self.size(u32::try_from(value.len()).unwrap_or(u32::MAX)),
            Ok((value, buffer_size)) if value.len() > buffer_size as usize => {
                self.error(fuser::Errno::ERANGE)
            }
            Ok((value, _)) => self.data(&value),
            Err(error) => self.error(errno(error)),
        }
    }
}
