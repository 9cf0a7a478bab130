//! Work that takes long and may hang, one thread for each directory.

use std::io;

use tokio::sync::oneshot;

/// Starts `work` on a thread of its own. The response never comes if it panics.
pub(super) fn start<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<oneshot::Receiver<T>> {
    let (answer, answered) = oneshot::channel();
    let thread = std::thread::Builder::new().name(name.to_owned());
    thread.spawn(move || {
        // The caller may have stopped waiting.
        let _ = answer.send(work());
    })?;
    Ok(answered)
}
