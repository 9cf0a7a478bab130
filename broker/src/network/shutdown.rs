//! Signals a listener's shutdown to its connections.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, Waker};

use tokio::sync::Notify;

/// A signal that is polled several times for each request. Unlike a `CancellationToken`, it takes a lock only at the
/// first poll.
#[derive(Debug, Default)]
pub(super) struct Shutdown {
    is_requested: AtomicBool,
    changed: Notify,
}

impl Shutdown {
    pub(super) fn request(&self) {
        self.is_requested.store(true, Ordering::SeqCst);
        self.changed.notify_waiters();
    }

    pub(super) async fn requested(&self) {
        // Create this before the flag is read, so that a request in between is not missed.
        let mut changed = pin!(self.changed.notified());
        let mut registered: Option<Waker> = None;
        poll_fn(|context| {
            if self.is_requested.load(Ordering::SeqCst) {
                return Poll::Ready(());
            }
            if registered.as_ref().is_some_and(|waker| waker.will_wake(context.waker())) {
                return Poll::Pending;
            }
            registered = Some(context.waker().clone());
            changed.as_mut().poll(context)
        })
        .await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::task::{Context, Wake};

    use futures::FutureExt as _;

    use super::*;

    #[derive(Default)]
    struct Woken(AtomicBool);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::SeqCst);
        }
    }

    #[test]
    fn a_request_wakes_the_latest_waker_and_ends_later_waits() {
        let shutdown = Shutdown::default();
        let mut requested = pin!(shutdown.requested());
        let woken = Arc::<Woken>::default();
        let latest = Waker::from(Arc::clone(&woken));
        for waker in [Waker::noop(), &latest, &latest] {
            assert!(requested.as_mut().poll(&mut Context::from_waker(waker)).is_pending());
        }

        shutdown.request();
        assert!(woken.0.load(Ordering::SeqCst));
        assert!(requested.poll(&mut Context::from_waker(&latest)).is_ready());
        assert!(shutdown.requested().now_or_never().is_some());
    }
}
