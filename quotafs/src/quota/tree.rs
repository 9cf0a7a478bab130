//! The quotas of a mount, and what is charged to them.
//!
//! A single lock protects two invariants: usage charged to a quota is also charged to all of its ancestors, and a
//! charge succeeds only if the quota and all of its ancestors have room. A limit may be set below the current usage,
//! in which case the quota has no free space until enough data is deleted.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use rustix::io::Errno;

use super::{AtTheEdge, BLOCK_BYTES, Limits, WhenFull};

/// One quota of a mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuotaId(u32);

/// The result of a request for blocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Grant {
    /// All requested blocks were charged.
    All,
    /// Only this many blocks were charged, possibly none, and the quota allows a short write.
    Part(u64, Errno),
    /// No blocks were charged, and the call must fail.
    Refused(Errno),
}

/// A quota's used and free space. The free space is capped by that of the enclosing quotas.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Space {
    /// The bytes charged to this quota.
    pub used_bytes: u64,
    /// The byte limit of this quota, or of the nearest ancestor that has one.
    pub limit_bytes: Option<u64>,
    /// The bytes that root can allocate; `None` if no quota applies.
    pub free_bytes: Option<u64>,
    /// The bytes that any user can allocate.
    pub available_bytes: Option<u64>,
    /// The inodes charged to this quota.
    pub used_inodes: u64,
    /// The inode limit of this quota, or of the nearest ancestor that has one.
    pub limit_inodes: Option<u64>,
    /// The number of inodes that can still be created.
    pub free_inodes: Option<u64>,
    /// The number of operations refused because this quota was full.
    pub refusals: u64,
}

#[derive(Debug)]
struct Quota {
    above: Option<QuotaId>,
    limits: Limits,
    blocks: u64,
    inodes: u64,
    refusals: u64,
    /// Whether the quota's directory is deleted, so that only deleted files that are still open are charged to it.
    is_unlinked: bool,
}

impl Quota {
    fn new(above: Option<QuotaId>, limits: Limits) -> Self {
        Self { above, limits, blocks: 0, inodes: 0, refusals: 0, is_unlinked: false }
    }

    fn free_blocks(&self, privileged: bool) -> u64 {
        let reserved = if privileged { 0 } else { self.limits.reserved_bytes.div_ceil(BLOCK_BYTES) };
        self.limits.blocks().map_or(u64::MAX, |limit| limit.saturating_sub(self.blocks + reserved))
    }

    fn free_inodes(&self) -> u64 {
        self.limits.inodes.map_or(u64::MAX, |limit| limit.saturating_sub(self.inodes))
    }

    fn refuse(&mut self) -> Errno {
        self.refusals += 1;
        match self.limits.when_full {
            WhenFull::Enospc => Errno::NOSPC,
            WhenFull::Edquot => Errno::DQUOT,
        }
    }
}

/// The quotas of a mount.
#[derive(Debug)]
pub struct Tree {
    quotas: Mutex<Quotas>,
}

#[derive(Debug)]
struct Quotas {
    by_id: BTreeMap<QuotaId, Quota>,
    next: u32,
}

impl Quotas {
    /// The quota and its ancestors.
    fn chain(&self, id: QuotaId) -> impl Iterator<Item = (QuotaId, &Quota)> {
        let entry = |id: QuotaId| self.by_id.get(&id).map(|quota| (id, quota));
        std::iter::successors(entry(id), move |(_, quota)| quota.above.and_then(entry))
    }

    fn for_chain(&mut self, id: QuotaId, mut change: impl FnMut(&mut Quota)) {
        let mut next = Some(id);
        while let Some(quota) = next.and_then(|id| self.by_id.get_mut(&id)) {
            change(quota);
            next = quota.above;
        }
    }

    fn refuse(&mut self, id: QuotaId) -> Errno {
        self.by_id.get_mut(&id).map_or(Errno::NOSPC, Quota::refuse)
    }

