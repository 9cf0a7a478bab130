//! The throughput and latency of a topic's producers.

use maud::{Markup, html};
use quotafs::Size;

use super::Timeline;
use super::axis::round_up;
use super::shapes::{Key, Point, area, curve, plot};
use crate::report::record::LoadSeries;

/// The duration for which the last sample of a series is drawn, since no later sample marks its end.
const LAST_SAMPLE_S: f64 = 0.5;
/// The bottom of the latency scale.
const LATENCY_MIN_MS: f64 = 1.0;

#[derive(Clone, Copy)]
struct Sample {
    from_s: f64,
    to_s: f64,
    bytes_per_second: f64,
    median_ms: f64,
    highest_ms: f64,
}

impl Sample {
    /// Whether the sample has latency data. It has none if no record was acknowledged, or if only throughput was
    /// measured.
    fn has_latency(&self) -> bool {
        self.highest_ms > 0.0
    }
}

impl Timeline<'_> {
    /// Renders a topic's throughput and latency plots, with a legend. `None` if nothing was produced to the topic.
    pub(super) fn load(&self, topic: &str) -> Option<(Vec<Key>, Markup)> {
        let loads = self.record.loads.iter().filter(|load| load.name == topic && !load.samples.is_empty());
        let series: Vec<_> = loads.map(samples).collect();
        if series.is_empty() {
            return None;
        }

        let mut keys = vec![("rate", "acknowledged".into())];
        let has_latency = series.iter().flatten().any(Sample::has_latency);
        if has_latency {
            keys.extend([("median", "median latency".into()), ("slowest", "highest latency".into())]);
        }
        Some((
            keys,
            html! { (self.throughput(topic, &series)) @if has_latency { (self.latency(topic, &series)) } },
        ))
    }

    fn throughput(&self, topic: &str, series: &[Vec<Sample>]) -> Markup {
        let peak = series.iter().flatten().map(|sample| sample.bytes_per_second).fold(0.0, f64::max);
        let unit = 1024_f64.powf(peak.max(1.0).log(1024.0).floor());
        let top = match round_up(peak.max(1.0) / unit) {
            1000.0.. => 1024.0 * unit,
            round => round * unit,
        };

        let shapes = html! {
            @for samples in series {
                path.rate d=(area(self.axis, &levels(samples, |sample| sample.bytes_per_second / top))) {}
            }
        };
        let summary = format!("throughput, peak {}/s", Size(peak as u64));
        let top = format!("{}/s", Size(top as u64));
        chart(topic, &summary, &plot(&format!("{topic}: {summary}"), &top, "0", &shapes))
    }

    fn latency(&self, topic: &str, series: &[Vec<Sample>]) -> Markup {
        let peak_ms = series.iter().flatten().map(|sample| sample.highest_ms).fold(0.0, f64::max);
        let decades = (peak_ms / LATENCY_MIN_MS).log10().ceil().clamp(1.0, 9.0) as u8;
        let height = |latency_ms: f64| (latency_ms / LATENCY_MIN_MS).max(1.0).log10() / f64::from(decades);

        // Leave gaps in the latency curves where no record was acknowledged.
        let stretches = series.iter().flat_map(|samples| samples.split(|sample| !sample.has_latency()));
        let shapes = html! {
            @for decade in 1..=decades {
                path.decade d=(format!("M0,{:.0}H100", 100.0 - 100.0 * f64::from(decade) / f64::from(decades))) {}
            }
            @for samples in stretches.filter(|samples| !samples.is_empty()) {
                path.slowest d=(curve(self.axis, &levels(samples, |sample| height(sample.highest_ms)))) {}
                path.median d=(curve(self.axis, &levels(samples, |sample| height(sample.median_ms)))) {}
            }
        };
        let summary = format!("latency (log), peak {}", latency_text(peak_ms));
        let top = latency_text(LATENCY_MIN_MS * 10_f64.powi(decades.into()));
        chart(
            topic,
            &summary,
            &plot(&format!("{topic}: {summary}"), &top, &latency_text(LATENCY_MIN_MS), &shapes),
        )
    }
}

fn samples(load: &LoadSeries) -> Vec<Sample> {
    let ends = load.samples.iter().skip(1).map(|sample| Some(sample.0)).chain([None]);
    let samples =
        load.samples.iter().zip(ends).map(|(&(from_s, bytes_per_second, median_ms, highest_ms), to_s)| {
            Sample {
                from_s,
                to_s: to_s.unwrap_or(from_s + LAST_SAMPLE_S),
                bytes_per_second,
                median_ms,
                highest_ms,
            }
        });
    samples.collect()
}

/// The points of a step plot: each sample is a horizontal line over its time span.
fn levels(samples: &[Sample], height: impl Fn(&Sample) -> f64) -> Vec<Point> {
    samples
        .iter()
        .flat_map(|sample| [(sample.from_s, height(sample)), (sample.to_s, height(sample))])
        .collect()
}

pub(super) fn chart(topic: &str, summary: &str, plot: &Markup) -> Markup {
    html! { div.row.chart { div.label { b { (topic) } " " small { (summary) } } div.track { (plot) } } }
}

fn latency_text(latency_ms: f64) -> String {
    if latency_ms < 1000.0 {
        format!("{latency_ms:.0} ms")
    } else {
        format!("{} s", (latency_ms / 100.0).round() / 10.0)
    }
}
