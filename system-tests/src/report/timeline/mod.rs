//! Renders a scenario's steps, faults and measurements as labelled rows that share one time axis.

mod applications;
mod axis;
mod disks;
mod faults;
mod leaders;
mod loads;
mod shapes;
mod steps;
mod topics;

use std::collections::BTreeSet;

use maud::{Markup, html};

use super::events::{Ballasts, Event, ScenarioEvents};
use super::record::ScenarioRecord;
use axis::Axis;
use shapes::{Key, group};

struct Timeline<'a> {
    record: &'a ScenarioRecord,
    events: &'a [Event],
    ballasts: Option<&'a Ballasts>,
    axis: Axis,
}

/// Renders a scenario's timeline. Topics involved in a failure come directly after the steps and faults.
pub(super) fn timeline(record: &ScenarioRecord, recorded: Option<&ScenarioEvents>) -> Markup {
    let events = recorded.map(|recorded| recorded.events.as_slice()).unwrap_or_default();
    let axis = Axis::new(record.duration_s);
    let timeline = Timeline { record, events, ballasts: recorded.map(|recorded| &recorded.ballasts), axis };
    let failed = topics::failed(record);
    let is_other = |topic: &str| !failed.contains(&topic);
    let produced: BTreeSet<_> =
        record.loads.iter().map(|load| load.name.as_str()).filter(|topic| is_other(topic)).collect();

    let failed_at_s = record.failed_step().map(|(_, step)| step.to_s);
    let mut style = format!("--tick:{:.3}%", axis.tick_percent());
    style.extend(failed_at_s.map(|at_s| format!(";--failure:{:.2}%", axis.percent(at_s))));

    html! {
        div.timeline.marked[failed_at_s.is_some()] style=(style) {
            (axis.ruler())
            (timeline.step_lane())
            (timeline.faults())
            @if let Some(recorded) = recorded { (timeline.applications(&recorded.applications)) }
            @for topic in &failed {
                @let leaders = timeline.leaders(|other| other == *topic);
                (combine(&format!("Topic {topic}"), leaders.into_iter().chain(timeline.load(topic))))
            }
            (timeline.disks())
            (combine("Partition leaders", timeline.leaders(is_other)))
            (combine("Producers", produced.iter().filter_map(|topic| timeline.load(topic))))
            (timeline.step_rows())
        }
    }
}

/// Renders the rows of `parts` under one heading, with a merged legend. Renders nothing if there are no rows.
fn combine(title: &str, parts: impl IntoIterator<Item = (Vec<Key>, Markup)>) -> Markup {
    let (keys, rows): (Vec<_>, Vec<_>) = parts.into_iter().unzip();
    html! {
        @if !rows.is_empty() { (group(title, keys.concat(), &html! { @for row in &rows { (row) } })) }
    }
}
