//! Handles SIGHUP, which shuts the node down, as in Apache Kafka.

use std::io;

use tokio::signal::unix::{SignalKind, signal};

/// Returns a future that completes at the first SIGHUP. The future never completes if the process was started with
/// SIGHUP ignored, for example by `nohup`.
pub(super) fn listen() -> io::Result<impl Future<Output = ()>> {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let signals = if is_ignored(&status) { None } else { Some(signal(SignalKind::hangup())?) };
    Ok(async move {
        match signals {
            Some(mut signals) => signals.recv().await.unwrap_or_default(),
            None => std::future::pending().await,
        }
    })
}

/// Whether `/proc/self/status` lists SIGHUP as ignored. SIGHUP is the lowest bit of the `SigIgn` mask.
fn is_ignored(status: &str) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|mask| mask & 1 == 1)
}
