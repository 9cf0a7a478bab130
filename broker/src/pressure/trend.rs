//! The fill rate of one directory and the growth of its topics, over a sliding window.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use wire::ids::TopicName;

/// The number of topics that are reported, which bounds the cardinality of their metric.
const TOPICS_MAX: usize = 5;
/// The number of samples kept per window.
const SAMPLES: u32 = 12;

/// The use of a directory's filesystem at one time.
#[derive(Debug)]
pub(super) struct Sample {
    pub(super) at: Instant,
    /// Includes the files of other programs, which fill the directory just as well.
    pub(super) used_bytes: u64,
    pub(super) topic_bytes: HashMap<TopicName, u64>,
}

/// The estimates for one directory.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Forecast {
    /// Negative while space is being freed; unknown just after start-up.
    pub(crate) fill_bytes_per_second: Option<i64>,
    /// Unknown unless the directory is filling.
    pub(crate) seconds_to_full: Option<u64>,
    /// The fastest first.
    pub(crate) growing_topics: Vec<TopicGrowth>,
}

/// The growth of a topic's replicas in one directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TopicGrowth {
    pub(crate) topic: String,
    pub(crate) bytes_per_second: u64,
}

/// The recent samples of one directory, the oldest first.
#[derive(Debug, Default)]
pub(super) struct Trend(VecDeque<Sample>);

impl Trend {
    /// Compares `sample` with the one from about `window` ago.
    pub(super) fn observe(&mut self, sample: Sample, usable_bytes: u64, window: Duration) -> Forecast {
        while self.0.get(1).is_some_and(|second| sample.at - second.at >= window) {
            self.0.pop_front();
        }
        let step = window / SAMPLES;
        let oldest = self.0.front().filter(|oldest| sample.at - oldest.at >= step);
        let forecast = oldest.map(|oldest| forecast(oldest, &sample, usable_bytes)).unwrap_or_default();
        if self.0.back().is_none_or(|newest| sample.at - newest.at >= step) {
            self.0.push_back(sample);
        }
        forecast
    }
}

fn forecast(before: &Sample, now: &Sample, usable_bytes: u64) -> Forecast {
    let seconds = (now.at - before.at).as_secs_f64();
    let rate = |before: u64, now: u64| ((now as f64 - before as f64) / seconds).round() as i64;
    let growing = now.topic_bytes.iter().filter_map(|(topic, bytes)| {
        let growth = rate(before.topic_bytes.get(topic).copied().unwrap_or_default(), *bytes);
        (growth > 0)
            .then(|| TopicGrowth { topic: topic.to_string(), bytes_per_second: growth.unsigned_abs() })
    });
    let mut growing_topics: Vec<_> = growing.collect();
    growing_topics.sort_by(|a, b| b.bytes_per_second.cmp(&a.bytes_per_second).then(a.topic.cmp(&b.topic)));
    growing_topics.truncate(TOPICS_MAX);
    let fill = rate(before.used_bytes, now.used_bytes);
    let seconds_to_full = (fill > 0).then(|| usable_bytes / fill.unsigned_abs());
    Forecast { fill_bytes_per_second: Some(fill), seconds_to_full, growing_topics }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Duration = Duration::from_secs(60);

    /// Feeds one sample per second, in which topic number `n` of eight has `n` times `size(second)` bytes.
    fn after(seconds: u64, size: impl Fn(u64) -> u64) -> (Trend, Forecast) {
        let (start, mut trend, mut forecast) = (Instant::now(), Trend::default(), Forecast::default());
        for second in 0..=seconds {
            let topic_bytes: HashMap<_, _> =
                (0..8).map(|n| (format!("t{n}").into(), n * size(second))).collect();
            let (at, used_bytes) = (start + Duration::from_secs(second), topic_bytes.values().sum());
            forecast = trend.observe(Sample { at, used_bytes, topic_bytes }, 28_000, WINDOW);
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
        assert!(trend.0.len() <= SAMPLES as usize + 2);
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
