//! The space in use on each disk, and the state that its broker reports.

use maud::{Markup, html};
use quotafs::Size;

use super::Timeline;
use super::shapes::{Key, Point, area, bar, curve, group, plot};
use crate::report::events::Event;
use crate::report::record::DiskSeries;

const ONLINE: &str = "online";
/// The log directory states that have their own colour in the timeline.
const STATES: [&str; 5] = [ONLINE, "saturated", "stalled", "detached", "offline"];

impl Timeline<'_> {
    pub(super) fn disks(&self) -> Markup {
        let disks = &self.record.disks;
        if disks.is_empty() {
            return html! {};
        }

        let mut keys: Vec<Key> = vec![("used", "in use".into()), ("limit", "size".into())];
        if disks.iter().any(|disk| !self.ballast_of(disk).is_empty()) {
            keys.push(("ballast", "ballast".into()));
        }
        let states = disks.iter().flat_map(|disk| &disk.states);
        keys.extend(states.map(|(_, state)| (state_class(state), state.clone())));
        if disks.iter().any(|disk| !self.outages_of(disk).is_empty()) {
            keys.push(("down", "node is down".into()));
        }
        group("Disks", keys, &html! { @for disk in disks { (self.disk(disk)) } })
    }

    fn disk(&self, disk: &DiskSeries) -> Markup {
        let axis = self.axis;
        let peak = disk.samples.iter().map(|(_, used, _)| *used).max().unwrap_or(0);
        let top = scale(disk, peak);
        let height = |bytes: u64| bytes as f64 / top as f64;
        let used: Vec<Point> = disk.samples.iter().map(|(at_s, used, _)| (*at_s, height(*used))).collect();
        let size: Vec<Point> = disk.samples.iter().map(|(at_s, _, size)| (*at_s, height(*size))).collect();
        let sizes_within_scale = size.split(|(_, height)| *height > 1.0).filter(|points| !points.is_empty());
        // The disk is no longer sampled while the cluster is torn down.
        let end_s = used.last().map_or(0.0, |(at_s, _)| *at_s);
        let ballast = axis.intervals(self.ballast_of(disk)).flat_map(|(from_s, to_s, bytes)| {
            [(from_s.min(end_s), height(*bytes)), (to_s.min(end_s), height(*bytes))]
        });
        let ballast: Vec<Point> = ballast.collect();

        let shapes = html! {
            @for (from_s, to_s, state) in axis.intervals(&disk.states).filter(|(_, _, state)| *state != ONLINE) {
                @let left = axis.percent(from_s);
                @let width = (axis.percent(to_s) - left).max(0.0);
                rect.(state_class(state)) x=(format!("{left:.2}")) width=(format!("{width:.2}")) height="100" {}
            }
            path.used d=(area(axis, &used)) {}
            @if !ballast.is_empty() { path.ballast d=(area(axis, &ballast)) {} }
            @for points in sizes_within_scale { path.limit d=(curve(axis, points)) {} }
        };
        let summary = format!("peak {}", Size(peak));
        html! {
            div.row.chart.low[is_uneventful(disk)] {
                div.label { b { (disk.name) } " " small { (summary) } }
                div.track {
                    (plot(&format!("Disk {}: {summary}", disk.name), &Size(top).to_string(), "0", &shapes))
                    @if !disk.states.is_empty() {
                        div.states {
                            @for (from_s, to_s, state) in axis.intervals(&disk.states) {
                                (bar(axis, state_class(state), from_s, to_s, state))
                            }
                            // A node that is down reports nothing, so draw the outage over its last reported
                            // state.
                            @for outage in self.outages_of(disk) { (self.event_bar(outage, "down")) }
                        }
                    }
                }
            }
        }
    }

    fn ballast_of(&self, disk: &DiskSeries) -> &[(f64, u64)] {
        self.ballasts.and_then(|ballasts| ballasts.get(&disk.name)).map_or(&[], Vec::as_slice)
    }

    /// The outages of the disk's node, to be drawn over the disk's state bar. Empty if the disk has no reported
    /// states.
    fn outages_of(&self, disk: &DiskSeries) -> Vec<&Event> {
        let node = disk.name.split_once('/').and_then(|(node, _)| node.parse().ok());
        node.filter(|_| !disk.states.is_empty()).into_iter().flat_map(|node| self.outages(node)).collect()
    }
}

/// The top of a disk's plot, in bytes. It leaves out a size of more than twice the initial size and twice the `peak`
/// use, which would flatten the plot. The runner enlarges every disk that much before its final checks.
fn scale(disk: &DiskSeries, peak: u64) -> u64 {
    let sizes = || disk.samples.iter().map(|(_, _, size)| *size);
    let size_max = sizes().next().unwrap_or(0).max(peak).saturating_mul(2);
    sizes().filter(|size| *size <= size_max).fold(peak, u64::max).max(1)
}

fn state_class(state: &str) -> &'static str {
    STATES.into_iter().find(|known| *known == state).unwrap_or("unknown")
}

/// Whether a disk stayed online and less than half full. Such a disk gets a smaller plot.
fn is_uneventful(disk: &DiskSeries) -> bool {
    disk.states.iter().all(|(_, state)| state == ONLINE)
        && disk.samples.iter().all(|(_, used, size)| *used < size / 2)
}
