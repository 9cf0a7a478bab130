//! Renders the throughput, consumer lag and printed output of user-supplied applications.

use maud::{Markup, html};

use super::Timeline;
use super::axis::round_up;
use super::loads::chart;
use super::shapes::{Point, area, curve, group, plot};
use crate::report::applications::{Applications, Traffic, TrafficSample};

/// The minimum interval over which a rate is averaged. Avoids a spike when two samples are very close together.
const RATE_INTERVAL_MIN_S: f64 = 0.5;

impl Timeline<'_> {
    pub(super) fn applications(&self, applications: &Applications) -> Markup {
        html! {
            @for traffic in &applications.traffic { (self.traffic(traffic)) }
            @for (name, output) in &applications.output {
                details.output {
                    summary { "Last output of application " (name) }
                    pre { @if output.is_empty() { "It printed nothing." } @else { (output) } }
                }
            }
        }
    }

    fn traffic(&self, traffic: &Traffic) -> Markup {
        let Traffic { input, output, samples, .. } = traffic;
        let Some(last) = samples.last() else { return html! {} };
        let mut keys =
            vec![("rate", "committed records".into()), ("slowest", "inputs without an output".into())];
        keys.extend(traffic.group.as_ref().map(|group| ("used", format!("lag of group {group}"))));

        let inputs = rates(samples, |sample| sample.inputs);
        let outputs = rates(samples, |sample| sample.outputs);
        let top = scale_top(&inputs).max(scale_top(&outputs));
        let rows = html! {
            (self.record_rate(input, &format!("input, {} records", last.inputs), &inputs, top))
            (self.record_rate(output, &format!("output, {} records", last.outputs), &outputs, top))
            (self.lag(samples, last))
        };
        group(&format!("From {input} to {output}"), keys, &rows)
    }

    fn record_rate(&self, topic: &str, summary: &str, rates: &[Point], top: f64) -> Markup {
        let shapes = html! { path.rate d=(area(self.axis, &scaled(rates, top))) {} };
        chart(topic, summary, &plot(&format!("{topic}: {summary}"), &format!("{top:.0}/s"), "0", &shapes))
    }

    fn lag(&self, samples: &[TrafficSample], last: &TrafficSample) -> Markup {
        let lag: Vec<_> =
            samples.iter().filter_map(|sample| Some((sample.at_s, sample.lag? as f64))).collect();
        let pending: Vec<_> = samples.iter().map(|sample| (sample.at_s, sample.pending as f64)).collect();
        let top = scale_top(&lag).max(scale_top(&pending));

        let shapes = html! {
            path.used d=(area(self.axis, &scaled(&lag, top))) {}
            path.slowest d=(curve(self.axis, &scaled(&pending, top))) {}
        };
        let summary = format!("{} left without an output", last.pending);
        chart("Lag", &summary, &plot(&format!("Lag: {summary}"), &format!("{top:.0}"), "0", &shapes))
    }
}

/// The points of a step plot of records per second between consecutive samples.
fn rates(samples: &[TrafficSample], total: fn(&TrafficSample) -> u64) -> Vec<Point> {
    let levels = samples.iter().zip(samples.iter().skip(1)).flat_map(|(from, to)| {
        let rate =
            total(to).saturating_sub(total(from)) as f64 / (to.at_s - from.at_s).max(RATE_INTERVAL_MIN_S);
        [(from.at_s, rate), (to.at_s, rate)]
    });
    levels.collect()
}

fn scale_top(points: &[Point]) -> f64 {
    round_up(points.iter().map(|(_, value)| *value).fold(1.0, f64::max))
}

fn scaled(points: &[Point], top: f64) -> Vec<Point> {
    points.iter().map(|(at_s, value)| (*at_s, value / top)).collect()
}
