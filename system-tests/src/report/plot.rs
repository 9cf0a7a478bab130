//! Plots as SVG, laid by hand: every plot of a scenario has the same time axis, and colours come from the
//! page's theme.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use maud::{Markup, html};

use super::record::{DiskSeries, LoadSeries, ScenarioRecord};

/// Plots are this wide in their own units and as wide as the page on a screen.
const WIDTH: f64 = 1000.0;
const PLOT_HEIGHT: f64 = 60.0;
const LANE_HEIGHT: f64 = 14.0;
/// A step narrower than this share of the page has no room for its number.
const NUMBER_PERCENT: f64 = 4.0;
/// Topics of the cluster itself have this prefix.
const INTERNAL: &str = "__";

/// The common time axis.
#[derive(Clone, Copy)]
struct Axis {
    duration_s: f64,
}

impl Axis {
    fn x(self, at_s: f64) -> f64 {
        (at_s / self.duration_s.max(0.001) * WIDTH).clamp(0.0, WIDTH)
    }
}

/// Every plot of a scenario, with the boundaries of its steps drawn through them.
pub(super) fn plots(record: &ScenarioRecord) -> Markup {
    let axis = Axis { duration_s: record.duration_s };
    let steps = step_lines(record, axis);
    html! {
        (step_bars(record, axis))
        @for disk in &record.disks {
            (frame(&format!("Disk {}", disk.name), &disk_caption(disk), PLOT_HEIGHT, &steps, disk_area(disk, axis)))
        }
        @if !record.leaders.is_empty() {
            (leaders(&record.leaders, axis, &steps))
        }
        @for load in &record.loads {
            @let highest = highest(load, |sample| sample.1);
            @let slowest = highest_latency(load);
            (frame(&format!("{}: acknowledged", load.name), &format!("up to {:.1} MiB/s", highest / MIB), PLOT_HEIGHT, &steps,
                line(load, axis, "rate", |sample| sample.1 / highest.max(1.0))))
            (frame(&format!("{}: latency", load.name), &format!("median and highest, up to {slowest:.0} ms, logarithmic"), PLOT_HEIGHT, &steps,
                html! {
                    (line(load, axis, "slowest", |sample| logarithmic(sample.3, slowest)))
                    (line(load, axis, "median", |sample| logarithmic(sample.2, slowest)))
                }))
        }
        (time_axis(axis))
    }
}

const MIB: f64 = 1_048_576.0;

fn frame(title: &str, caption: &str, height: f64, behind: &Markup, content: Markup) -> Markup {
    html! {
        figure {
            figcaption { b { (title) } " " span { (caption) } }
            svg viewBox=(format!("0 0 {WIDTH} {height}")) style=(format!("height:{height}px")) preserveAspectRatio="none" role="img" aria-label=(title) {
                (behind)
                (content)
            }
        }
    }
}

fn step_lines(record: &ScenarioRecord, axis: Axis) -> Markup {
    html! {
        @for step in &record.steps {
            @let x = format!("{:.1}", axis.x(step.from_s));
            line.step x1=(x) x2=(x) y1="0" y2="1000" {}
        }
    }
}

/// A bar for each step, with its number in the list where there is room for it: text cannot be in the plots,
/// which are stretched to the page.
fn step_bars(record: &ScenarioRecord, axis: Axis) -> Markup {
    html! {
        figure {
            figcaption { b { "Steps" } " " span { "numbered as in the list below" } }
            div.steps {
                @for (number, step) in (1..).zip(&record.steps) {
                    @let (from, to) = (axis.x(step.from_s) / WIDTH * 100.0, axis.x(step.to_s) / WIDTH * 100.0);
                    @let title = format!("{number}. {}: {:.1} to {:.1} s", step.name, step.from_s, step.to_s);
                    span.(if step.held { "held" } else { "broken" }) title=(title) style=(format!("left:{from:.2}%;width:{:.2}%", to - from)) {
                        @if to - from > NUMBER_PERCENT { (number) }
                    }
                }
            }
        }
    }
}

fn disk_caption(disk: &DiskSeries) -> String {
    let most = disk.samples.iter().map(|(_, used, _)| *used).max().unwrap_or(0);
    let size = disk.samples.last().map_or(0, |(_, _, size)| *size);
    let mut caption = format!("at most {:.1} of {:.0} MiB in use", most as f64 / MIB, size as f64 / MIB);
    for (state, colour) in [("saturated", "orange"), ("offline", "red")] {
        if disk.states.iter().any(|(_, seen)| seen == state) {
            let _ = write!(caption, "; {colour}: {state}");
        }
    }
    caption
}

