//! The usage of the mount and its directories.

use std::path::PathBuf;
use std::sync::atomic::Ordering;

use rustix::fs::fstatvfs;
use serde::{Deserialize, Serialize};

use super::{InodeId, Result, Volume};
use crate::quota::{BLOCK_BYTES, Limits, QuotaId, Space, Tree};

/// The result of `statfs(2)`, in blocks of [`BLOCK_BYTES`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Filesystem {
    /// The total number of blocks.
    pub blocks: u64,
    /// The free blocks, including those reserved for root.
    pub free_blocks: u64,
    /// The blocks available to unprivileged users.
    pub available_blocks: u64,
    /// The total number of inodes.
    pub inodes: u64,
    /// The number of free inodes.
    pub free_inodes: u64,
    /// The maximum length of a file name.
    pub name_bytes_max: u32,
}

/// The usage of the mount, or of a directory with its own limits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Directory {
    /// Its path in the mount; empty for the mount itself.
    pub path: PathBuf,
    /// The configured limits.
    pub limits: Limits,
    /// Allocated bytes.
    pub used_bytes: u64,
    /// The bytes that root can allocate, within the quotas and the backing filesystem.
    pub free_bytes: u64,
    /// The bytes that any user can allocate.
    pub available_bytes: u64,
    /// The number of inodes in use.
    pub used_inodes: u64,
    /// The number of free inodes.
    pub free_inodes: u64,
    /// The number of operations refused because this quota was full.
    pub refusals: u64,
}

/// The usage of the mount.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Status {
    /// The mount itself.
    pub mount: Directory,
    /// The directories with limits of their own.
    pub directories: Vec<Directory>,
    /// The bytes of files that are unlinked but still open.
    pub unlinked_bytes: u64,
    /// The number of files that are unlinked but still open.
    pub unlinked_files: u64,
    /// Files and directories that are open.
    pub open_handles: u64,
    /// The number of inodes that the kernel has looked up and not yet forgotten.
    pub known_inodes: u64,
    /// Requests that were served.
    pub operations: u64,
    /// The request rate since the previous status request. Only the control socket sets it.
    pub operations_per_second: f64,
}

impl Volume {
    /// Whether a deleted file has been closed, but the FUSE release request that frees its space has not arrived yet.
    /// An allocation may block until it arrives, so the caller must leave a thread free to read it from the FUSE
    /// device.
    pub fn is_settling(&self) -> bool {
        self.accounts.is_settling()
    }

    /// The first step of a charge. While deleted files await their release, it charges what is free already, or else
    /// waits for their space. Returns whether it has charged.
    pub(super) fn charge_or_await_releases(
        &self,
        quota: QuotaId,
        blocks: u64,
        inodes: u64,
        privileged: bool,
    ) -> bool {
        if !self.is_settling() {
            return false;
        }
        let is_charged = self.tree.charge_if_free(quota, blocks, inodes, privileged);
        if !is_charged {
            self.accounts.wait_for_releases();
        }
        is_charged
    }

    /// The `statfs(2)` result for an inode, from the quota that covers it.
    pub fn statfs(&self, id: InodeId) -> Result<Filesystem> {
        self.accounts.wait_for_releases();
        self.filesystem(self.inode(id)?.account.quota())
    }

    /// The usage of the mount and its directories.
    pub fn status(&self) -> Result<Status> {
        self.accounts.wait_for_releases();
        let mut directories = Vec::new();
        for (_, quota, directory) in self.directory_quotas.all() {
            directories.push(self.directory(self.path_inside(&directory)?, quota)?);
        }
        let (unlinked_blocks, unlinked_files) = self.accounts.unlinked();
        Ok(Status {
            mount: self.directory(PathBuf::new(), Tree::ROOT)?,
            directories,
            unlinked_bytes: unlinked_blocks * BLOCK_BYTES,
            unlinked_files,
            open_handles: self.handles.len() as u64,
            known_inodes: self.inodes.len() as u64,
            operations: self.operations.load(Ordering::Relaxed),
            operations_per_second: 0.0,
        })
    }

    fn directory(&self, path: PathBuf, quota: QuotaId) -> Result<Directory> {
        let space = self.tree.space(quota);
        let filesystem = self.filesystem(quota)?;
        Ok(Directory {
            path,
            limits: self.tree.limits(quota),
            used_bytes: space.used_bytes,
            free_bytes: filesystem.free_blocks * BLOCK_BYTES,
            available_bytes: filesystem.available_blocks * BLOCK_BYTES,
            used_inodes: space.used_inodes,
            free_inodes: filesystem.free_inodes,
            refusals: space.refusals,
        })
    }

    fn filesystem(&self, quota: QuotaId) -> Result<Filesystem> {
        let root = self.inode(InodeId::ROOT)?.descriptor(&self.backing)?;
        let backing = fstatvfs(&*root)?;
        let blocks = |fragments: u64| fragments * backing.f_frsize / BLOCK_BYTES;
        let Space { limit_bytes, free_bytes, available_bytes, limit_inodes, free_inodes, .. } =
            self.tree.space(quota);
        let left = |quota: Option<u64>, backing: u64| {
            quota.map_or(backing, |bytes| backing.min(bytes / BLOCK_BYTES))
        };
        Ok(Filesystem {
            blocks: limit_bytes.map_or(blocks(backing.f_blocks), |bytes| bytes / BLOCK_BYTES),
            free_blocks: left(free_bytes, blocks(backing.f_bfree)),
            available_blocks: left(available_bytes, blocks(backing.f_bavail)),
            inodes: limit_inodes.unwrap_or(backing.f_files),
            free_inodes: free_inodes.map_or(backing.f_ffree, |free| free.min(backing.f_ffree)),
            name_bytes_max: u32::try_from(backing.f_namemax).unwrap_or(255),
        })
    }
}
