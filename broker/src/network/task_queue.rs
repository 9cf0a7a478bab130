//! A bounded queue between two futures of one task.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::sync::Notify;

use super::admission::wait_until;

/// A bounded queue between two futures of one task. The task must always poll the popping future after the pushing
/// one, because neither `push` nor `close` wakes it. With a channel the task would wake itself, which costs an extra
/// poll and wakes another Tokio worker thread.
pub(super) struct TaskQueue<T> {
    /// The usual single item needs no allocation. Popping shifts the others, so the capacity must be small.
    items: Mutex<SmallVec<T, 1>>,
    capacity: usize,
    has_room: Notify,
    is_closed: AtomicBool,
}

impl<T> TaskQueue<T> {
    pub(super) fn new(capacity: usize) -> Self {
        Self { items: Mutex::default(), capacity, has_room: Notify::new(), is_closed: AtomicBool::new(false) }
    }

    /// Waits until [`push`](Self::push) may be called.
    pub(super) async fn wait_for_capacity(&self) {
        wait_until(&self.has_room, || self.items.lock().len() < self.capacity).await;
    }

    pub(super) fn push(&self, item: T) {
        let mut items = self.items.lock();
        debug_assert!(items.len() < self.capacity, "the queue is full");
        items.push(item);
    }

    pub(super) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }

    /// The oldest item; `None` once the queue is closed and empty.
    pub(super) fn pop(&self) -> impl Future<Output = Option<T>> {
        poll_fn(|_| match self.try_pop() {
            None if !self.is_closed.load(Ordering::Relaxed) => Poll::Pending,
            item => Poll::Ready(item),
        })
    }

    pub(super) fn try_pop(&self) -> Option<T> {
        let mut items = self.items.lock();
        if items.len() == self.capacity {
            self.has_room.notify_waiters();
        }
        (!items.is_empty()).then(|| items.remove(0))
    }
}
