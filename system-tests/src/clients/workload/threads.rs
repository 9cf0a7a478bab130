//! Joins client threads with a timeout. The timeout is needed because calls into librdkafka cannot be cancelled, and
//! some never return.

use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const JOIN_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Waits for threads that were told to stop, and detaches those that do not stop in time.
pub(super) fn join_or_detach<T>(threads: &mut Vec<JoinHandle<T>>) {
    let deadline = Instant::now() + JOIN_TIMEOUT;
    while !threads.iter().all(JoinHandle::is_finished) && Instant::now() < deadline {
        std::thread::sleep(POLL_INTERVAL);
    }
    for stuck in threads.drain(..).filter(|thread| !thread.is_finished()) {
        eprintln!("  detaching thread {}: it did not stop", stuck.thread().name().unwrap_or_default());
    }
}
