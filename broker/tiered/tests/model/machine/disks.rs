//! Simulates the disks of one node. Tracks their free space, their unsynced writes, and when the node is scheduled to
//! crash.
//!
//! As on a journaling filesystem, file creations, renames, deletions and truncations become durable in the order in
//! which they were made. Written bytes are durable only once their file is synced.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::fstat;
use rustix::io::Errno;
use storage::simulation::Change;

use super::files::{files_below, overwrite};
use crate::model::random::Random;

/// The unit in which writes are lost. It is scaled down from a real block, like the model's segments.
const BLOCK_BYTES: u64 = 128;
const PLENTY: u64 = 1 << 40;

#[derive(Debug)]
pub(crate) struct Disks {
    root: PathBuf,
    /// The position of the first unsynced byte, by inode.
    unsynced: HashMap<u64, u64>,
    limit: Option<Limit>,
    /// The number of filesystem changes left before the node crashes.
    changes_left: Option<usize>,
    has_died: bool,
}

/// The capacity of the filesystem at `path`.
#[derive(Debug)]
struct Limit {
    path: PathBuf,
    bytes: u64,
    files: u64,
}

/// Returns the total size in bytes and the number of files below `path`.
fn usage(path: &Path) -> (u64, u64) {
    let (mut bytes, mut files) = (0, 0);
    for entry in std::fs::read_dir(path).into_iter().flatten().map(Result::unwrap) {
        let metadata = entry.metadata().unwrap();
        let (entry_bytes, below) = if metadata.is_dir() { usage(&entry.path()) } else { (metadata.len(), 0) };
        bytes += entry_bytes;
        files += below + 1;
    }
    (bytes, files)
}

impl Disks {
    pub(super) fn new(root: PathBuf) -> Self {
        Self { root, unsynced: HashMap::new(), limit: None, changes_left: None, has_died: false }
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    pub(super) fn holds(&self, path: &Path) -> bool {
        path.as_os_str().as_encoded_bytes().starts_with(self.root.as_os_str().as_encoded_bytes())
    }

    /// Limits the filesystem at `path` to `free_bytes` of free space. `None` exhausts its inodes instead.
    pub(crate) fn fill(&mut self, path: PathBuf, free_bytes: Option<u64>) {
        let (bytes, files) = usage(&path);
        self.limit = Some(match free_bytes {
            Some(free_bytes) => Limit { path, bytes: bytes + free_bytes, files: PLENTY },
            None => Limit { path, bytes: PLENTY, files },
        });
    }

    /// Removes the capacity limits. Returns whether there were any.
    pub(crate) fn free(&mut self) -> bool {
        self.limit.take().is_some()
    }

    pub(crate) const fn is_limited(&self) -> bool {
        self.limit.is_some()
    }

    pub(crate) fn lacks_inodes(&self) -> bool {
        self.limit.as_ref().is_some_and(|limit| limit.files < PLENTY)
    }

    pub(crate) const fn die_after(&mut self, changes: usize) {
        self.changes_left = Some(changes);
    }

    /// Marks the node as crashed, so that no later write reaches its disks.
    pub(crate) const fn die(&mut self) {
        self.has_died = true;
    }

    pub(crate) const fn has_died(&self) -> bool {
        self.has_died
    }

    pub(crate) const fn revive(&mut self) {
        self.changes_left = None;
        self.has_died = false;
    }

    /// Whether all writes will succeed: there is no space limit, and no crash is scheduled or has happened.
    pub(crate) const fn is_reliable(&self) -> bool {
        self.limit.is_none() && self.changes_left.is_none() && !self.has_died
    }

    pub(super) fn free_space(&self, path: &Path) -> (u64, u64) {
        let Some(limit) = self.limit.as_ref().filter(|limit| path.starts_with(&limit.path)) else {
            return (PLENTY, PLENTY);
        };
        let (bytes, files) = usage(&limit.path);
        (limit.bytes.saturating_sub(bytes), limit.files.saturating_sub(files))
    }

    pub(super) fn admit(&mut self, path: &Path, change: Change<'_>) -> io::Result<()> {
        self.has_died |= self.changes_left == Some(0);
        self.changes_left = self.changes_left.map(|left| left.saturating_sub(1));
        if self.has_died {
            return Err(Errno::IO.into());
        }

        match change {
            Change::Create if self.lacks_inodes() && !path.exists() && self.free_space(path).1 == 0 => {
                return Err(Errno::NOSPC.into());
            }
            Change::Write { file, position, size_bytes } => {
                let stat = fstat(file)?;
                if (position + size_bytes).saturating_sub(stat.st_size as u64) > self.free_space(path).0 {
                    return Err(Errno::NOSPC.into());
                }
                let unsynced = self.unsynced.entry(stat.st_ino).or_insert(position);
                *unsynced = position.min(*unsynced);
            }
            Change::Sync(file) => drop(self.unsynced.remove(&fstat(file)?.st_ino)),
            _ => {}
        }
        Ok(())
    }

    /// Simulates a power loss. Depending on `seed`, drops all unsynced bytes, or a random tail or random blocks of
    /// each file's unsynced bytes.
    pub(crate) fn lose_power(&mut self, seed: u8) {
        let loses_all = seed.is_multiple_of(4);
        for (path, metadata) in files_below(&self.root) {
            let size_bytes = metadata.len();
            let Some(&from) = self.unsynced.get(&metadata.ino()).filter(|from| **from < size_bytes) else {
                continue;
            };
            // Seed from the file name to stay reproducible: some directory names are random, so the order of paths
            // varies.
            let name = path.file_name().unwrap().as_encoded_bytes();
            let mut random = Random::new(u64::from(crc_fast::crc32_iscsi(name)) << 8 | u64::from(seed));
            let truncate = |length| File::options().write(true).open(&path).unwrap().set_len(length).unwrap();

            match random.below(5) {
                _ if loses_all => truncate(from),
                0 => truncate(from + random.next() % (size_bytes - from)),
                1 | 2 => zero_blocks(&path, from, size_bytes, &mut random),
                _ => {}
            }
        }
        self.unsynced.clear();
    }
}

fn zero_blocks(path: &Path, from: u64, size_bytes: u64, random: &mut Random) {
    for block in (from / BLOCK_BYTES..size_bytes.div_ceil(BLOCK_BYTES)).filter(|_| random.chance(40)) {
        let start = from.max(block * BLOCK_BYTES);
        let end = size_bytes.min((block + 1) * BLOCK_BYTES);
        overwrite(path, start, &vec![0; (end - start) as usize]);
    }
}
