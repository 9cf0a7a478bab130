//! Evicts data from the page cache after a failed or short write, so that readers never see bytes that were not
//! written.
//!
//! The kernel copies a write into the page cache before sending the FUSE request. Some kernels (seen on 7.3) keep all
//! of that data after an error or a short count, so we invalidate the unwritten range before replying.

use std::ops::Range;
use std::sync::mpsc::channel;
use std::time::Duration;

use fuser::ReplyWrite;

use super::kernel::{INVALIDATE_TIMEOUT, Kernel};
use super::reply::SendReply;
use crate::fault::Caching;
use crate::quota::{BLOCK_BYTES, blocks_within};
use crate::volume::{InodeId, Result};

/// How long to wait for the kernel to evict a partly written page before replying to the write anyway. If the page
/// was fully cached, the kernel evicts it at once. Otherwise the kernel keeps the page locked until we reply, so the
/// wait times out. That is harmless, because nobody can read the page in the meantime.
const PARTIAL_PAGE_TIMEOUT: Duration = Duration::from_millis(50);

/// The reply to a write.
pub(super) struct WriteReply {
    pub(super) reply: ReplyWrite,
    /// The handle used to invalidate unwritten pages. `None` if there is nothing to invalidate, because the write
    /// bypassed the page cache or is a writeback.
    pub(super) kernel: Option<Kernel>,
    pub(super) id: InodeId,
    pub(super) range: Range<u64>,
}

impl SendReply<usize> for WriteReply {
    fn bytes(written: &usize) -> Option<u64> {
        ReplyWrite::bytes(written)
    }

    fn send_reply(self, result: Result<usize>, caching: Caching) {
        let rest = self.range.start + result.unwrap_or(0) as u64..self.range.end;
        match self.kernel.filter(|_| !rest.is_empty()) {
            None => self.reply.send_reply(result, caching),
            // Invalidate on a separate thread: invalidation may wait for reads, which the FUSE session threads
            // must be free to serve.
            Some(kernel) => spawn_invalidation(move || {
                invalidate(kernel, self.id, rest);
                self.reply.send_reply(result, caching);
            }),
        }
    }
}

fn invalidate(kernel: Kernel, id: InodeId, rest: Range<u64>) {
    let size = kernel.volume().attributes(id).map_or(0, |found| found.stat.st_size.unsigned_abs());
    let whole = blocks_within(rest.start, rest.end - rest.start);
    let (done, ended) = channel();
    spawn_invalidation(move || {
        for range in [whole.start * BLOCK_BYTES..whole.end * BLOCK_BYTES, rest.start..rest.end.min(size)] {
            kernel.invalidate_range(id, range);
            // Ignore a send error, which only means that the receiver has timed out.
            let _ = done.send(());
        }
    });
    // Wait for the invalidation. On timeout, reply anyway and let it finish in the background.
    let _ = ended.recv_timeout(INVALIDATE_TIMEOUT).and_then(|()| ended.recv_timeout(PARTIAL_PAGE_TIMEOUT));
}

fn spawn_invalidation(work: impl FnOnce() + Send + 'static) {
    if let Err(error) = std::thread::Builder::new().name("quotafs-forget".to_owned()).spawn(work) {
        tracing::error!(%error, "cannot start a thread to invalidate unwritten pages");
    }
}