    fn remove(&mut self, id: QuotaId) -> Option<QuotaId> {
        let above = self.by_id.get(&id)?.above?;
        self.by_id.remove(&id);
        for quota in self.by_id.values_mut().filter(|quota| quota.above == Some(id)) {
            quota.above = Some(above);
        }
        Some(above)
    }

    /// Removes the quota and then its ancestors, as long as they are unlinked and have no inodes.
    fn prune(&mut self, mut id: QuotaId) {
        while self.by_id.get(&id).is_some_and(|quota| quota.is_unlinked && quota.inodes == 0)
            && let Some(above) = self.remove(id)
        {
            id = above;
        }
    }
}

impl Tree {
    /// The mount's own quota.
    pub const ROOT: QuotaId = QuotaId(0);

    /// Creates a tree with only the root quota and no usage.
    pub fn new(limits: Limits) -> Self {
        let root = Quota::new(None, limits);
        Self { quotas: Mutex::new(Quotas { by_id: BTreeMap::from([(Self::ROOT, root)]), next: 1 }) }
    }

    /// Charges up to `wanted` blocks to the quota and its ancestors, limited by the one with the least free space.
    pub fn charge_blocks(&self, id: QuotaId, wanted: u64, privileged: bool) -> Grant {
        self.charge(id, wanted, privileged, AtTheEdge::Short)
    }

    /// Like [`charge_blocks`](Self::charge_blocks), but grants a part only if both `edge` and the quota allow that.
    pub(crate) fn charge(&self, id: QuotaId, wanted: u64, privileged: bool, edge: AtTheEdge) -> Grant {
        let mut quotas = self.quotas.lock();
        let fullest = quotas.chain(id).min_by_key(|(_, quota)| quota.free_blocks(privileged));
        let Some((fullest, free, quota_edge)) =
            fullest.map(|(id, quota)| (id, quota.free_blocks(privileged), quota.limits.at_the_edge))
        else {
            return Grant::Refused(Errno::NOSPC);
        };
        let (charged, grant) = match (edge, quota_edge) {
            _ if free >= wanted => (wanted, Grant::All),
            (AtTheEdge::Short, AtTheEdge::Short) => (free, Grant::Part(free, quotas.refuse(fullest))),
            _ => (0, Grant::Refused(quotas.refuse(fullest))),
        };
        quotas.for_chain(id, |quota| quota.blocks += charged);
        grant
    }

    /// Charge all `wanted` blocks or none.
    pub fn charge_all_blocks(&self, id: QuotaId, wanted: u64, privileged: bool) -> Result<(), Errno> {
        match self.charge(id, wanted, privileged, AtTheEdge::Whole) {
            Grant::All => Ok(()),
            Grant::Refused(refusal) => Err(refusal),
            Grant::Part(..) => unreachable!("a part was not allowed"),
        }
    }

    /// Charges these blocks and inodes if all are free. A failure does not count as a refusal.
    pub(crate) fn charge_if_free(&self, id: QuotaId, blocks: u64, inodes: u64, privileged: bool) -> bool {
        let mut quotas = self.quotas.lock();
        let fits = |quota: &Quota| quota.free_blocks(privileged) >= blocks && quota.free_inodes() >= inodes;
        if !quotas.by_id.contains_key(&id) || !quotas.chain(id).all(|(_, quota)| fits(quota)) {
            return false;
        }
        quotas.for_chain(id, |quota| {
            quota.blocks += blocks;
            quota.inodes += inodes;
        });
        true
    }

    /// Resets the usage and removes all directory quotas.
    pub fn clear(&self) {
        let mut quotas = self.quotas.lock();
        quotas.by_id.retain(|id, _| *id == Self::ROOT);
        quotas.for_chain(Self::ROOT, |root| (root.blocks, root.inodes) = (0, 0));
    }

