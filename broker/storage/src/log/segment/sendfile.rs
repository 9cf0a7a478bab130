//! Tracks whether sockets may still reference a segment's page cache pages after a `sendfile`.
//!
//! `sendfile` does not copy data: it queues references to page cache pages in the socket. Truncating a file zeroes
//! the rest of its last page, which would corrupt a fetch response that is still queued. A segment with committed
//! records is therefore truncated only after `sendfile` has been disabled long enough for sockets to drain.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// How long a client is assumed to need at most to read a response from its socket: the default
/// `request.timeout.ms`.
const DRAIN: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(crate) struct Sending(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    last: Option<Instant>,
    is_stopped: bool,
}

impl Sending {
    /// Records the start of a `sendfile`. Returns false if `sendfile` is disabled for the segment.
    pub(crate) fn begin(&self) -> bool {
        let mut state = self.0.lock();
        if !state.is_stopped {
            state.last = Some(Instant::now());
        }
        !state.is_stopped
    }

    /// Disables `sendfile` for the segment. Returns true once [`DRAIN`] has passed since the last `sendfile`, so that
    /// the file can safely be truncated.
    pub(crate) fn stop(&self) -> bool {
        let mut state = self.0.lock();
        state.is_stopped = true;
        state.last.is_none_or(|last| last.elapsed() >= DRAIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_is_not_truncated_right_after_a_send() {
        let sent = Sending::default();
        let unsent = Sending::default();
        assert!(sent.begin() && !sent.stop() && !sent.begin());
        assert!(unsent.stop() && !unsent.begin() && unsent.stop());
    }
}
