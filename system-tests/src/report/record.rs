//! The data from which a report is rendered. Times are in seconds since the scenario began.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A whole run, as `run.json` holds it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RunRecord {
    /// The run's start time, in milliseconds since the Unix epoch.
    pub started_at_ms: u64,
    /// The run's random seed.
    pub seed: u64,
    /// The scenario results, in order.
    pub scenarios: Vec<ScenarioRecord>,
}

impl RunRecord {
    /// The distinct scenario names, in the order in which they first ran.
    #[must_use]
    pub fn names(&self) -> Vec<&str> {
        distinct(self.scenarios.iter().map(|scenario| scenario.name.as_str()))
    }

    /// The distinct broker implementations tested, in the order in which they first ran.
    #[must_use]
    pub fn targets(&self) -> Vec<&str> {
        distinct(self.scenarios.iter().map(|scenario| scenario.target.as_str()))
    }

    /// Returns the index and result of the scenario `name` on the broker implementation `target`.
    #[must_use]
    pub fn find(&self, name: &str, target: &str) -> Option<(usize, &ScenarioRecord)> {
        self.scenarios
            .iter()
            .enumerate()
            .find(|(_, scenario)| scenario.name == name && scenario.target == target)
    }
}

fn distinct<'a>(all: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    all.fold(Vec::new(), |mut seen, next| {
        if !seen.contains(&next) {
            seen.push(next);
        }
        seen
    })
}

/// The result of running one scenario against one broker implementation.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ScenarioRecord {
    /// The scenario's name.
    pub name: String,
    /// A description of what the scenario demonstrates.
    pub shows: String,
    /// The broker implementation that the scenario ran against.
    pub target: String,
    /// The duration.
    pub duration_s: f64,
    /// The outcome.
    pub verdict: TestOutcome,
    /// The steps and their results.
    pub steps: Vec<Step>,
    /// The usage of each disk over time.
    pub disks: Vec<DiskSeries>,
    /// The leader of each partition over time: `[time, node]`, -1 for none.
    pub leaders: BTreeMap<String, Vec<(f64, i32)>>,
    /// The producer throughput.
    pub loads: Vec<LoadSeries>,
    /// The offset of each remote node's clock from the runner's, in seconds.
    #[serde(default)]
    pub clocks: BTreeMap<i32, f64>,
}

impl ScenarioRecord {
    /// Returns the step whose failure ended the scenario, with its 1-based step number.
    pub(super) fn failed_step(&self) -> Option<(usize, &Step)> {
        let reason = self.verdict.failure()?;
        // A step marked `may_fail` can fail without ending the scenario, so the last failed step is the cause only if
        // the scenario's failure message contains its name. A `may_fail` step never matches, because it is recorded
        // with its error message appended to its name.
        let (index, step) = self.steps.iter().enumerate().rfind(|(_, step)| !step.held)?;
        reason.contains(&step.name).then_some((index + 1, step))
    }
}

/// The topic and the index in a name such as `orders-2`.
pub(super) fn split_partition(name: &str) -> (&str, u32) {
    let parts = name.rsplit_once('-').and_then(|(topic, index)| Some((topic, index.parse().ok()?)));
    parts.unwrap_or((name, 0))
}

/// The outcome of a scenario.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TestOutcome {
    /// The scenario passed.
    #[default]
    Held,
    /// The scenario failed, with the reason.
    Failed(String),
    /// The scenario cannot run on this machine, with the reason.
    Skipped(String),
}

impl TestOutcome {
    /// The failure message, if the scenario failed.
    #[must_use]
    pub fn failure(&self) -> Option<&str> {
        if let Self::Failed(reason) = self { Some(reason) } else { None }
    }
}

/// One step of a scenario: an action on the cluster, or a wait for a condition.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Step {
    /// The step's name.
    pub name: String,
    /// The step's start, in seconds since the scenario began.
    pub from_s: f64,
    /// The step's end, in seconds since the scenario began.
    pub to_s: f64,
    /// Whether the step succeeded.
    pub held: bool,
}

/// A disk's use over time.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DiskSeries {
    /// The node ID and directory, such as `1/data-0`.
    pub name: String,
    /// `[time, used bytes, total bytes]`.
    pub samples: Vec<(f64, u64, u64)>,
    /// `[time, state]` for each change of the reported state. Empty if the broker reports no states.
    #[serde(default)]
    pub states: Vec<(f64, String)>,
}

/// The throughput of one topic's producers, per second.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LoadSeries {
    /// The topic.
    pub name: String,
    /// `[time, acknowledged bytes a second, median latency, highest latency]`, latencies in milliseconds.
    pub samples: Vec<(f64, f64, f64, f64)>,
}
