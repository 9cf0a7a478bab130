//! The space charged to each inode, from its creation to its last close.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use foldhash::HashMap;
use parking_lot::{Condvar, Mutex, RwLock};

use super::InodeId;
use crate::quota::{Extents, QuotaId, Tree};

/// One inode's charge. It exists for every inode of the mount, known to the kernel or not.
#[derive(Debug)]
pub(super) struct Account {
    pub(super) charge: RwLock<Charge>,
    life: Mutex<Life>,
}

/// Which quota is charged, and for what.
#[derive(Debug)]
pub(super) struct Charge {
    pub(super) quota: QuotaId,
    pub(super) extents: Extents,
}

/// An inode is freed once it has no name and nobody has it open.
#[derive(Debug, Default)]
struct Life {
    unlinked: bool,
    opens: u32,
    /// Opens whose descriptor was closed, though their release is still to come.
    closing: u32,
    freed: bool,
}

impl Life {
    fn is_vanishing(&self) -> bool {
        self.unlinked && self.opens > 0 && self.closing >= self.opens
    }
}

impl Account {
    pub(super) fn new(quota: QuotaId, extents: Extents) -> Self {
        Self { charge: RwLock::new(Charge { quota, extents }), life: Mutex::default() }
    }

    pub(super) fn quota(&self) -> QuotaId {
        self.charge.read().quota
    }

    pub(super) fn is_unlinked(&self) -> bool {
        self.life.lock().unlinked
    }
}

/// The accounts of a mount.
///
/// FUSE reports a close twice: a flush during `close(2)`, and a release later. A deleted file's space must be
/// free when `close(2)` returns, so a request for space [waits](Accounts::settle) for pending releases.
#[derive(Debug, Default)]
pub(super) struct Accounts {
    by_inode: RwLock<HashMap<InodeId, Arc<Account>>>,
    vanishing: Mutex<HashMap<InodeId, Arc<Account>>>,
    /// Whether there are any.
    is_settling: AtomicBool,
    freed: Condvar,
}

/// The timeout for a pending release. A duplicated descriptor is flushed but not released, which costs this
/// once.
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
        self.change_vanishing(HashMap::clear);
    }

    pub(super) fn all(&self) -> Vec<(InodeId, Arc<Account>)> {
        self.by_inode.read().iter().map(|(id, account)| (*id, account.clone())).collect()
    }

    /// Bytes and number of the files that have no name but are open.
    pub(super) fn unlinked(&self) -> (u64, u64) {
        let mut found = (0, 0);
        for account in self.by_inode.read().values().filter(|account| account.is_unlinked()) {
            found = (found.0 + account.charge.read().extents.blocks(), found.1 + 1);
        }
        found
    }

    /// A descriptor was opened. False where the inode was freed already.
    pub(super) fn opened(&self, id: InodeId, account: &Arc<Account>) -> bool {
        self.change(id, account, |life| life.opens += 1);
        !account.life.lock().freed
    }

    /// `close(2)` was called; the release follows.
    pub(super) fn closing(&self, id: InodeId, account: &Arc<Account>) {
        self.change(id, account, |life| life.closing = (life.closing + 1).min(life.opens));
    }

    /// The last reference to a descriptor is gone.
    pub(super) fn released(&self, id: InodeId, account: &Arc<Account>, tree: &Tree) {
        self.change(id, account, |life| {
            life.opens = life.opens.saturating_sub(1);
            life.closing = life.closing.saturating_sub(1);
        });
        self.free_if_unused(id, account, tree);
    }

    /// The last name is gone, or there never was one.
    pub(super) fn unlink(&self, id: InodeId, account: &Arc<Account>, tree: &Tree) {
        self.change(id, account, |life| life.unlinked = true);
        self.free_if_unused(id, account, tree);
    }

    /// A file without a name got one.
    pub(super) fn link(&self, id: InodeId, account: &Arc<Account>) {
        self.change(id, account, |life| life.unlinked = false);
    }

    fn change(&self, id: InodeId, account: &Arc<Account>, change: impl FnOnce(&mut Life)) {
        let mut life = account.life.lock();
        let before = life.is_vanishing();
        change(&mut life);
        match (before, life.is_vanishing()) {
            (false, true) => self.change_vanishing(|all| drop(all.insert(id, account.clone()))),
            (true, false) if life.opens > 0 => self.change_vanishing(|all| drop(all.remove(&id))),
            _ => {}
        }
    }

    fn change_vanishing(&self, change: impl FnOnce(&mut HashMap<InodeId, Arc<Account>>)) {
        let mut vanishing = self.vanishing.lock();
        change(&mut vanishing);
        self.is_settling.store(!vanishing.is_empty(), Ordering::Release);
    }

    fn free_if_unused(&self, id: InodeId, account: &Arc<Account>, tree: &Tree) {
        {
            let mut life = account.life.lock();
            if !life.unlinked || life.opens > 0 || std::mem::replace(&mut life.freed, true) {
                return;
            }
        }
        self.by_inode.write().remove(&id);
        let charge = account.charge.read();
        tree.release_blocks(charge.quota, charge.extents.blocks());
        tree.release_inode(charge.quota);
        if self.is_settling() {
            self.change_vanishing(|all| drop(all.remove(&id)));
            self.freed.notify_all();
        }
    }

    /// Whether [`settle`](Self::settle) would wait.
    pub(super) fn is_settling(&self) -> bool {
        self.is_settling.load(Ordering::Acquire)
    }

    /// Wait for deleted files that are being closed. True if that may have freed something.
    pub(super) fn settle(&self) -> bool {
        if !self.is_settling() {
            return false;
        }
        let mut vanishing = self.vanishing.lock();
        let deadline = Instant::now() + RELEASE_WAIT;
        while !vanishing.is_empty() {
            if self.freed.wait_until(&mut vanishing, deadline).timed_out() {
                vanishing.clear();
                self.is_settling.store(false, Ordering::Release);
            }
        }
        true
    }
}
