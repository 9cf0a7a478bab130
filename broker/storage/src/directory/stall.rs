//! Detects a stalled disk, meaning one on which an I/O operation hangs.
//!
//! A stall is tracked separately from the directory's [`State`](super::State), for two reasons: changing the state
//! needs a lock that a blocked thread may hold, and a saturated directory must still be saturated when its disk
//! responds again. During a stall new operations are refused, but those already queued still run, in order.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{DirectoryUnavailable, LogDirectory};
use crate::activity::Activity;

/// The default of `log.dir.stall.timeout.ms`.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(20);
/// A stall ends after this long without a blocked operation, so that leadership does not flap.
const RECOVERY: Duration = Duration::from_secs(2);

/// The stall detector of one directory.
#[derive(Debug)]
pub(crate) struct Stall {
    /// Every thread that is using the directory's files.
    pub(crate) activity: Activity,
    pub(crate) timeout: Mutex<Duration>,
    is_stalled: AtomicBool,
    changed: Notify,
}

impl Default for Stall {
    fn default() -> Self {
        let timeout = Mutex::new(DEFAULT_TIMEOUT);
        Self {
            activity: Activity::default(),
            timeout,
            is_stalled: AtomicBool::new(false),
            changed: Notify::new(),
        }
    }
}

impl LogDirectory {
    /// Periodically checks whether any of the directory's threads is stuck in a disk operation, until `sleep` returns
    /// false. It also ends the rounds in which the latency is measured. It does no disk I/O itself, so it cannot hang.
    pub(crate) fn detect_stalls(self: &Arc<Self>, sleep: impl Fn(Duration) -> bool) {
        const INTERVAL: Duration = Duration::from_millis(200);
        let mut responsive = Duration::ZERO;
        let mut round = Duration::ZERO;
        while sleep(INTERVAL) {
            round += INTERVAL;
            if round >= self.latency.round() {
                round = Duration::ZERO;
                self.review_latency();
            }
            self.reads.activity().sample(INTERVAL);
            self.writes.activity().sample(INTERVAL);
            let blocked = self.stall.activity.sample(INTERVAL);
            let timeout = *self.stall.timeout.lock();
            responsive =
                if blocked < timeout.min(RECOVERY / 2) { responsive + INTERVAL } else { Duration::ZERO };
            let path = self.path.display();
            if blocked >= timeout && !self.is_stalled() {
                tracing::error!(
                    %path, ?timeout,
                    "log directory is stalled: a disk operation did not complete within \
                     log.dir.stall.timeout.ms. Its replicas give up leadership, and rejoin when the disk responds"
                );
                self.set_stalled(true);
            } else if responsive >= RECOVERY && self.is_stalled() {
                tracing::info!(%path, "log directory is no longer stalled");
                self.set_stalled(false);
            }
        }
    }

    fn set_stalled(&self, stalled: bool) {
        self.stall.is_stalled.store(stalled, Ordering::SeqCst);
        self.stall.changed.notify_waiters();
        self.statuses.send_modify(|all| {
            if let Some(status) = all.get_mut(self.index) {
                status.stalled = stalled;
            }
        });
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.stall.is_stalled.load(Ordering::SeqCst)
    }

    /// Refuses a new operation while the disk is stalled.
    pub(crate) fn check_responsive(&self) -> Result<(), DirectoryUnavailable> {
        if self.is_stalled() { Err(DirectoryUnavailable::stalled(&self.path)) } else { Ok(()) }
    }

    /// Waits for `operation`, or fails as soon as the disk is found stalled. The operation may still take effect
    /// later.
    pub(crate) async fn unless_stalled<T>(
        &self,
        operation: impl Future<Output = T>,
    ) -> Result<T, DirectoryUnavailable> {
        tokio::select! {
            biased;
            done = operation => Ok(done),
            () = self.stalled() => Err(DirectoryUnavailable::stalled(&self.path)),
        }
    }

    async fn stalled(&self) {
        loop {
            // Register for notification before the check, so that a stall in between is not missed.
            let changed = self.stall.changed.notified();
            if self.is_stalled() {
                return;
            }
            changed.await;
        }
    }

    /// Whether the broker has more than one log directory. If so, waiting for this directory could delay work on
    /// another.
    pub(crate) fn has_siblings(&self) -> bool {
        self.statuses.borrow().len() > 1
    }
}
