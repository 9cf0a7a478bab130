//! Runs slow work that may hang on a separate thread for each log directory.

use std::io;

use tokio::sync::oneshot;

use crate::simulation;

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