    /// Releases charged blocks.
    pub fn release_blocks(&self, id: QuotaId, blocks: u64) {
        if blocks > 0 {
            self.quotas.lock().for_chain(id, |quota| quota.blocks = quota.blocks.saturating_sub(blocks));
        }
    }

    /// Charge one inode.
    pub fn charge_inode(&self, id: QuotaId) -> Result<(), Errno> {
        let mut quotas = self.quotas.lock();
        let full = quotas.chain(id).find(|(_, quota)| quota.free_inodes() == 0).map(|(id, _)| id);
        if let Some(full) = full {
            return Err(quotas.refuse(full));
        }
        quotas.for_chain(id, |quota| quota.inodes += 1);
        Ok(())
    }

    /// Releases a charged inode.
    pub fn release_inode(&self, id: QuotaId) {
        let mut quotas = self.quotas.lock();
        quotas.for_chain(id, |quota| quota.inodes = quota.inodes.saturating_sub(1));
        quotas.prune(id);
    }

    /// Charges existing blocks and inodes without checking the limits.
    pub fn adopt(&self, id: QuotaId, blocks: u64, inodes: u64) {
        self.quotas.lock().for_chain(id, |quota| {
            quota.blocks += blocks;
            quota.inodes += inodes;
        });
    }

    /// Adds a child quota of `above`. Its initial `blocks` and `inodes` must already be charged to `above`.
    pub fn add(&self, above: QuotaId, limits: Limits, blocks: u64, inodes: u64) -> QuotaId {
        let mut quotas = self.quotas.lock();
        let id = QuotaId(quotas.next);
        quotas.next += 1;
        quotas.by_id.insert(id, Quota { blocks, inodes, ..Quota::new(Some(above), limits) });
        id
    }

    /// The parent quota.
    pub fn above(&self, id: QuotaId) -> Option<QuotaId> {
        self.quotas.lock().by_id.get(&id)?.above
    }

    /// Whether `id` is `above` or one of its descendants.
    pub fn is_within(&self, id: QuotaId, above: QuotaId) -> bool {
        self.quotas.lock().chain(id).any(|(id, _)| id == above)
    }

    /// Makes `above` the parent of `id`.
    pub fn set_above(&self, id: QuotaId, above: QuotaId) {
        if let Some(quota) = self.quotas.lock().by_id.get_mut(&id) {
            quota.above = Some(above);
        }
    }

    /// Removes a quota and moves its children to its parent. Returns the parent.
    pub fn remove(&self, id: QuotaId) -> Option<QuotaId> {
        self.quotas.lock().remove(id)
    }

    /// Lifts the limits of a deleted directory's quota. The quota stays until its last inode is released, because
    /// files that are still open charge the enclosing quotas through it.
    pub(crate) fn unlink(&self, id: QuotaId) {
        let mut quotas = self.quotas.lock();
        if let Some(quota) = quotas.by_id.get_mut(&id) {
            quota.limits = Limits::default();
            quota.is_unlinked = true;
        }
        quotas.prune(id);
    }

    /// The limits that were set.
    pub fn limits(&self, id: QuotaId) -> Limits {
        self.quotas.lock().by_id.get(&id).map(|quota| quota.limits).unwrap_or_default()
    }

    /// Changes a quota's limits, effective from the next allocation.
    pub fn set_limits(&self, id: QuotaId, limits: Limits) {
        if let Some(quota) = self.quotas.lock().by_id.get_mut(&id) {
            quota.limits = limits;
        }
    }

