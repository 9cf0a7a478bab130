//! Handles SIGHUP, which shuts the node down, as in Apache Kafka.

use std::io;

use tokio::signal::unix::{SignalKind, signal};

/// Returns a future that completes at the first SIGHUP. The future never completes if the process was started with
/// SIGHUP ignored, for example by `nohup`.
pub(super) fn listen() -> io::Result<impl Future<Output = ()>> {
    let signals =
        if admin::terminal::is_hang_up_ignored() { None } else { Some(signal(SignalKind::hangup())?) };
    Ok(async move {
        match signals {
            Some(mut signals) => signals.recv().await.unwrap_or_default(),
            None => std::future::pending().await,
        }
    })
}
