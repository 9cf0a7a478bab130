//! The data of a report, on one time axis in seconds since the scenario began.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A whole run, as `run.json` holds it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RunRecord {
    /// When it began, in milliseconds since 1970.
    pub started_at_ms: u64,
    /// The seed of its random choices.
    pub seed: u64,
    /// The scenario results, in order.
    pub scenarios: Vec<ScenarioRecord>,
}

impl RunRecord {
    /// The scenarios by name, each once, in the order in which they first ran.
    #[must_use]
    pub fn names(&self) -> Vec<&str> {
        distinct(self.scenarios.iter().map(|scenario| scenario.name.as_str()))
    }

    /// The targets, each once, in the order in which they first ran.
    #[must_use]
    pub fn targets(&self) -> Vec<&str> {
        distinct(self.scenarios.iter().map(|scenario| scenario.target.as_str()))
    }

    /// A scenario's result on a target, and its index in the run.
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

/// One scenario on one target.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ScenarioRecord {
    /// Its name.
    pub name: String,
    /// The description.
    pub shows: String,
    /// The brokers that it ran on.
    pub target: String,
    /// The duration.
    pub duration_s: f64,
    /// The outcome.
    pub verdict: TestOutcome,
    /// The steps and their results.
    pub steps: Vec<Step>,
    /// The disks.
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
    /// The step whose failure ended the scenario, and its number from 1.
    pub(super) fn failed_step(&self) -> Option<(usize, &Step)> {
        let reason = self.verdict.failure()?;
        // The last failed step ended the scenario only if `reason` contains its name. A tolerated failure never
        // matches, because its recorded name includes its error.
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
    /// It passed.
    #[default]
    Held,
    /// It failed for this reason.
    Failed(String),
    /// It cannot be run on this machine, for this reason.
    Skipped(String),
}

impl TestOutcome {
    /// The reason, if it failed.
    #[must_use]
    pub fn failure(&self) -> Option<&str> {
        if let Self::Failed(reason) = self { Some(reason) } else { None }
    }
}

/// Something that was done to the cluster, or waited for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Step {
    /// The step's name.
    pub name: String,
    /// When it began.
    pub from_s: f64,
    /// When it ended.
    pub to_s: f64,
    /// Whether it succeeded.
    pub held: bool,
}

/// A disk's use over time.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DiskSeries {
    /// Node and directory.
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
