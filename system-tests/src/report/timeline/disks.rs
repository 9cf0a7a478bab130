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
        let largest = disk.samples.iter().map(|(_, _, size)| *size).max().unwrap_or(0).max(peak).max(1);
        let height = |bytes: u64| bytes as f64 / largest as f64;
        let used: Vec<Point> = disk.samples.iter().map(|(at_s, used, _)| (*at_s, height(*used))).collect();
        let size: Vec<Point> = disk.samples.iter().map(|(at_s, _, size)| (*at_s, height(*size))).collect();

        let shapes = html! {
            @for (from_s, to_s, state) in axis.intervals(&disk.states).filter(|(_, _, state)| *state != ONLINE) {
                @let left = axis.percent(from_s);
                @let width = (axis.percent(to_s) - left).max(0.0);
                rect.(state_class(state)) x=(format!("{left:.2}")) width=(format!("{width:.2}")) height="100" {}
            }
            path.used d=(area(axis, &used)) {}
            path.limit d=(curve(axis, &size)) {}
        };
        let summary = format!("peak {}", Size(peak));
        html! {
            div.row.chart.low[is_uneventful(disk)] {
                div.label { b { (disk.name) } " " small { (summary) } }
                div.track {
                    (plot(&format!("Disk {}: {summary}", disk.name), &Size(largest).to_string(), "0", &shapes))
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

    /// The outages of the disk's node, to be drawn over the disk's state bar. Empty if the disk has no reported
    /// states.
    fn outages_of(&self, disk: &DiskSeries) -> Vec<&Event> {
        let node = disk.name.split_once('/').and_then(|(node, _)| node.parse().ok());
        node.filter(|_| !disk.states.is_empty()).into_iter().flat_map(|node| self.outages(node)).collect()
    }
}

fn state_class(state: &str) -> &'static str {
    STATES.into_iter().find(|known| *known == state).unwrap_or("unknown")
}

/// Whether a disk stayed online and less than half full. Such a disk gets a smaller plot.
fn is_uneventful(disk: &DiskSeries) -> bool {
    disk.states.iter().all(|(_, state)| state == ONLINE)
        && disk.samples.iter().all(|(_, used, size)| *used < size / 2)
}
