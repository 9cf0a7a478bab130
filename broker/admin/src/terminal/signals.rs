//! The signals that ask a command to stop.

use std::io;

use futures::future::select_all;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// SIGINT, SIGTERM and SIGHUP, caught so that a command can put things back or say what it leaves.
pub(crate) struct StopSignals(Vec<Signal>);

impl StopSignals {
    /// From now on these signals no longer end the process. SIGHUP stays ignored under `nohup`.
    pub(crate) fn catch() -> io::Result<Self> {
        let hang_up = (!is_hang_up_ignored()).then(SignalKind::hangup);
        let kinds = [SignalKind::interrupt(), SignalKind::terminate()].into_iter().chain(hang_up);
        kinds.map(signal).collect::<Result<_, _>>().map(Self)
    }

    pub(crate) async fn next(&mut self) {
        select_all(self.0.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
    }
}

/// Whether the process ignores SIGHUP, as it does under `nohup`.
#[must_use]
pub fn is_hang_up_ignored() -> bool {
    is_ignored(&std::fs::read_to_string("/proc/self/status").unwrap_or_default())
}

/// Whether `/proc/self/status` lists SIGHUP as ignored. SIGHUP is the lowest bit of the `SigIgn` mask.
fn is_ignored(status: &str) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|mask| mask & 1 == 1)
}
