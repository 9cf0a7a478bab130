//! Invalidates the kernel's caches.

use std::ops::Range;
use std::sync::mpsc::channel;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fuser::{INodeNo, Notifier};
use parking_lot::Mutex;

use crate::durability::{Loss, Survives, Survivors};
use crate::trace::{Observers, Trace};
use crate::volume::{CrashError, InodeId, Volume};

/// When the kernel takes longer to forget an inode, a call hangs on it.
pub(super) const FORGET_WAIT: Duration = Duration::from_secs(2);

/// The kernel's side of a mount.
#[derive(Debug, Clone)]
pub(crate) struct Kernel {
    volume: Arc<Volume>,
    notifier: Arc<OnceLock<Notifier>>,
    pub(crate) observers: Observers,
}

impl Kernel {
    pub(crate) fn new(volume: Arc<Volume>) -> Self {
        Self { volume, notifier: Arc::default(), observers: Observers::default() }
    }

    pub(super) fn volume(&self) -> &Arc<Volume> {
        &self.volume
    }

    /// The session is there.
    pub(crate) fn connect(&self, notifier: Notifier) {
        // There is one session for each mount.
        let _ = self.notifier.set(notifier);
    }

    /// Make it ask again for everything. Not to be called while one of its requests is served: it may wait
    /// for the response.
    pub(crate) fn forget_all(&self) {
        self.forget_these(self.volume.known_inodes());
    }

    fn forget_these(&self, inodes: Vec<InodeId>) {
        let Some(notifier) = self.notifier.get() else { return };
        // A kernel before 6.16 has no epochs; there a name that was looked up before stays known.
        let _ = notifier.inc_epoch();
        // The kernel locks data that a call is about, so an inode on which one hangs is forgotten only when
        // that continues. It must block neither the others nor the caller, who may be the one to end the
        // hang.
        let left = Arc::new(Mutex::new(inodes.into_iter()));
        let (done, ended) = channel();
        let mut running = 0;
        loop {
            let kernel = self.clone();
            let left_to_do = left.clone();
            let done = done.clone();
            let forget = move || {
                let next = || left_to_do.lock().next();
                std::iter::from_fn(next).for_each(|inode| kernel.forget(inode));
                // The caller may have gone on.
                let _ = done.send(());
            };
            if let Err(error) = std::thread::Builder::new().name("quotafs-forget".to_owned()).spawn(forget) {
                return tracing::error!(%error, "cannot start a thread to invalidate the kernel's cache");
            }
            running += 1;
            while running > 0 && ended.recv_timeout(FORGET_WAIT).is_ok() {
                running -= 1;
            }
            if running == 0 || left.lock().len() == 0 {
                return;
            }
        }
    }

    /// Lose the power, with all that the kernel had in memory.
    pub(crate) fn crash(&self, survivors: impl Into<Survivors>) -> Result<Loss, CrashError> {
        let known = self.volume.known_inodes();
        let loss = self.volume.crash_with(survivors.into())?;
        self.forget_these(known);
        Ok(loss)
    }

    /// Let `replace` change the backing directory, and forget its former content.
    pub(crate) fn reload(&self, replace: impl FnOnce() -> std::io::Result<()>) -> std::io::Result<()> {
        let known = self.volume.known_inodes();
        self.volume.reload(replace)?;
        self.forget_these(known);
        Ok(())
    }

    /// Make everything durable, including the pages that were changed through mappings.
    pub(crate) fn sync(&self) -> rustix::io::Result<()> {
        // The kernel writes dirty pages back before it forgets them.
        self.forget_all();
        self.volume.sync_all()
    }

    /// Start a trace. The caches are emptied, so that it sees each file's next read.
    pub(crate) fn trace(&self) -> Trace {
        let trace = Trace::start(&self.observers);
        self.forget_all();
        trace
    }

    /// Lose the power while a call on an inode is served, which holds what the kernel knows of that: it is to
    /// be forgotten when the call has its response.
    pub(crate) fn crash_in_call(&self, id: InodeId, survives: Survives) {
        let known = self.volume.known_inodes().into_iter().filter(|known| *known != id).collect();
        match self.volume.crash(survives) {
            Ok(_) => self.forget_these(known),
            Err(error) => tracing::error!(%error, "the simulated power loss failed"),
        }
    }

    /// Make it ask again for the pages of a file that these bytes are in.
    pub(super) fn forget_range(&self, inode: InodeId, bytes: Range<u64>) {
        if let Some(notifier) = self.notifier.get().filter(|_| !bytes.is_empty()) {
            let offset = bytes.start.cast_signed();
            let length = (bytes.end - bytes.start).cast_signed();
            // ENOENT: it has forgotten the inode by itself.
            let _ = notifier.inval_inode(INodeNo(inode.0), offset, length);
        }
    }

    /// Make it ask again for the data and attributes of an inode.
    pub(crate) fn forget(&self, inode: InodeId) {
        if let Some(notifier) = self.notifier.get() {
            // ENOENT: it has forgotten the inode by itself.
            let _ = notifier.inval_inode(INodeNo(inode.0), 0, 0);
        }
    }
}
