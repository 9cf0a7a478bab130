//! Keeps what comes from an identity provider up to date in the background, so that logins need not wait for it.

use std::convert::Infallible;
use std::io;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

/// A value with a thread that refreshes it. The thread ends when this is dropped.
pub(super) struct Refreshed<T> {
    value: Arc<T>,
    _stop: mpsc::Sender<Infallible>,
}

impl<T: Send + Sync + 'static> Refreshed<T> {
    /// Calls `refresh_if_due` once a second.
    pub(super) fn start(value: T, refresh_if_due: fn(&T)) -> io::Result<Self> {
        let value = Arc::new(value);
        let shared = Arc::clone(&value);
        let (stop, stopped) = mpsc::channel();
        std::thread::Builder::new().name("oauth-refresh".to_owned()).spawn(move || {
            while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                refresh_if_due(&shared);
            }
        })?;
        Ok(Self { value, _stop: stop })
    }
}

impl<T> Deref for Refreshed<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}
