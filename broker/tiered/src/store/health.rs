//! The outcome of a store's requests: counts, and the cause of a current failure.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

/// A kind of request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Reads an object.
    Get,
    /// Writes an object.
    Put,
    /// Lists objects.
    List,
    /// Deletes objects.
    Delete,
}

impl Operation {
    /// Every kind.
    pub const ALL: [Self; 4] = [Self::Get, Self::Put, Self::List, Self::Delete];

    /// The operation's name in metrics and logs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Put => "put",
            Self::List => "list",
            Self::Delete => "delete",
        }
    }
}

/// Statistics for one kind of object store request since start-up.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct OperationCounts {
    /// The number of completed requests, including failed ones.
    pub requests: u64,
    /// The number of requests that failed or timed out.
    pub errors: u64,
    /// The bytes of the objects that were read or written.
    pub bytes: u64,
    /// The total duration of the requests.
    pub time: Duration,
    /// The error of the latest request, if it failed.
    pub failure: Option<String>,
}

/// The store's health, tracked per kind of request because the credentials may allow only some kinds.
#[derive(Debug, Default)]
pub(crate) struct Health {
    counts: Mutex<[OperationCounts; 4]>,
    /// The errors of failed uploads and deletions that await a retry. They are tracked apart from `counts`, where the
    /// next success would clear them: a full store accepts small objects, and a lock may protect a single object.
    refusals: Mutex<Vec<Weak<str>>>,
}

impl Health {
    pub(super) fn record(&self, operation: Operation, time: Duration, failure: Option<&str>) {
        let is_refusing = self.refusal().is_some();
        let mut all = self.counts.lock();
        let was_failing = is_refusing || all.iter().any(|counts| counts.failure.is_some());
        if let Some(counts) = all.get_mut(operation as usize) {
            counts.requests += 1;
            counts.errors += u64::from(failure.is_some());
            counts.time += time;
            counts.failure = failure.map(str::to_owned);
        }
        match failure {
            Some(error) if !was_failing => tracing::error!(
                operation = operation.name(), %error,
                "remote storage is failing; segments stay on the local disks until it works again"
            ),
            None if was_failing && !is_refusing && all.iter().all(|counts| counts.failure.is_none()) => {
                tracing::info!("remote storage works again");
            }
            _ => {}
        }
    }

    pub(super) fn add_bytes(&self, operation: Operation, bytes: usize) {
        if let Some(counts) = self.counts.lock().get_mut(operation as usize) {
            counts.bytes += bytes as u64;
        }
    }

    pub(crate) fn counts(&self, operation: Operation) -> OperationCounts {
        self.counts.lock().get(operation as usize).cloned().unwrap_or_default()
    }

    pub(crate) fn failure(&self) -> Option<String> {
        let latest = self.counts.lock().iter().find_map(|counts| counts.failure.clone());
        latest.or_else(|| self.refusal())
    }

    /// Records a refused upload or deletion. The store is reported as failing until the returned value is dropped.
    pub(crate) fn refuse(&self, cause: &str) -> Arc<str> {
        let cause = Arc::from(cause);
        self.refusals.lock().push(Arc::downgrade(&cause));
        cause
    }

    fn refusal(&self) -> Option<String> {
        let mut refusals = self.refusals.lock();
        refusals.retain(|cause| cause.strong_count() > 0);
        refusals.iter().find_map(Weak::upgrade).map(|cause| cause.to_string())
    }
}

/// Converts an `object_store` error into a `Failure` with a readable cause. It searches the error's text, because the
/// cloud clients have no error variant for most causes.
pub(super) fn explain(error: &object_store::Error) -> Failure {
    let mut text = error.to_string();
    let causes = std::iter::successors(std::error::Error::source(error), |cause| cause.source());
    if let Some(cause) = causes.last().map(ToString::to_string).filter(|cause| !text.contains(cause)) {
        text = format!("{text}: {cause}");
    }
    let has = |codes: &[&str]| codes.iter().any(|code| text.contains(code));
    let summary = match error {
        _ if has(&["NoSuchBucket", "ContainerNotFound"]) => "the bucket does not exist",
        object_store::Error::NotFound { .. } => return Failure::NotFound,
        _ if has(&[
            "InvalidAccessKeyId",
            "SignatureDoesNotMatch",
            "AuthenticationFailed",
            "401 Unauthorized",
        ]) =>
        {
            "the credentials are wrong"
        }
        _ if has(&["403 Forbidden"]) => "access is denied",
        _ => "a request failed",
    };
    // Cut an XML error after its message, because the rest may echo the request's headers.
    let text = text.split("</Message>").next().unwrap_or_default();
    let text = wire::address::without_credentials(text);
    Failure::Other(format!("{summary} ({})", Vec::from_iter(text.split_whitespace()).join(" ")))
}

/// The reason why an object store request failed.
#[derive(Debug)]
pub(super) enum Failure {
    NotFound,
    /// The object ends before the requested range does.
    TooShort,
    /// The request made no progress for this long.
    TimedOut(Duration),
    Other(String),
}

impl From<object_store::Error> for Failure {
    fn from(error: object_store::Error) -> Self {
        explain(&error)
    }
}