    /// The usage of a quota.
    pub fn space(&self, id: QuotaId) -> Space {
        let quotas = self.quotas.lock();
        let least = |free: &dyn Fn(&Quota) -> u64| {
            quotas.chain(id).map(|(_, quota)| free(quota)).min().filter(|free| *free < u64::MAX)
        };
        let Some(quota) = quotas.by_id.get(&id) else { return Space::default() };
        Space {
            used_bytes: quota.blocks * BLOCK_BYTES,
            limit_bytes: quotas
                .chain(id)
                .find_map(|(_, quota)| quota.limits.blocks())
                .map(|b| b * BLOCK_BYTES),
            free_bytes: least(&|quota| quota.free_blocks(true)).map(|blocks| blocks * BLOCK_BYTES),
            available_bytes: least(&|quota| quota.free_blocks(false)).map(|blocks| blocks * BLOCK_BYTES),
            used_inodes: quota.inodes,
            limit_inodes: quotas.chain(id).find_map(|(_, quota)| quota.limits.inodes),
            free_inodes: least(&Quota::free_inodes),
            refusals: quota.refusals,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn blocks(blocks: u64) -> Limits {
        Limits { bytes: Some(blocks * BLOCK_BYTES), ..Limits::default() }
    }

    #[test]
    fn a_charge_applies_to_all_enclosing_quotas_or_to_none() {
        let tree = Tree::new(blocks(10));
        let inner = tree.add(Tree::ROOT, blocks(20), 0, 0);
        assert_eq!(tree.charge_blocks(inner, 8, true), Grant::All);
        assert_eq!(tree.charge_all_blocks(inner, 3, true), Err(Errno::NOSPC));
        assert_eq!(tree.charge_blocks(inner, 3, true), Grant::Part(2, Errno::NOSPC));
        assert_eq!(tree.space(inner).used_bytes, 10 * BLOCK_BYTES);
        assert_eq!(tree.space(Tree::ROOT).used_bytes, 10 * BLOCK_BYTES);
        assert_eq!(tree.space(inner).refusals, 0, "the mount was full, not the directory");
        assert_eq!(tree.space(Tree::ROOT).refusals, 2);
    }

    #[test]
    fn unlinked_quotas_are_removed_with_their_last_inode() {
        let tree = Tree::new(blocks(10));
        let outer = tree.add(Tree::ROOT, blocks(5), 0, 0);
        let inner = tree.add(outer, blocks(5), 0, 0);
        tree.charge_inode(inner).unwrap();
        tree.unlink(inner);
        tree.unlink(outer);
        assert!(tree.is_within(inner, Tree::ROOT));

        tree.release_inode(inner);
        assert_eq!([tree.above(inner), tree.above(outer)], [None, None]);
        assert_eq!(tree.space(Tree::ROOT).used_inodes, 0);
    }

    #[test]
    fn a_limit_below_what_is_used_leaves_nothing_free() {
        let tree = Tree::new(blocks(10));
        tree.charge_blocks(Tree::ROOT, 10, true);
        tree.set_limits(Tree::ROOT, blocks(4));
        assert_eq!(tree.space(Tree::ROOT).free_bytes, Some(0));
        tree.release_blocks(Tree::ROOT, 7);
        assert_eq!(tree.space(Tree::ROOT).free_bytes, Some(BLOCK_BYTES));
    }

    #[test]
    fn reserved_blocks_are_free_but_available_only_to_root() {
        let tree = Tree::new(Limits { reserved_bytes: 4 * BLOCK_BYTES, ..blocks(10) });
        assert_eq!(tree.charge_blocks(Tree::ROOT, 10, false), Grant::Part(6, Errno::NOSPC));
        let space = tree.space(Tree::ROOT);
        assert_eq!((space.free_bytes, space.available_bytes), (Some(4 * BLOCK_BYTES), Some(0)));
        assert_eq!(tree.charge_blocks(Tree::ROOT, 10, true), Grant::Part(4, Errno::NOSPC));
    }

    #[test]
    fn a_quota_can_return_edquot_and_refuse_partial_writes() {
        let limits = Limits { when_full: WhenFull::Edquot, at_the_edge: AtTheEdge::Whole, ..blocks(2) };
        let tree = Tree::new(limits);
        assert_eq!(tree.charge_blocks(Tree::ROOT, 3, true), Grant::Refused(Errno::DQUOT));
        assert_eq!(tree.charge_blocks(Tree::ROOT, 2, true), Grant::All);
    }
}
