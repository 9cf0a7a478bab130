//! Invalidates the kernel's caches.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::channel;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fuser::{INodeNo, Notifier};
use parking_lot::Mutex;

use crate::durability::{Loss, Survives, Survivors};
use crate::quota::BLOCK_BYTES;
use crate::trace::{Observers, Trace};
use crate::volume::{CrashError, InodeId, Numbers, Volume, WaitingReads};

/// An invalidation that takes longer than this is assumed to be blocked by a hung call on the inode.
pub(super) const INVALIDATE_TIMEOUT: Duration = Duration::from_secs(2);

/// The number of blocks that one invalidation evicts. The kernel writes dirty pages one by one, and a step must end
/// well within the timeout.
const EVICT_BLOCKS: u64 = 64;

const WHOLE_FILE: Range<u64> = 0..i64::MAX.cast_unsigned();

/// A handle for invalidating the kernel's caches of a mount.
#[derive(Debug, Clone)]
pub(crate) struct Kernel {
    volume: Arc<Volume>,
    notifier: Arc<OnceLock<Notifier>>,
    /// The number of power losses that are collecting the stores through mappings.
    collecting: Arc<AtomicUsize>,
    pub(crate) observers: Observers,
}

impl Kernel {
    pub(crate) fn new(volume: Arc<Volume>) -> Self {
        Self { volume, notifier: Arc::default(), collecting: Arc::default(), observers: Observers::default() }
    }

    pub(crate) fn volume(&self) -> &Arc<Volume> {
        &self.volume
    }

    /// Sets the notifier once the FUSE session has started.
    pub(crate) fn connect(&self, notifier: Notifier) {
        // `set` cannot fail: a mount has only one FUSE session.
        let _ = self.notifier.set(notifier);
        // The reference is weak, because the volume can outlive its mount.
        let notifier = Arc::downgrade(&self.notifier);
        self.volume.evict_with(move |blocks, waiting| {
            if let Some(notifier) = notifier.upgrade() {
                evict(notifier, blocks, waiting);
            }
        });
    }

    /// Invalidates all cached entries, attributes and data. Must not be called while serving a request,
    /// because invalidation may wait for that request's reply.
    pub(crate) fn invalidate_all(&self) {
        self.invalidate_inodes(self.volume.known_inodes());
    }

    fn invalidate_inodes(&self, inodes: Vec<InodeId>) {
        let Some(notifier) = self.notifier.get() else { return };
        // Invalidate all cached dentries by bumping the FUSE epoch. Ignore errors: kernels before 6.16 do not
        // support this.
        let _ = notifier.inc_epoch();
        self.invalidate_ranges(inodes.into_iter().map(|inode| (inode, WHOLE_FILE)).collect());
    }

    /// Has the kernel write back all stores through mappings. They become unsynced writes. It waits without a
    /// timeout, so no call may hang, and it must not be called while serving a request.
    pub(crate) fn write_back(&self) {
        let mut inodes = self.volume.known_inodes();
        // A sweep numbers the writes, so their order must be the same in each run.
        inodes.sort_by_cached_key(|inode| self.volume.path_of(*inode).ok());
        inodes.into_iter().for_each(|inode| self.invalidate(inode));
    }

    /// Has the kernel write back the stores that precede a power loss. They meet no fault.
    /// `locked` has the blocks of the request in progress, whose pages the kernel may hold until the reply.
    pub(crate) fn collect_stores(&self, locked: Option<(InodeId, Range<u64>)>) {
        let mut ranges = Vec::new();
        for inode in self.volume.known_inodes() {
            match &locked {
                Some((id, blocks)) if *id == inode => {
                    let [start, end] = [blocks.start, blocks.end]
                        .map(|block| block.saturating_mul(BLOCK_BYTES).min(WHOLE_FILE.end));
                    ranges.extend([(inode, 0..start), (inode, end..WHOLE_FILE.end)]);
                }
                _ => ranges.push((inode, WHOLE_FILE)),
            }
        }
        self.collecting.fetch_add(1, Ordering::AcqRel);
        self.invalidate_ranges(ranges);
        self.collecting.fetch_sub(1, Ordering::AcqRel);
    }

    pub(super) fn is_collecting_stores(&self) -> bool {
        self.collecting.load(Ordering::Acquire) > 0
    }

    /// Invalidates these bytes, and the attributes of their inodes. The kernel writes dirty pages back first.
    fn invalidate_ranges(&self, ranges: Vec<(InodeId, Range<u64>)>) {
        // Invalidate on background threads, because invalidating an inode blocks while a hung call holds its page
        // locks. That must not hold up the other inodes or our caller, which may be about to release the hung
        // call.
        let left = Arc::new(Mutex::new(ranges.into_iter()));
        let (done, ended) = channel();
        let mut running = 0;
        loop {
            let kernel = self.clone();
            let left_to_do = left.clone();
            let done = done.clone();
            let invalidate = move || {
                let next = || left_to_do.lock().next();
                std::iter::from_fn(next).for_each(|(inode, bytes)| kernel.invalidate_range(inode, bytes));
                // Ignore a send error, which only means that the caller has stopped waiting.
                let _ = done.send(());
            };
            if let Err(error) =
                std::thread::Builder::new().name("quotafs-forget".to_owned()).spawn(invalidate)
            {
                return tracing::error!(%error, "cannot start a thread to invalidate the kernel's cache");
            }
            running += 1;
            while running > 0 && ended.recv_timeout(INVALIDATE_TIMEOUT).is_ok() {
                running -= 1;
            }
            if running == 0 || left.lock().len() == 0 {
                return;
            }
        }
    }

