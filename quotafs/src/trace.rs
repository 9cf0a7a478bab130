//! Observes the operations of a mount.

use std::collections::VecDeque;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use parking_lot::{Condvar, Mutex, RwLock};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use crate::fault::{Call, Effect, ErrorNumber, Operation, Subject, When};
use crate::process;

/// The maximum number of unread operations in a trace. The oldest are dropped beyond this.
const QUEUE_MAX: usize = 100_000;

/// A completed operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Traced {
    /// The sequence number, starting at 1. A gap means that operations were dropped because the trace was read too
    /// slowly.
    pub number: u64,
    /// The operation's start time, in microseconds since 1970.
    pub time_us: u64,
    /// The caller's process id; 0 for the kernel.
    pub process: u32,
    /// The name of the caller's process.
    pub program: String,
    /// The operation.
    pub operation: Operation,
    /// The path in the mount; empty for its root.
    pub path: String,
    /// The new name in a rename, or the source of a link or copy.
    pub other_path: Option<String>,
    /// The first byte of the range, or the new length in a truncation.
    pub offset: u64,
    /// The length of the range.
    pub length: u64,
    /// The bytes that were read or written.
    pub bytes: Option<u64>,
    /// The name of the error, if it failed.
    pub error: Option<String>,
}

impl Traced {
    fn new(call: &Call, subject: &dyn Subject) -> Self {
        let process = process::of_thread(call.thread).unwrap_or(call.thread);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let text = |path: &Path| path.to_string_lossy().into_owned();
        Self {
            number: 0,
            time_us: u64::try_from(now.as_micros()).unwrap_or(u64::MAX),
            process,
            program: String::from_utf8_lossy(&process::name(process).unwrap_or_default()).into_owned(),
            operation: call.operation,
            path: text(&subject.path()),
            other_path: subject.other_path().as_deref().map(text),
            offset: call.offset,
            length: call.length,
            bytes: None,
            error: None,
        }
    }

    /// The operation with its paths and range, such as `write /log 0+100`.
    pub fn call(&self) -> String {
        let call = format!("{} /{}", self.operation, self.path.escape_debug());
        let call = match (&self.other_path, self.operation) {
            (Some(other), Operation::Rename) => format!("{call} to /{}", other.escape_debug()),
            (Some(other), _) => format!("{call} from /{}", other.escape_debug()),
            (None, _) => call,
        };
        match self.operation {
            Operation::Truncate => format!("{call} to {}", self.offset),
            operation if operation.has_range() => format!("{call} {}+{}", self.offset, self.length),
            _ => call,
        }
    }
}

impl fmt::Display for Traced {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { number, process, program, .. } = self;
        write!(formatter, "{number} {}[{process}] {} = ", program.escape_debug(), self.call())?;
        match (&self.error, self.bytes) {
            (Some(error), _) => formatter.write_str(error),
            (None, Some(bytes)) => write!(formatter, "{bytes}"),
            (None, None) => formatter.write_str("ok"),
        }
    }
}

/// A hook that is called before and after filesystem operations, to trace them or to inject faults.
pub(crate) trait Observer: fmt::Debug + Send + Sync {
    fn wants(&self, _call: &Call) -> bool {
        true
    }

    /// Returns the faults to inject into the operation.
    fn before(&self, _operation: &mut Traced, _subject: &dyn Subject) -> Vec<(Effect, When)> {
        Vec::new()
    }

    /// Called when the operation has completed, before the result is sent to the program that requested it.
    fn after(&self, operation: Traced);
}

/// The observers of a mount. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Observers(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    all: RwLock<Vec<Arc<dyn Observer>>>,
    is_observed: AtomicBool,
}

/// Removes an observer on drop.
#[derive(Debug)]
pub(crate) struct Subscription(Observers, Arc<dyn Observer>);

/// An operation in progress, with the observers that want its result.
#[derive(Debug, Default)]
pub(crate) struct Observation(Vec<(Arc<dyn Observer>, Traced)>);

impl Observers {
    pub(crate) fn add(&self, observer: Arc<dyn Observer>) -> Subscription {
        self.change(|all| all.push(observer.clone()));
        Subscription(self.clone(), observer)
    }

    fn change(&self, change: impl FnOnce(&mut Vec<Arc<dyn Observer>>)) {
        let mut all = self.0.all.write();
        change(&mut all);
        self.0.is_observed.store(!all.is_empty(), Ordering::Release);
    }

    pub(crate) fn is_observed(&self) -> bool {
        self.0.is_observed.load(Ordering::Acquire)
    }

    /// Notifies the observers that an operation is starting. Returns the faults that they want injected.
    pub(crate) fn begin(&self, call: &Call, subject: &dyn Subject) -> (Observation, Vec<(Effect, When)>) {
        let mut observation = Observation::default();
        let mut faults = Vec::new();
        for observer in self.0.all.read().iter().filter(|observer| observer.wants(call)) {
            let mut traced = Traced::new(call, subject);
            faults.extend(observer.before(&mut traced, subject));
            observation.0.push((observer.clone(), traced));
        }
        (observation, faults)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.0.change(|all| all.retain(|observer| !Arc::ptr_eq(observer, &self.1)));
    }
}

impl Observation {
    /// Report the result: the bytes transferred, if any, or the error.
    pub(crate) fn end(self, result: Result<Option<u64>, Errno>) {
        for (observer, traced) in self.0 {
            let bytes = result.ok().flatten();
            let error = result.err().map(|errno| ErrorNumber(errno).to_string());
            observer.after(Traced { bytes, error, ..traced });
        }
    }
}

/// Collects the operations of a mount until it is dropped.
#[derive(Debug)]
pub struct Trace {
    queue: Arc<Queue>,
    _subscription: Subscription,
}

#[derive(Debug, Default)]
struct Queue {
    /// The total number of operations traced so far, and the queue of operations that have not been read yet.
    operations: Mutex<(u64, VecDeque<Traced>)>,
    more: Condvar,
}

impl Observer for Queue {
    fn after(&self, operation: Traced) {
        let (count, queue) = &mut *self.operations.lock();
        *count += 1;
        if queue.len() == QUEUE_MAX {
            queue.pop_front();
        }
        queue.push_back(Traced { number: *count, ..operation });
        self.more.notify_all();
    }
}

impl Trace {
    pub(crate) fn start(observers: &Observers) -> Self {
        let queue = Arc::<Queue>::default();
        Self { _subscription: observers.add(queue.clone()), queue }
    }

    /// The operations that completed since the last call. Waits up to `timeout` for one.
    pub fn read(&self, timeout: Duration) -> Vec<Traced> {
        let deadline = Instant::now() + timeout;
        let mut operations = self.queue.operations.lock();
        while operations.1.is_empty() && !self.queue.more.wait_until(&mut operations, deadline).timed_out() {}
        operations.1.drain(..).collect()
    }
}