/// Draws the used bytes as an area, and the disk's size as a line above it.
fn disk_area(disk: &DiskSeries, axis: Axis) -> Markup {
    let largest = disk.samples.iter().map(|(_, used, size)| *used.max(size)).max().unwrap_or(1).max(1) as f64;
    let y = |bytes: u64| PLOT_HEIGHT * (1.0 - 0.95 * bytes as f64 / largest);
    let begin = disk.samples.first().map_or(0.0, |(at, _, _)| axis.x(*at));
    let mut area = format!("M{begin:.1},60");
    let mut limit = String::new();
    for (index, (at, used, size)) in disk.samples.iter().enumerate() {
        let x = axis.x(*at);
        let _ = write!(area, " L{x:.1},{:.1}", y(*used));
        let _ = write!(limit, "{}{x:.1},{:.1} ", if index == 0 { "M" } else { "L" }, y(*size));
    }
    let end = disk.samples.last().map_or(0.0, |(at, _, _)| axis.x(*at));
    let _ = write!(area, " L{end:.1},60 Z");
    html! {
        @for (index, (from_s, state)) in disk.states.iter().enumerate() {
            @let to_s = disk.states.get(index + 1).map_or(axis.duration_s, |(next, _)| *next);
            @let x = axis.x(*from_s);
            rect.(state) x=(format!("{x:.1}")) width=(format!("{:.1}", axis.x(to_s) - x)) y="0" height=(PLOT_HEIGHT) {
                title { (state) " from " (format!("{from_s:.1} to {to_s:.1} s")) }
            }
        }
        path.used d=(area) {}
        path.limit d=(limit) {}
    }
}

/// A pool for each partition, coloured by the node that leads it.
fn leaders(leaders: &BTreeMap<String, Vec<(f64, i32)>>, axis: Axis, behind: &Markup) -> Markup {
    let lanes: Vec<_> = leaders.iter().filter(|(partition, _)| !partition.starts_with(INTERNAL)).collect();
    let height = LANE_HEIGHT * lanes.len() as f64;
    let names: Vec<_> = lanes.iter().map(|(partition, _)| partition.as_str()).collect();
    let blocks = html! {
        @for (lane, (partition, changes)) in (0..).zip(&lanes) {
            @for (index, (from_s, node)) in changes.iter().enumerate() {
                @let to_s = changes.get(index + 1).map_or(axis.duration_s, |(next, _)| *next);
                @let x = axis.x(*from_s);
                rect.(format!("node{}", if *node < 0 { 0 } else { (node - 1) % 5 + 1 })) x=(format!("{x:.1}")) width=(format!("{:.1}", axis.x(to_s) - x))
                    y=(LANE_HEIGHT * f64::from(lane) + 1.0) height=(LANE_HEIGHT - 2.0) {
                    title { (partition) @if *node < 0 { " has no leader" } @else { " is led by node " (node) } }
                }
            }
        }
    };
    frame("Leaders", &format!("{}; grey: none", names.join(", ")), height, behind, blocks)
}

type Sample = (f64, f64, f64, f64);

fn line(load: &LoadSeries, axis: Axis, class: &str, share: impl Fn(&Sample) -> f64) -> Markup {
    let mut path = String::new();
    for (index, sample) in load.samples.iter().enumerate() {
        let y = PLOT_HEIGHT * (1.0 - 0.95 * share(sample));
        let _ = write!(path, "{}{:.1},{y:.1} ", if index == 0 { "M" } else { "L" }, axis.x(sample.0));
    }
    html! { path.(class) d=(path) {} }
}

fn highest(load: &LoadSeries, value: impl Fn(&Sample) -> f64) -> f64 {
    load.samples.iter().map(value).fold(0.0, f64::max)
}

fn highest_latency(load: &LoadSeries) -> f64 {
    highest(load, |sample| sample.3).max(1.0)
}

fn logarithmic(latency_ms: f64, highest_ms: f64) -> f64 {
    (1.0 + latency_ms).ln() / (1.0 + highest_ms).ln()
}

fn time_axis(axis: Axis) -> Markup {
    let ticks = 5;
    html! {
        div.axis {
            @for tick in 0..=ticks {
                span { (format!("{:.0} s", axis.duration_s * f64::from(tick) / f64::from(ticks))) }
            }
        }
    }
}
