//! Delayed requests: a produce that waits for its commit, or a fetch that waits for records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;
use wire::ids::Offset;

/// The maximum number of waiting requests per partition. When another one arrives, the oldest is woken early, and
/// either responds or waits again.
const WATCHERS_MAX: usize = 4096;

/// The condition that a request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Awaited {
    /// The log ends beyond this offset.
    End(Offset),
    /// The high watermark is beyond this offset.
    HighWatermark(Offset),
    /// The last stable offset is beyond this offset.
    LastStable(Offset),
}

/// A snapshot of a partition's offsets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct OffsetSnapshot {
    pub(crate) end: Offset,
    pub(crate) high_watermark: Offset,
    pub(crate) last_stable: Offset,
}

impl Awaited {
    /// Whether the wait is over.
    pub(crate) fn is_reached(self, reached: OffsetSnapshot) -> bool {
        match self {
            Self::End(offset) => reached.end > offset,
            Self::HighWatermark(offset) => reached.high_watermark > offset,
            Self::LastStable(offset) => reached.last_stable > offset,
        }
    }
}

/// The waiting requests of one partition.
#[derive(Debug, Default)]
pub(crate) struct Purgatory {
    waiting: Mutex<Waiting>,
    /// The number of watchers. It is kept outside the mutex so that an append can skip the lock when nothing is
    /// waiting, which is the common case.
    watcher_count: AtomicUsize,
}

#[derive(Debug, Default)]
struct Waiting {
    /// The waiting requests, keyed by an increasing id so that the oldest comes first.
    watchers: BTreeMap<u64, (Awaited, Arc<Notify>)>,
    next_watcher: u64,
}

impl Purgatory {
    /// Registers a watcher that signals `notify` once `awaited` is true. The caller must check the condition again
    /// after this call, because it may have become true before the watcher was registered.
    pub(crate) fn enter(self: &Arc<Self>, awaited: Awaited, notify: &Arc<Notify>) -> Watcher {
        let number = self.change(|waiting| {
            if waiting.watchers.len() >= WATCHERS_MAX
                && let Some((_, (_, oldest))) = waiting.watchers.pop_first()
            {
                oldest.notify_one();
            }
            let number = waiting.next_watcher;
            waiting.next_watcher += 1;
            waiting.watchers.insert(number, (awaited, Arc::clone(notify)));
            debug_assert!(waiting.watchers.len() <= WATCHERS_MAX, "the watchers of a partition are bounded");
            number
        });
        Watcher { purgatory: Arc::clone(self), number }
    }

    /// Wakes the watchers whose condition holds.
    pub(crate) fn reached(&self, reached: OffsetSnapshot) {
        self.wake(|awaited| awaited.is_reached(reached));
    }

    /// Wakes every watcher, for example after a role change.
    pub(crate) fn wake_all(&self) {
        self.wake(|_| true);
    }

    fn wake(&self, over: impl Fn(Awaited) -> bool) {
        if self.watcher_count.load(Ordering::SeqCst) == 0 {
            return;
        }
        self.change(|waiting| {
            waiting.watchers.retain(|_, (awaited, notify)| {
                let over = over(*awaited);
                if over {
                    notify.notify_one();
                }
                !over
            });
        });
    }

    fn change<T>(&self, change: impl FnOnce(&mut Waiting) -> T) -> T {
        let mut waiting = self.waiting.lock();
        let changed = change(&mut waiting);
        self.watcher_count.store(waiting.watchers.len(), Ordering::SeqCst);
        changed
    }
}

/// Unregisters the watcher on drop.
#[derive(Debug)]
pub(crate) struct Watcher {
    purgatory: Arc<Purgatory>,
    number: u64,
}

impl Drop for Watcher {
    fn drop(&mut self) {
        if self.purgatory.watcher_count.load(Ordering::SeqCst) > 0 {
            self.purgatory.change(|waiting| waiting.watchers.remove(&self.number));
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn is_notified(notify: &Notify) -> bool {
        notify.notified().now_or_never().is_some()
    }

    #[test]
    fn each_watcher_is_woken_by_its_own_condition() {
        let purgatory = Arc::new(Purgatory::default());
        let [end, committed] = [(); 2].map(|()| Arc::new(Notify::new()));
        let _watchers = [
            purgatory.enter(Awaited::End(Offset(5)), &end),
            purgatory.enter(Awaited::HighWatermark(Offset(5)), &committed),
        ];
        purgatory.reached(OffsetSnapshot { end: Offset(5), ..OffsetSnapshot::default() });
        assert!(!is_notified(&end));
        purgatory.reached(OffsetSnapshot { end: Offset(6), ..OffsetSnapshot::default() });
        assert!(is_notified(&end) && !is_notified(&committed));
        purgatory.wake_all();
        assert!(is_notified(&committed) && !is_notified(&end));
    }

    #[test]
    fn drop_unregisters_a_watcher_and_overflow_wakes_the_oldest() {
        let purgatory = Arc::new(Purgatory::default());
        let bells: Vec<_> = (0..=WATCHERS_MAX).map(|_| Arc::new(Notify::new())).collect();
        let watchers: Vec<_> =
            bells.iter().map(|notify| purgatory.enter(Awaited::End(Offset(0)), notify)).collect();
        assert!(is_notified(&bells[0]) && !is_notified(&bells[1]));
        assert_eq!(purgatory.watcher_count.load(Ordering::SeqCst), WATCHERS_MAX);
        drop(watchers);
        assert_eq!(purgatory.watcher_count.load(Ordering::SeqCst), 0);
    }
}
