//! Sizes the quorum's log and snapshot files. A first start or an import of Kafka's metadata on a full disk
//! creates smaller ones, and they are extended once there is space.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use metadata::quorum::{Member, capacity_bytes};
use tokio::task::spawn_blocking;

/// The normal preallocated size of the quorum's log and snapshot files. They grow further if the metadata needs
/// it.
pub(crate) const FILE_BYTES: u64 = 4 << 20;
/// The free space required before the log and snapshot files are extended. It leaves room for a default-sized
/// ballast, the space reserved for recovery from a full disk.
pub(super) const AMPLE_BYTES: u64 = 20 * FILE_BYTES;
/// A first start creates smaller files unless this much is free beside four of the normal size.
const BESIDE_FILES_BYTES: u64 = 1 << 20;
const FILE_BYTES_MIN: u64 = 64 << 10;

const INTERVAL: Duration = Duration::from_secs(5);

/// Returns the free bytes available to unprivileged users on the filesystem of `path`, or 0 if `statvfs` fails.
pub(crate) fn free_bytes(path: &Path) -> u64 {
    rustix::fs::statvfs(path).map_or(0, |stat| stat.f_bavail.saturating_mul(stat.f_frsize))
}

/// Like [`free_bytes`], for a directory that may be missing.
pub(super) fn free_bytes_around(directory: &Path) -> u64 {
    directory.ancestors().find(|path| path.exists()).map_or(0, free_bytes)
}

/// The size to preallocate for the quorum's files in `directory`. Undersized files keep their size while free
/// space is low.
pub(super) fn file_bytes(directory: &Path) -> u64 {
    let free_bytes = free_bytes_around(directory);
    match capacity_bytes(directory) {
        small @ 1..FILE_BYTES if free_bytes < AMPLE_BYTES => small,
        0 if free_bytes < 4 * FILE_BYTES + BESIDE_FILES_BYTES => (free_bytes / 8).max(FILE_BYTES_MIN),
        _ => FILE_BYTES,
    }
}

/// Extends the quorum's files to `FILE_BYTES` once there is enough free space, and then returns.
pub(super) async fn grow(member: Arc<Member>, directory: PathBuf) {
    loop {
        let path = directory.clone();
        match spawn_blocking(move || (capacity_bytes(&path), free_bytes(&path))).await {
            Ok((..FILE_BYTES, AMPLE_BYTES..)) => member.reserve(FILE_BYTES).await,
            Ok((..FILE_BYTES, _)) => {}
            _ => return,
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
