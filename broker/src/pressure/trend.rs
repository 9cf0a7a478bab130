//! The fill rate of one directory and the growth of its topics, over a sliding window.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use wire::ids::TopicName;

/// The maximum number of growing topics reported per directory. This bounds the cardinality of the topic growth
/// metric.
const TOPICS_MAX: usize = 5;
/// The number of samples kept per window.
const SAMPLES: u32 = 12;

/// The size of each topic's replicas in one directory.
pub(super) type TopicBytes = HashMap<TopicName, u64>;

/// The use of a directory's filesystem at one time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Usage {
    pub(super) at: Instant,
    /// The used space on the filesystem. It includes other programs' files, because they also reduce the space left
    /// for logs.
    pub(super) used_bytes: u64,
    pub(super) usable_bytes: u64,
}

#[derive(Debug)]
struct Sample {
    usage: Usage,
    topic_bytes: TopicBytes,
}

/// A forecast of how fast one log directory is filling up.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Forecast {
    /// The rate at which disk usage grows. It is negative while space is being freed, and `None` just after start-up.
    pub(crate) fill_bytes_per_second: Option<i64>,
    /// The estimated time until the directory is full; `None` unless its usage is growing.
    pub(crate) seconds_to_full: Option<u64>,
    /// The topics that are growing, fastest first.
    pub(crate) growing_topics: Vec<TopicGrowth>,
}

/// The growth of a topic's replicas in one directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TopicGrowth {
    pub(crate) topic: String,
    pub(crate) bytes_per_second: u64,
}

/// The recent disk usage of one log directory, from which its forecast is computed.
#[derive(Debug, Default)]
pub(super) struct Trend {
    /// The disk usage samples, oldest first.
    samples: VecDeque<Sample>,
    /// The fastest-growing topics, as of the newest sample.
    growing_topics: Vec<TopicGrowth>,
}

impl Trend {
    /// Returns a forecast, computed by comparing `usage` with the sample taken about `window` ago. `topic_bytes` has
    /// to visit every log, so it is called only when a new sample is due.
    pub(super) fn observe(
        &mut self,
        usage: Usage,
        window: Duration,
        topic_bytes: impl FnOnce() -> TopicBytes,
    ) -> Forecast {
        let step = window / SAMPLES;
        let age = |sample: &Sample| usage.at - sample.usage.at;
        while self.samples.get(1).is_some_and(|second| age(second) >= window) {
            self.samples.pop_front();
        }
        if self.samples.back().is_none_or(|newest| age(newest) >= step) {
            let sample = Sample { usage, topic_bytes: topic_bytes() };
            self.growing_topics =
                self.samples.front().map(|oldest| growing_topics(oldest, &sample)).unwrap_or_default();
            self.samples.push_back(sample);
        }
        let Some(oldest) = self.samples.front().filter(|oldest| age(oldest) >= step) else {
            return Forecast::default();
        };
        let fill = rate(oldest.usage.used_bytes, usage.used_bytes, age(oldest));
        Forecast {
            fill_bytes_per_second: Some(fill),
            seconds_to_full: (fill > 0).then(|| usage.usable_bytes / fill.unsigned_abs()),
            growing_topics: self.growing_topics.clone(),
        }
    }
}

fn rate(before_bytes: u64, now_bytes: u64, elapsed: Duration) -> i64 {
    ((now_bytes as f64 - before_bytes as f64) / elapsed.as_secs_f64()).round() as i64
}

fn growing_topics(before: &Sample, now: &Sample) -> Vec<TopicGrowth> {
    let growing = now.topic_bytes.iter().filter_map(|(topic, bytes)| {
        let before_bytes = before.topic_bytes.get(topic).copied().unwrap_or_default();
        let growth = rate(before_bytes, *bytes, now.usage.at - before.usage.at);
        (growth > 0)
            .then(|| TopicGrowth { topic: topic.to_string(), bytes_per_second: growth.unsigned_abs() })
    });
    let mut growing: Vec<_> = growing.collect();
    growing.sort_by(|a, b| b.bytes_per_second.cmp(&a.bytes_per_second).then(a.topic.cmp(&b.topic)));
    growing.truncate(TOPICS_MAX);
    growing
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Duration = Duration::from_secs(60);

    /// Feeds a `Trend` one sample per second for `seconds`. Each sample has eight topics, and topic `n` holds
    /// `n * size(second)` bytes.
    fn after(seconds: u64, size: impl Fn(u64) -> u64) -> (Trend, Forecast) {
        let start = Instant::now();
        let mut trend = Trend::default();
        let mut forecast = Forecast::default();
        for second in 0..=seconds {
            let topic_bytes: HashMap<_, _> =
                (0..8).map(|n| (format!("t{n}").into(), n * size(second))).collect();
            let at = start + Duration::from_secs(second);
            let used_bytes = topic_bytes.values().sum();
            forecast = trend.observe(Usage { at, used_bytes, usable_bytes: 28_000 }, WINDOW, || topic_bytes);
        }
        (trend, forecast)
    }

    #[test]
    fn a_steady_rate_gives_the_time_to_full_and_the_fastest_topics() {
        assert_eq!(after(4, |second| second * 10).1, Forecast::default(), "too early to tell");
        let (trend, forecast) = after(1000, |second| second * 10);
        assert_eq!((forecast.fill_bytes_per_second, forecast.seconds_to_full), (Some(280), Some(100)));
        let topics: Vec<_> =
            forecast.growing_topics.iter().map(|it| (&*it.topic, it.bytes_per_second)).collect();
        assert_eq!(topics, [("t7", 70), ("t6", 60), ("t5", 50), ("t4", 40), ("t3", 30)]);
        assert!(trend.samples.len() <= SAMPLES as usize + 2);
    }

    #[test]
    fn the_logs_are_visited_once_for_each_sample_and_the_rate_follows_every_measurement() {
        let start = Instant::now();
        let mut trend = Trend::default();
        let mut visits = 0;
        let mut observe = |second, used_bytes| {
            let usage = Usage { at: start + Duration::from_secs(second), used_bytes, usable_bytes: 1 };
            trend.observe(usage, WINDOW, || {
                visits += 1;
                TopicBytes::new()
            })
        };
        (0..=10).for_each(|second| drop(observe(second, 0)));
        assert_eq!(observe(11, 1100).fill_bytes_per_second, Some(100));
        assert_eq!(visits, 3);
    }

    #[test]
    fn a_deletion_counts_only_while_it_is_in_the_window() {
        let size = |second| second * 10 + if second < 100 { 1_000_000 } else { 0 };
        let shrinking = after(120, size).1;
        assert!(shrinking.fill_bytes_per_second < Some(0) && shrinking.seconds_to_full.is_none());
        assert_eq!(shrinking.growing_topics, []);
        assert_eq!(after(170, size).1.fill_bytes_per_second, Some(280));
    }
}
