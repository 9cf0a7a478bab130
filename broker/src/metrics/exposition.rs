//! Shorthands for writing the samples of a collector.

use std::fmt;

use prometheus_client::encoding::{DescriptorEncoder, EncodeGaugeValue, EncodeLabelSet, NoLabelSet};
use prometheus_client::metrics::MetricType;
use storage::JobTimes;

pub(super) trait Exposition {
    /// Writes a gauge without labels. Values above `i64::MAX` are clamped.
    fn gauge(&mut self, name: &str, help: &str, value: impl TryInto<i64>) -> fmt::Result;

    fn counter(&mut self, name: &str, help: &str, value: u64) -> fmt::Result;

    fn gauges<L: EncodeLabelSet, V: EncodeGaugeValue>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, V)>,
    ) -> fmt::Result;

    fn counters<L: EncodeLabelSet>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, u64)>,
    ) -> fmt::Result;

    fn histograms<'a, L: EncodeLabelSet>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, &'a JobTimes)>,
    ) -> fmt::Result;
}

impl Exposition for DescriptorEncoder<'_> {
    fn gauge(&mut self, name: &str, help: &str, value: impl TryInto<i64>) -> fmt::Result {
        let value = value.try_into().unwrap_or(i64::MAX);
        self.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&value)
    }

    fn counter(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        let mut counter = self.encode_descriptor(name, help, None, MetricType::Counter)?;
        counter.encode_counter::<NoLabelSet, _, u64>(&value, None)
    }

    fn gauges<L: EncodeLabelSet, V: EncodeGaugeValue>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, V)>,
    ) -> fmt::Result {
        let mut family = self.encode_descriptor(name, help, None, MetricType::Gauge)?;
        samples
            .into_iter()
            .try_for_each(|(labels, value)| family.encode_family(&labels)?.encode_gauge(&value))
    }

    fn counters<L: EncodeLabelSet>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, u64)>,
    ) -> fmt::Result {
        let mut family = self.encode_descriptor(name, help, None, MetricType::Counter)?;
        samples.into_iter().try_for_each(|(labels, value)| {
            family.encode_family(&labels)?.encode_counter::<NoLabelSet, _, u64>(&value, None)
        })
    }

    fn histograms<'a, L: EncodeLabelSet>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, &'a JobTimes)>,
    ) -> fmt::Result {
        let mut family = self.encode_descriptor(name, help, None, MetricType::Histogram)?;
        samples.into_iter().try_for_each(|(labels, times)| {
            let count = times.buckets.iter().map(|(_, count)| count).sum();
            let mut histogram = family.encode_family(&labels)?;
            histogram.encode_histogram::<NoLabelSet>(times.sum.as_secs_f64(), count, &times.buckets, None)
        })
    }
}

/// Keeps the `limit` items with the highest `rank`, and returns the number of items removed.
pub(super) fn keep_largest<T, R: Ord>(items: &mut Vec<T>, limit: usize, rank: impl Fn(&T) -> R) -> usize {
    let omitted = items.len().saturating_sub(limit);
    if omitted > 0 {
        items.sort_by_key(|item| std::cmp::Reverse(rank(item)));
        items.truncate(limit);
    }
    omitted
}
