//! Renders node outages and injected faults as labelled rows of the timeline.

use maud::{Markup, html};
use quotafs::Size;

use super::Timeline;
use super::shapes::{Key, bar, group, lane};
use crate::report::events::{Event, EventKind, Subject};
use crate::report::record::DiskSeries;

/// All occurrences of one fault on one node or disk.
struct Row {
    subject: String,
    name: String,
    bars: Vec<Markup>,
    first_s: f64,
}

impl Timeline<'_> {
    pub(super) fn faults(&self) -> Markup {
        let events = || self.events.iter().filter(|event| event.kind != EventKind::Absence);
        let mut rows: Vec<Row> = Vec::new();
        for event in events() {
            let subject = match &event.subject {
                Subject::Node(id) => format!("node {id}"),
                Subject::Application(name) => format!("application {name}"),
                Subject::Clients => "clients".into(),
                Subject::Disk(name) | Subject::Topic(name) => name.clone(),
            };
            let bar = self.event_bar(event, style(event.kind).0);
            match rows.iter_mut().find(|row| row.subject == subject && row.name == event.name) {
                Some(row) => row.bars.push(bar),
                None => rows.push(Row {
                    subject,
                    name: event.name.clone(),
                    bars: vec![bar],
                    first_s: event.from_s,
                }),
            }
        }

        let shrunk: Vec<_> = self.record.disks.iter().filter_map(|disk| self.shrinks(disk)).collect();
        let mut keys: Vec<_> = events().map(|event| style(event.kind)).collect();
        keys.extend(shrunk.first().map(|_| style(EventKind::Fault)));
        rows.extend(shrunk);
        if rows.is_empty() {
            return html! {};
        }

        rows.sort_by(|first, second| first.first_s.total_cmp(&second.first_s));
        let rows = html! {
            @for row in &rows {
                @let label = html! { span title=(format!("{} {}", row.subject, row.name)) { b { (row.subject) } " " (row.name) } };
                (lane(&label, &html! { @for bar in &row.bars { (bar) } }))
            }
        };
        group("Outages and faults", keys, &rows)
    }

    /// Builds a timeline row with a bar for each period in which the disk was smaller than at first or than just
    /// before. An enlargement is no fault.
    fn shrinks(&self, disk: &DiskSeries) -> Option<Row> {
        let mut sizes: Vec<_> = disk.samples.iter().map(|(at_s, _, size)| (*at_s, *size)).collect();
        sizes.dedup_by_key(|(_, size)| *size);
        let (_, initial) = *sizes.first()?;

        let changes = self.axis.intervals(&sizes).skip(1).zip(&sizes);
        let shrinks = changes.filter(|((_, _, size), (_, before))| **size < initial.max(*before));
        let shrinks: Vec<_> = shrinks.map(|(period, _)| period).collect();
        let (first_s, ..) = *shrinks.first()?;
        let bars = shrinks.iter().map(|(from_s, to_s, size)| {
            bar(self.axis, "fault", *from_s, *to_s, &format!("resized to {}", Size(**size)))
        });
        Some(Row { subject: disk.name.clone(), name: "shrunk".into(), bars: bars.collect(), first_s })
    }

    pub(super) fn event_bar(&self, event: &Event, class: &str) -> Markup {
        bar(self.axis, class, event.from_s, self.end_s(event), &event.name)
    }

    pub(super) fn end_s(&self, event: &Event) -> f64 {
        event.to_s.unwrap_or(self.axis.duration_s)
    }

    /// The times at which a node was down or paused.
    pub(super) fn outages(&self, node: i32) -> impl Iterator<Item = &Event> {
        self.events.iter().filter(move |event| event.kind.is_down() && event.subject == Subject::Node(node))
    }
}

fn style(kind: EventKind) -> Key {
    match kind {
        EventKind::Outage => ("outage", "node taken down or paused".into()),
        EventKind::Exit => ("failed", "node exited by itself".into()),
        EventKind::Fault | EventKind::Absence => ("fault", "injected fault".into()),
    }
}
