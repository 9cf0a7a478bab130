//! A histogram of durations.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The upper bounds of the buckets in microseconds: 100 µs to 26 s. One more bucket has no bound.
const BOUNDS_US: [u64; 10] =
    [100, 400, 1_600, 6_400, 25_600, 102_400, 409_600, 1_638_400, 6_553_600, 26_214_400];

/// A histogram that takes no lock.
#[derive(Debug, Default)]
pub(crate) struct Histogram {
    counts: [AtomicU64; BOUNDS_US.len() + 1],
    sum_us: AtomicU64,
}

impl Histogram {
    pub(crate) fn observe(&self, time: Duration) {
        let time_us = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        if let Some(count) = self.counts.get(BOUNDS_US.partition_point(|bound| *bound < time_us)) {
            count.fetch_add(1, Ordering::Relaxed);
        }
        self.sum_us.fetch_add(time_us, Ordering::Relaxed);
    }

    pub(crate) fn count(&self) -> u64 {
        self.counts.iter().map(|count| count.load(Ordering::Relaxed)).sum()
    }

    pub(crate) fn snapshot(&self) -> JobTimes {
        let bounds = BOUNDS_US.iter().map(|bound| *bound as f64 / 1e6).chain([f64::INFINITY]);
        JobTimes {
            buckets: bounds.zip(self.counts.iter().map(|count| count.load(Ordering::Relaxed))).collect(),
            sum: Duration::from_micros(self.sum_us.load(Ordering::Relaxed)),
        }
    }
}

/// The durations of the jobs or system calls that have completed.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct JobTimes {
    /// Each bucket's upper bound in seconds, and the number of jobs between it and the previous bound.
    pub buckets: Vec<(f64, u64)>,
    /// The total duration of all jobs.
    pub sum: Duration,
}
