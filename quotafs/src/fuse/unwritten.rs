//! Keeps the unwritten part of a write from being read.
//!
//! The kernel copies a write into its cache before sending it. Some kernels (seen on 7.3) keep all of it
//! after an error or a short count, so the rest is invalidated before the reply.

use std::ops::Range;
use std::sync::mpsc::channel;
use std::time::Duration;

use fuser::ReplyWrite;

use super::answer::Answer;
use super::kernel::{FORGET_WAIT, Kernel};
use crate::fault::Caching;
use crate::quota::{BLOCK_BYTES, blocks_within};
use crate::volume::{InodeId, Result};

/// A page that is written in part is forgotten at once if the kernel had all of it. Otherwise it is locked
/// until the response, and nobody reads it.
const EDGE_WAIT: Duration = Duration::from_millis(50);

/// The reply to a write.
pub(super) struct WriteReply {
    pub(super) reply: ReplyWrite,
    /// `None` where the write passed no cache.
    pub(super) kernel: Option<Kernel>,
    pub(super) id: InodeId,
    pub(super) range: Range<u64>,
}

impl Answer<usize> for WriteReply {
    fn bytes(written: &usize) -> Option<u64> {
        ReplyWrite::bytes(written)
    }

    fn answer(self, result: Result<usize>, caching: Caching) {
        let rest = self.range.start + result.unwrap_or(0) as u64..self.range.end;
        match self.kernel.filter(|_| !rest.is_empty()) {
            None => self.reply.answer(result, caching),
            // Forgetting may wait for reads, which the session's threads have to serve.
            Some(kernel) => beside(move || {
                forget(kernel, self.id, rest);
                self.reply.answer(result, caching);
            }),
        }
    }
}

fn forget(kernel: Kernel, id: InodeId, rest: Range<u64>) {
    let size = kernel.volume().attributes(id).map_or(0, |found| found.stat.st_size.unsigned_abs());
    let whole = blocks_within(rest.start, rest.end - rest.start);
    let (done, ended) = channel();
    beside(move || {
        for range in [whole.start * BLOCK_BYTES..whole.end * BLOCK_BYTES, rest.start..rest.end.min(size)] {
            kernel.forget_range(id, range);
            // The response may have left.
            let _ = done.send(());
        }
    });
    // A slower invalidation completes after the reply.
    let _ = ended.recv_timeout(FORGET_WAIT).and_then(|()| ended.recv_timeout(EDGE_WAIT));
}

fn beside(work: impl FnOnce() + Send + 'static) {
    if let Err(error) = std::thread::Builder::new().name("quotafs-forget".to_owned()).spawn(work) {
        tracing::error!(%error, "cannot start a thread to invalidate unwritten pages");
    }
}
