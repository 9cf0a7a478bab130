//! Decides whether a write that bypasses the page cache may be short.
//!
//! The kernel turns the short count of an asynchronous request into `EIO`, so such a write must fit whole or fail. A
//! request does not say whether it is asynchronous.

use fuser::{OpenFlags, WriteFlags};

use super::system_call::{Activity, activity};
use crate::process;
use crate::quota::AtTheEdge;

/// How the kernel sends calls that bypass the page cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DirectIo {
    /// A program that submits a call can go on while it hangs.
    Asynchronous,
    /// Submission waits for the call, and the program gets a short write's count.
    Synchronous,
}

impl DirectIo {
    /// What to do with a write of `length` bytes by `thread` that does not fit.
    pub(super) fn edge(
        self,
        flags: OpenFlags,
        write_flags: WriteFlags,
        thread: u32,
        length: u64,
    ) -> AtTheEdge {
        if self == Self::Synchronous {
            return AtTheEdge::Short;
        }
        if flags.0 & libc::O_DIRECT != 0 {
            return AtTheEdge::Whole;
        }
        // `FOPEN_DIRECT_IO` also bypasses the cache, and then AIO and io_uring are asynchronous. Only writes that
        // bypass the cache name a lock owner.
        let is_uncached = write_flags.contains(WriteFlags::FUSE_WRITE_LOCKOWNER);
        if is_uncached && !may_await_write(thread, length) { AtTheEdge::Whole } else { AtTheEdge::Short }
    }
}

/// Whether `thread` may be in a system call that waits for a write of `length` bytes.
fn may_await_write(thread: u32, length: u64) -> bool {
    match activity(thread) {
        None => !process::has_exited(thread),
        Some(Activity::Other) => false,
        // A 32-bit program's calls have other numbers.
        Some(Activity::Call(_)) if process::is_32_bit_on_64(thread) => true,
        Some(Activity::Call(call)) => match (call.number, call.arguments) {
            // A smaller write is a later one, such as a line for a log.
            (libc::SYS_write | libc::SYS_pwrite64, [_, _, count, ..]) => count >= length,
            (number, _) => call.is_write() || number == libc::SYS_copy_file_range,
        },
    }
}
