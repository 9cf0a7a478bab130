//! The outages and faults stored in `events.json`. Times are in seconds since the scenario began.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::applications::Applications;
use super::record::{RunRecord, ScenarioRecord};

/// The version of the format of `events.json`. Version 1 has no ballast sizes.
pub(super) const VERSION: u32 = 2;

/// `(time, bytes)` for each change of the ballast's size, by the name of its disk.
pub(crate) type Ballasts = BTreeMap<String, Vec<(f64, u64)>>;

/// The node, disk or other component that an outage or fault affected.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Subject {
    Node(i32),
    /// A disk, named by node ID and directory, such as `1/data-0`.
    Disk(String),
    Topic(String),
    Application(String),
    /// The connections between clients and brokers.
    Clients,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum EventKind {
    /// The runner killed, stopped or paused the node.
    Outage,
    /// The node's process ended by itself.
    Exit,
    Fault,
    /// The brokers no longer list the topic.
    Absence,
}

impl EventKind {
    pub(crate) const fn is_down(self) -> bool {
        matches!(self, Self::Outage | Self::Exit)
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Event {
    pub(crate) subject: Subject,
    pub(crate) kind: EventKind,
    pub(crate) name: String,
    pub(crate) from_s: f64,
    /// The event's end time, or `None` if the event lasted to the end of the scenario.
    pub(crate) to_s: Option<f64>,
}

/// The events of a running scenario, in the order in which they began.
#[derive(Debug, Default)]
pub(crate) struct EventLog(Vec<Event>);

impl EventLog {
    /// Starts an event on `subject`, unless `subject` already has an ongoing event with the same name.
    pub(crate) fn begin(&mut self, subject: &Subject, kind: EventKind, name: &str, now_s: f64) {
        if !self.in_effect(subject).any(|event| event.name == name) {
            self.0.push(Event {
                subject: subject.clone(),
                kind,
                name: name.into(),
                from_s: now_s,
                to_s: None,
            });
        }
    }

    /// Ends the ongoing events on `subject` for which `is_selected` returns true.
    pub(crate) fn end(&mut self, subject: &Subject, is_selected: impl Fn(&Event) -> bool, now_s: f64) {
        for event in self.in_effect(subject).filter(|event| is_selected(event)) {
            event.to_s = Some(now_s);
        }
    }

    fn in_effect(&mut self, subject: &Subject) -> impl Iterator<Item = &mut Event> {
        self.0.iter_mut().filter(move |event| event.to_s.is_none() && event.subject == *subject)
    }

    pub(super) fn to_vec(&self) -> Vec<Event> {
        self.0.clone()
    }
}

/// The events of the finished scenarios of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct RunEvents(Vec<ScenarioEvents>);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ScenarioEvents {
    name: String,
    target: String,
    /// The scenario's duration, used to distinguish repeated runs of the same scenario and target.
    duration_s: f64,
    pub(super) events: Vec<Event>,
    #[serde(default, skip_serializing_if = "Applications::is_empty")]
    pub(super) applications: Applications,
    #[serde(default)]
    pub(super) ballasts: Ballasts,
}

impl RunEvents {
    pub(crate) fn add(
        &mut self,
        scenario: &ScenarioRecord,
        events: Vec<Event>,
        applications: Applications,
        ballasts: Ballasts,
    ) {
        self.0.push(ScenarioEvents {
            name: scenario.name.clone(),
            target: scenario.target.clone(),
            duration_s: scenario.duration_s,
            events,
            applications,
            ballasts,
        });
    }

    /// The events of a scenario, or `None` if they were not recorded.
    pub(super) fn of(&self, scenario: &ScenarioRecord) -> Option<&ScenarioEvents> {
        // Compare durations with a tolerance, because a JSON round trip can change a float's last bit.
        self.0.iter().find(|found| {
            found.name == scenario.name
                && found.target == scenario.target
                && (found.duration_s - scenario.duration_s).abs() < 1e-9
        })
    }
}

/// The content of `events.json`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct EventsFile {
    pub(super) version: u32,
    /// The run's start time, as in [`RunRecord`]. Used to detect a stale file from an earlier run.
    pub(super) started_at_ms: u64,
    pub(super) scenarios: RunEvents,
}

impl EventsFile {
    pub(super) fn new(run: &RunRecord, events: &RunEvents) -> Self {
        Self { version: VERSION, started_at_ms: run.started_at_ms, scenarios: events.clone() }
    }
}
