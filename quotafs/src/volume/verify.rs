//! Checks the space accounting against the backing directory.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::path::PathBuf;

use rustix::fs::OFlags;
use serde::{Deserialize, Serialize};

use super::{InodeId, OpenError, Volume, data, measure, scan};
use crate::quota::{BLOCK_BYTES, QuotaId, Tree};

/// A mismatch between charged and allocated space.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drift {
    /// The file, or the directory whose total is wrong.
    pub path: PathBuf,
    /// The charged bytes.
    pub charged_bytes: u64,
    /// The allocated bytes.
    pub allocated_bytes: u64,
}

/// The result of a [rescan](Volume::verify).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verification {
    /// The number of inodes checked.
    pub inodes: u64,
    /// Bytes that are allocated.
    pub bytes: u64,
    /// The mismatches, if any.
    pub drifts: Vec<Drift>,
}

impl Volume {
    /// Compares every inode's charge with its real allocation. Blocks all other operations meanwhile.
    pub fn verify(&self) -> Result<Verification, OpenError> {
        self.accounts.wait_for_releases();
        let _quiesced = self.running.write();

        let mut found: HashMap<InodeId, (PathBuf, u64)> = HashMap::new();
        let root = self.inode(InodeId::ROOT).and_then(|root| root.descriptor(&self.backing));
        let root = root.map_err(|errno| self.scan_failed(scan::WalkError { path: PathBuf::new(), errno }))?;
        scan::walk(&root, &self.backing, (), &mut |inode, ()| {
            if let Entry::Vacant(entry) = found.entry(inode.id) {
                entry.insert((inode.path.to_owned(), inode.extents()?.blocks()));
            }
            Ok(())
        })
        .map_err(|error| self.scan_failed(error))?;

        let mut report = Verification::default();
        let mut totals: HashMap<QuotaId, u64> = HashMap::new();
        for (id, account) in self.accounts.all() {
            let (path, allocated) = match found.remove(&id) {
                Some(found) => found,
                None => (
                    self.path_of(id).map(|path| path.to_path_buf()).unwrap_or_default(),
                    self.unlinked_blocks(id),
                ),
            };
            let charge = account.charge.read();
            let charged = charge.extents.blocks();
            *totals.entry(charge.quota).or_default() += charged;
            report.inodes += 1;
            report.bytes += allocated * BLOCK_BYTES;
            report.compare(path, charged, allocated);
        }
        for (path, allocated) in found.into_values() {
            report.compare(path, 0, allocated.max(1));
        }

        for (_, quota, directory) in
            self.directory_quotas.all().into_iter().chain([(InodeId::ROOT, Tree::ROOT, root)])
        {
            let below = totals.iter().filter(|(other, _)| self.tree.is_within(**other, quota));
            let path = self.path_inside(&directory).unwrap_or_default();
            report.compare(
                path,
                self.tree.space(quota).used_bytes / BLOCK_BYTES,
                below.map(|(_, blocks)| blocks).sum(),
            );
        }
        Ok(report)
    }

    fn unlinked_blocks(&self, id: InodeId) -> u64 {
        let file = self.inode(id).and_then(|inode| inode.descriptor(&self.backing));
        let file = file.and_then(|file| data::reopen(&file, OFlags::RDONLY));
        file.and_then(measure::extents).map_or(0, |extents| extents.blocks())
    }
}

impl Verification {
    fn compare(&mut self, path: PathBuf, charged: u64, allocated: u64) {
        if charged != allocated {
            let charged_bytes = charged * BLOCK_BYTES;
            let allocated_bytes = allocated * BLOCK_BYTES;
            self.drifts.push(Drift { path, charged_bytes, allocated_bytes });
        }
    }
}
