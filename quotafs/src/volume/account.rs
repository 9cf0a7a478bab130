//! The space charged to each inode, from its creation to its last close.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use foldhash::HashMap;
use parking_lot::{Condvar, Mutex, RwLock};

use super::InodeId;
use crate::quota::{Extents, QuotaId, Tree};

/// The quota usage of one inode. Every inode in the mount has an account, even if the kernel has not looked it up.
#[derive(Debug)]
pub(super) struct Account {
    pub(super) charge: RwLock<Charge>,
    lifecycle: Mutex<Lifecycle>,
}

/// The blocks that an inode has allocated, and the quota that they count against.
#[derive(Debug)]
pub(super) struct Charge {
    pub(super) quota: QuotaId,
    pub(super) extents: Extents,
}

/// Tracks whether an inode still has links or open handles. Its space is freed once it has neither.
#[derive(Debug, Default)]
struct Lifecycle {
    unlinked: bool,
    opens: u32,
    /// Open handles that have been flushed but not yet released.
    closing: u32,
    freed: bool,
}

impl Lifecycle {
    fn is_awaiting_release(&self) -> bool {
        self.unlinked && !self.freed && self.opens > 0 && self.closing >= self.opens
    }

    /// Marks an unused inode as freed, and returns whether the caller must free it. Keep the lock between updating
    /// `unlinked` or `opens` and this call. Otherwise a concurrent FUSE release could claim the inode, and `unlink(2)`
    /// would return before the space is free.
    fn claim_if_unused(&mut self) -> bool {
        self.unlinked && self.opens == 0 && !std::mem::replace(&mut self.freed, true)
    }
}

impl Account {
    pub(super) fn new(quota: QuotaId, extents: Extents) -> Self {
        Self { charge: RwLock::new(Charge { quota, extents }), lifecycle: Mutex::default() }
    }

    pub(super) fn quota(&self) -> QuotaId {
        self.charge.read().quota
    }

    pub(super) fn is_unlinked(&self) -> bool {
        self.lifecycle.lock().unlinked
    }
}

/// The quota usage of every inode in a mount.
///
/// FUSE reports a close in two steps: a flush during `close(2)`, and an asynchronous release afterwards. A deleted
/// file's space is only freed at the release, but programs expect it to be free when `close(2)` returns. A request
/// that needs the space therefore [waits](Accounts::wait_for_releases) for pending releases.
#[derive(Debug, Default)]
pub(super) struct Accounts {
    by_inode: RwLock<HashMap<InodeId, Arc<Account>>>,
    awaiting_release: Mutex<HashMap<InodeId, Arc<Account>>>,
    /// Whether any deleted file is waiting for its last release.
    is_settling: AtomicBool,
    freed: Condvar,
}

/// How long to wait for a FUSE release after a flush. The wait needs a limit, because closing a duplicated descriptor
/// sends a flush but no release.
const RELEASE_WAIT: Duration = Duration::from_millis(500);

impl Accounts {
    pub(super) fn get(&self, id: InodeId) -> Option<Arc<Account>> {
        self.by_inode.read().get(&id).cloned()
    }

    pub(super) fn insert(&self, id: InodeId, account: Account) -> Arc<Account> {
        let account = Arc::new(account);
        self.by_inode.write().insert(id, account.clone());
        account
    }

    pub(super) fn clear(&self) {
        self.by_inode.write().clear();
        self.update_awaiting_release(HashMap::clear);
    }

    pub(super) fn all(&self) -> Vec<(InodeId, Arc<Account>)> {
        self.by_inode.read().iter().map(|(id, account)| (*id, account.clone())).collect()
    }

    /// The total blocks and the number of files that are unlinked but still open.
    pub(super) fn unlinked(&self) -> (u64, u64) {
        let mut found = (0, 0);
        for account in self.by_inode.read().values().filter(|account| account.is_unlinked()) {
            found = (found.0 + account.charge.read().extents.blocks(), found.1 + 1);
        }
        found
    }

