//! Keeps the verdict on the latency of the metadata directory current.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use metadata::quorum::Folder;
use storage::{DiskCall, Latency};
use tokio::task::JoinHandle;

/// A file that exists only while the latency of a slow disk is probed.
const PROBE: &str = "probe";

/// Ends each round of measurements, and probes a disk that may be slow. Runs until dropped.
pub(super) async fn watch(latency: Arc<Latency>, folder: Folder) {
    let mut probing: Option<JoinHandle<()>> = None;
    loop {
        tokio::time::sleep(latency.round()).await;
        if latency.end_round(folder.directory()) && probing.as_ref().is_none_or(JoinHandle::is_finished) {
            let (latency, folder) = (Arc::clone(&latency), folder.clone());
            probing = Some(tokio::task::spawn_blocking(move || {
                if let Err(error) = probe(&latency, &folder) {
                    tracing::debug!(%error, "cannot probe the latency of the metadata directory");
                }
            }));
        }
    }
}

fn probe(latency: &Latency, folder: &Folder) -> io::Result<()> {
    let _lock = folder.lock()?;
    folder.renew_lock()?;
    let path = folder.directory().join(PROBE);
    let file = File::create(&path)?;
    let written = latency
        .measure(DiskCall::Write, 1, || file.write_all_at(&[0], 0))
        .and_then(|()| latency.measure(DiskCall::Sync, 0, || file.sync_data()));
    written.and(fs::remove_file(&path))
}
