//! Runs slow work that may hang on threads of its own: one for each log directory, or several for its logs.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::oneshot;

use crate::simulation;

/// The number of threads that sync a directory's logs. They mostly wait, and filesystems batch concurrent syncs.
pub(super) const SYNCING_THREADS: usize = 32;

/// Calls `work` for each item, on up to `threads` threads, or inline in a simulation.
pub(super) fn for_each<T: Sync>(items: &[T], threads: usize, work: impl Fn(&T) + Sync) {
    let next = AtomicUsize::new(0);
    let take_turns = || {
        while let Some(item) = items.get(next.fetch_add(1, Ordering::Relaxed)) {
            work(item);
        }
    };
    if simulation::is_active() {
        return take_turns();
    }
    std::thread::scope(|scope| {
        for _ in 0..threads.max(1).min(items.len()) {
            scope.spawn(take_turns);
        }
    });
}

/// Runs `work` on a new thread, or inline in a simulation. No result is sent if `work` panics.
pub(super) fn start<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<oneshot::Receiver<T>> {
    if !simulation::is_active() {
        return start_interleaved(name, work);
    }
    let (sender, receiver) = oneshot::channel();
    let _ = sender.send(work());
    Ok(receiver)
}

/// As [`start`], for work that a simulation interleaves with other operations.
pub(super) fn start_interleaved<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<oneshot::Receiver<T>> {
    let (sender, receiver) = oneshot::channel();
    let work = move || {
        // Ignore a send error, which only means that the caller has stopped waiting.
        let _ = sender.send(work());
    };
    match simulation::current() {
        Some(environment) => environment.spawn(Box::new(work)),
        None => drop(std::thread::Builder::new().name(name.to_owned()).spawn(work)?),
    }
    Ok(receiver)
}
