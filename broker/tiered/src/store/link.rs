//! Shares the link to the store among a broker's uploads. The oldest upload goes first, so that a slow link
//! completes one segment after the other, rather than all of them at the end.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::Failure;
use super::progress::within;
use super::window::{MEASURED_BYTES_MIN, Window};

#[derive(Debug)]
pub(crate) struct Link {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Debug)]
struct State {
    window: Window,
    next_ticket: u64,
    /// The uploads that wait for room.
    waiting: BTreeSet<Ticket>,
    /// The number and the total size of the parts that have room.
    parts: usize,
    bytes: usize,
    /// The number of measured writes under way.
    writes: usize,
}

/// An upload's place in the queue for the link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket(u64);

/// One part's share of the window, until it is dropped.
#[derive(Debug)]
pub(crate) struct Room {
    link: Arc<Link>,
    bytes: usize,
}

/// Undoes a change of the state when it is dropped, so that a cancelled future leaves no trace.
struct Undo<'a, F: Fn(&mut State)>(&'a Link, F);

impl<F: Fn(&mut State)> Drop for Undo<'_, F> {
    fn drop(&mut self) {
        self.0.change(&self.1);
    }
}

impl Link {
    pub(super) fn new(timeout: Duration, window_bytes: usize) -> Arc<Self> {
        let window = Window::new(timeout, window_bytes);
        let state = State { window, next_ticket: 0, waiting: BTreeSet::new(), parts: 0, bytes: 0, writes: 0 };
        Arc::new(Self { state: Mutex::new(state), changed: Notify::new() })
    }

    pub(crate) fn ticket(&self) -> Ticket {
        let mut state = self.state.lock();
        state.next_ticket += 1;
        Ticket(state.next_ticket)
    }

    /// Waits until the window has room for a part, and no older upload wants it.
    pub(crate) async fn room(self: &Arc<Self>, ticket: Ticket) -> Room {
        self.state.lock().waiting.insert(ticket);
        let _waiting = Undo(self, |state| {
            state.waiting.remove(&ticket);
        });
        loop {
            let changed = self.changed.notified();
            if let Some(room) = self.try_room(ticket) {
                return room;
            }
            changed.await;
        }
    }

    fn try_room(self: &Arc<Self>, ticket: Ticket) -> Option<Room> {
        let mut state = self.state.lock();
        if state.waiting.first() != Some(&ticket) || !state.window.has_room(state.parts, state.bytes) {
            return None;
        }
        let bytes = state.window.part_bytes();
        state.parts += 1;
        state.bytes += bytes;
        Some(Room { link: Arc::clone(self), bytes })
    }

    /// Runs a write of `bytes` with its timeout, and adapts the window to the time that it takes.
    pub(super) async fn write(
        self: Arc<Self>,
        bytes: usize,
        request: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        let timeout = self.state.lock().window.timeout_for(bytes);
        if bytes < MEASURED_BYTES_MIN {
            return within(timeout, request).await;
        }
        let began = Instant::now();
        let writes_at_start = self.change(|state| {
            state.writes += 1;
            state.writes
        });
        let _writing = Undo(&self, |state| state.writes -= 1);
        let result = within(timeout, request).await;
        self.change(|state| match result {
            // Assume that the writes which ran throughout got equal shares of the link.
            Ok(()) => state.window.record(bytes * writes_at_start.min(state.writes), began.elapsed()),
            Err(Failure::TimedOut(_)) => state.window.record(bytes, began.elapsed()),
            Err(_) => {}
        });
        result
    }

    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut self.state.lock());
        self.changed.notify_waiters();
        result
    }
}

impl Room {
    /// The size that the part should have.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Sets the size that the part turned out to have.
    pub(crate) fn resize(&mut self, bytes: usize) {
        self.link.change(|state| state.bytes = state.bytes - self.bytes + bytes);
        self.bytes = bytes;
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        self.link.change(|state| {
            state.parts -= 1;
            state.bytes -= self.bytes;
        });
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::super::window::PART_BYTES_MIN;
    use super::*;

    #[test]
    fn room_goes_to_the_oldest_upload_that_still_waits() {
        let link = Link::new(Duration::from_secs(30), PART_BYTES_MIN);
        let [cancelled, older, newer] = [(); 3].map(|()| link.ticket());
        let taken = link.room(newer).now_or_never().unwrap();
        let mut waits = [newer, older, cancelled].map(|ticket| link.room(ticket).boxed());
        assert!(waits.iter_mut().all(|wait| wait.now_or_never().is_none()));

        let [mut newer, older, cancelled] = waits;
        drop((taken, cancelled));
        assert!((&mut newer).now_or_never().is_none());
        let mut room = older.now_or_never().unwrap();
        assert!((&mut newer).now_or_never().is_none());
        room.resize(1000);
        assert!(newer.now_or_never().is_some());
    }
}