    /// Simulates a power loss and invalidates the kernel's caches.
    pub(crate) fn crash(&self, survivors: impl Into<Survivors>) -> Result<Loss, CrashError> {
        if self.volume.has_record() {
            self.collect_stores(None);
        }
        let known = self.volume.known_inodes();
        let loss = self.volume.crash_with(survivors.into())?;
        self.invalidate_inodes(known);
        Ok(loss)
    }

    /// Lets `replace` change the backing directory, then invalidates the kernel's caches.
    pub(crate) fn reload(&self, replace: impl FnOnce() -> std::io::Result<Numbers>) -> std::io::Result<()> {
        let known = self.volume.known_inodes();
        self.volume.reload(replace)?;
        self.invalidate_inodes(known);
        Ok(())
    }

    /// Makes all changes durable, including those made through memory mappings.
    pub(crate) fn sync(&self) -> rustix::io::Result<()> {
        // Invalidate first, which makes the kernel write back its dirty pages.
        self.invalidate_ranges(
            self.volume.known_inodes().into_iter().map(|inode| (inode, WHOLE_FILE)).collect(),
        );
        self.volume.sync_all()
    }

    /// Starts a trace, and invalidates the kernel's caches so that the next read of each file appears in the
    /// trace.
    pub(crate) fn trace(&self) -> Trace {
        let trace = Trace::start(&self.observers);
        self.invalidate_all();
        trace
    }

    /// Simulates a power loss in the middle of a FUSE request on inode `id`, and invalidates the kernel's caches of
    /// all other inodes. The request holds kernel locks on `id`, so the caller must invalidate that inode after
    /// replying. `blocks` are those of the request.
    pub(crate) fn crash_in_call(&self, id: InodeId, blocks: Range<u64>, survives: Survives) {
        if survives != Survives::Nothing {
            self.collect_stores(Some((id, blocks)));
        }
        let known = self.volume.known_inodes().into_iter().filter(|known| *known != id).collect();
        match self.volume.crash(survives) {
            Ok(_) => self.invalidate_inodes(known),
            Err(error) => tracing::error!(%error, "the simulated power loss failed"),
        }
    }

    /// Clears a file's setuid and setgid bits in a request whose reply has no attributes.
    pub(super) fn drop_privileges(&self, inode: InodeId) -> rustix::io::Result<()> {
        if !self.volume.has_privileges(inode)? {
            return Ok(());
        }
        self.volume.drop_privileges(inode)?;
        if let Some(notifier) = self.notifier.get() {
            // A negative offset invalidates only the attributes, so it waits for no request. Ignore errors: the mount
            // is then gone.
            let _ = notifier.inval_inode(INodeNo(inode.0), -1, 0);
        }
        Ok(())
    }

    /// Invalidates the cached pages that overlap `bytes`.
    pub(super) fn invalidate_range(&self, inode: InodeId, bytes: Range<u64>) {
        if let Some(notifier) = self.notifier.get().filter(|_| !bytes.is_empty()) {
            let offset = bytes.start.cast_signed();
            let length = (bytes.end - bytes.start).cast_signed();
            // Ignore errors: `ENOENT` means that the kernel has already evicted the inode.
            let _ = notifier.inval_inode(INodeNo(inode.0), offset, length);
        }
    }

    /// Invalidates an inode's cached data and attributes.
    pub(crate) fn invalidate(&self, inode: InodeId) {
        if let Some(notifier) = self.notifier.get() {
            // Ignore errors: `ENOENT` means that the kernel has already evicted the inode.
            let _ = notifier.inval_inode(INodeNo(inode.0), 0, 0);
        }
    }
}

/// Writes back and evicts the cached pages of these blocks. If a hung call blocks that, it goes on in the background.
fn evict(notifier: Arc<OnceLock<Notifier>>, blocks: Vec<(InodeId, Range<u64>)>, waiting: Arc<WaitingReads>) {
    let (progress, steps) = channel();
    let work = move || {
        let Some(notifier) = notifier.get() else { return };
        for (inode, run) in blocks {
            for first in run.clone().step_by(EVICT_BLOCKS as usize) {
                // Ignore errors: `ENOENT` means that the kernel has already evicted the inode, and a send error that
                // the caller has stopped waiting.
                waiting.evict_others(inode, first..run.end.min(first + EVICT_BLOCKS), |part| {
                    let (offset, length) = (part.start * BLOCK_BYTES, (part.end - part.start) * BLOCK_BYTES);
                    let _ =
                        notifier.inval_inode(INodeNo(inode.0), offset.cast_signed(), length.cast_signed());
                });
                let _ = progress.send(());
            }
        }
    };
    if let Err(error) = std::thread::Builder::new().name("quotafs-forget".to_owned()).spawn(work) {
        return tracing::error!(%error, "cannot start a thread to write mapped pages back");
    }
    while steps.recv_timeout(INVALIDATE_TIMEOUT).is_ok() {}
}
