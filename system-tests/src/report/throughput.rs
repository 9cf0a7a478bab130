//! Samples the throughput of running producers from their counters. The report falls back on these samples when a
//! scenario fails before collecting the producers' history.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use super::record::LoadSeries;

const INTERVAL_S: f64 = 0.5;

#[derive(Debug)]
pub(super) struct Throughput {
    counter: Weak<AtomicU64>,
    record_bytes: usize,
    counted: u64,
    counted_at_s: f64,
    series: LoadSeries,
}

impl Throughput {
    pub(super) fn new(topic: &str, record_bytes: usize, counter: &Arc<AtomicU64>, now_s: f64) -> Self {
        let series = LoadSeries { name: topic.into(), samples: Vec::new() };
        Self { counter: Arc::downgrade(counter), record_bytes, counted: 0, counted_at_s: now_s, series }
    }

    /// Adds a sample, if one is due and the producers still exist.
    pub(super) fn sample(&mut self, now_s: f64) {
        let elapsed_s = now_s - self.counted_at_s;
        let Some(counter) = self.counter.upgrade().filter(|_| elapsed_s >= INTERVAL_S) else { return };

        let counted = counter.load(Ordering::Relaxed);
        let bytes = counted.saturating_sub(self.counted) as f64 * self.record_bytes as f64;
        self.series.samples.push((self.counted_at_s, bytes / elapsed_s, 0.0, 0.0));
        self.counted = counted;
        self.counted_at_s = now_s;
    }

    /// Returns the samples as a series without latencies, or `None` if a series in `recorded` already covers them.
    pub(super) fn unless_in(&self, recorded: &[LoadSeries]) -> Option<LoadSeries> {
        let from_s = self.series.samples.first()?.0;
        let overlaps = |other: &LoadSeries| {
            other.name == self.series.name
                && other.samples.iter().any(|sample| (from_s..self.counted_at_s).contains(&sample.0))
        };
        (!recorded.iter().any(overlaps)).then(|| self.series.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_are_sampled_until_the_producers_are_gone() {
        let counter = Arc::new(AtomicU64::new(0));
        let mut throughput = Throughput::new("orders", 100, &counter, 1.0);

        counter.store(5, Ordering::Relaxed);
        [1.1, 1.5, 2.5].into_iter().for_each(|now_s| throughput.sample(now_s));
        drop(counter);
        throughput.sample(9.0);

        let series = throughput.unless_in(&[]).unwrap();
        assert_eq!(series.samples, [(1.0, 1000.0, 0.0, 0.0), (1.5, 0.0, 0.0, 0.0)]);
        assert!(throughput.unless_in(&[series]).is_none());
    }
}