    /// Records an open handle. Returns false if the inode has already been freed.
    pub(super) fn opened(&self, id: InodeId, account: &Arc<Account>) -> bool {
        self.change(id, account, |lifecycle| lifecycle.opens += 1);
        !account.lifecycle.lock().freed
    }

    /// Records a FUSE flush: `close(2)` was called, so a FUSE release is expected soon.
    pub(super) fn closing(&self, id: InodeId, account: &Arc<Account>) {
        self.change(id, account, |lifecycle| {
            lifecycle.closing = (lifecycle.closing + 1).min(lifecycle.opens)
        });
    }

    /// Records a FUSE release, and frees the inode's space if it has no links or open handles left.
    pub(super) fn released(&self, id: InodeId, account: &Arc<Account>, tree: &Tree) {
        let is_unused = self.change(id, account, |lifecycle| {
            lifecycle.opens = lifecycle.opens.saturating_sub(1);
            lifecycle.closing = lifecycle.closing.saturating_sub(1);
            lifecycle.claim_if_unused()
        });
        if is_unused {
            self.free(id, account, tree);
        }
    }

    /// Marks an inode as having no links, after its last unlink or for `O_TMPFILE`.
    pub(super) fn unlink(&self, id: InodeId, account: &Arc<Account>, tree: &Tree) {
        let is_unused = self.change(id, account, |lifecycle| {
            lifecycle.unlinked = true;
            lifecycle.claim_if_unused()
        });
        if is_unused {
            self.free(id, account, tree);
        }
    }

    /// Marks an inode as linked, as when an `O_TMPFILE` file gets a name.
    pub(super) fn link(&self, id: InodeId, account: &Arc<Account>) {
        self.change(id, account, |lifecycle| lifecycle.unlinked = false);
    }

    fn change<T>(&self, id: InodeId, account: &Arc<Account>, change: impl FnOnce(&mut Lifecycle) -> T) -> T {
        let mut lifecycle = account.lifecycle.lock();
        let before = lifecycle.is_awaiting_release();
        let result = change(&mut lifecycle);
        match (before, lifecycle.is_awaiting_release()) {
            (false, true) => self.update_awaiting_release(|all| drop(all.insert(id, account.clone()))),
            (true, false) if lifecycle.opens > 0 => self.update_awaiting_release(|all| drop(all.remove(&id))),
            _ => {}
        }
        result
    }

    fn update_awaiting_release(&self, change: impl FnOnce(&mut HashMap<InodeId, Arc<Account>>)) {
        let mut awaiting_release = self.awaiting_release.lock();
        change(&mut awaiting_release);
        self.is_settling.store(!awaiting_release.is_empty(), Ordering::Release);
    }

    fn free(&self, id: InodeId, account: &Arc<Account>, tree: &Tree) {
        self.by_inode.write().remove(&id);
        let charge = account.charge.read();
        tree.release_blocks(charge.quota, charge.extents.blocks());
        tree.release_inode(charge.quota);
        if self.is_settling() {
            self.update_awaiting_release(|all| drop(all.remove(&id)));
            self.freed.notify_all();
        }
    }

    /// Whether [`wait_for_releases`](Self::wait_for_releases) would wait.
    pub(super) fn is_settling(&self) -> bool {
        self.is_settling.load(Ordering::Acquire)
    }

    /// Waits for the pending FUSE releases of deleted files, which free those files' space.
    pub(super) fn wait_for_releases(&self) {
        if !self.is_settling() {
            return;
        }
        let mut awaiting_release = self.awaiting_release.lock();
        let deadline = Instant::now() + RELEASE_WAIT;
        while !awaiting_release.is_empty() {
            if self.freed.wait_until(&mut awaiting_release, deadline).timed_out() {
                awaiting_release.clear();
                self.is_settling.store(false, Ordering::Release);
            }
        }
    }
}
