//! Records and displays the progress of a scenario.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use super::applications::ApplicationLog;
use super::events::{Ballasts, Event, EventKind, EventLog, Subject};
use super::excerpt::terminal_text;
use super::record::{DiskSeries, LoadSeries, ScenarioRecord, Step, TestOutcome, split_partition};
use super::throughput::Throughput;
use crate::clients::workload::{Clock, Load, Outcome, Written};
use crate::report::view::View;
use crate::wait::{WaitError, is_interrupted};

/// Collects a scenario's steps and measurements for the report. Shared by the scenario and the threads that
/// monitor its cluster.
#[derive(Debug)]
pub struct Recorder {
    clock: Clock,
    view: View,
    record: Mutex<ScenarioRecord>,
    events: Mutex<EventLog>,
    applications: Mutex<ApplicationLog>,
    ballasts: Mutex<Ballasts>,
    running: Mutex<Running>,
    metrics: Mutex<BTreeMap<i32, String>>,
    /// The most recent step transition (started, passed or failed) and its time. The watchdog uses it to detect a
    /// hung scenario.
    activity: Mutex<(Activity, Duration)>,
}

/// The latest event in a scenario's sequence of steps.
#[derive(Clone, Debug, Default)]
pub(crate) enum Activity {
    #[default]
    Starting,
    /// The step of this name began.
    Running(String),
    /// The step of this name succeeded.
    Passed(String),
    /// A step failed with this message.
    Failed(String),
}

/// The running producer workloads.
#[derive(Debug, Default)]
struct Running {
    /// One counter of acknowledged records per running workload.
    counters: Vec<Arc<AtomicU64>>,
    /// The number of records acknowledged to producer workloads that have finished.
    finished: u64,
    throughputs: Vec<Throughput>,
    counted: u64,
    counted_at: Duration,
    per_second: u64,
}

impl Running {
    /// Returns the total number of acknowledged records. Also drops the counters of finished producers, so that their
    /// throughput is no longer sampled.
    fn count(&mut self) -> u64 {
        for counter in self.counters.extract_if(.., |counter| Arc::strong_count(counter) == 1) {
            self.finished += counter.load(Ordering::Relaxed);
        }
        self.finished + self.counters.iter().map(|counter| counter.load(Ordering::Relaxed)).sum::<u64>()
    }
}

/// The most recent samples.
#[derive(Debug, Default)]
pub(crate) struct Latest {
    pub(crate) acknowledged_per_second: u64,
    /// The leader of each partition, -1 for none.
    pub(crate) leaders: Vec<i32>,
    /// Each disk's used bytes, total bytes and broker-reported state, keyed by a name such as `1/data-0`.
    pub(crate) disks: BTreeMap<String, (u64, u64, String)>,
}

/// The time span of one throughput sample.
const BUCKET: Duration = Duration::from_millis(500);

impl Recorder {
    /// Starts recording a scenario.
    #[must_use]
    pub fn new(clock: Clock, view: View, record: ScenarioRecord) -> Self {
        Self {
            clock,
            view,
            record: Mutex::new(record),
            events: Mutex::default(),
            applications: Mutex::default(),
            ballasts: Mutex::default(),
            running: Mutex::default(),
            metrics: Mutex::default(),
            activity: Mutex::default(),
        }
    }

    /// The clock used for all recorded times.
    #[must_use]
    pub const fn clock(&self) -> Clock {
        self.clock
    }

    /// Runs a step, displays it while it runs, and records its result.
    ///
    /// # Errors
    /// When the step fails, or the run was interrupted before it.
    pub fn step<T>(&self, name: &str, step: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
        let from_s = self.now_s();
        self.set_activity(Activity::Running(name.into()));
        self.view.step_begins(name);
        let result = if is_interrupted() { Err(WaitError::Interrupted.into()) } else { step() };
        let to_s = self.now_s();
        self.view.step_ends(name, to_s - from_s, result.is_ok());
        self.record().steps.push(Step { name: name.into(), from_s, to_s, held: result.is_ok() });
        self.set_activity(match &result {
            Ok(_) => Activity::Passed(name.into()),
            Err(error) => Activity::Failed(format!("{name}: {error:#}")),
        });
        result.map_err(|error| error.context(name.to_owned()))
    }

    /// Runs a step whose failure does not end the scenario. The error is shown, recorded and returned.
    pub(crate) fn attempt(
        &self,
        name: &str,
        step: impl FnOnce() -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let from_s = self.now_s();
        self.view.step_begins(name);
        let result = self.attempt_silently(name, step);
        match &result {
            Ok(()) => self.view.step_ends(name, self.now_s() - from_s, true),
            Err(error) => {
                let text = terminal_text(&format!("! {name} failed, which is allowed: {error:#}"), 2);
                text.lines().for_each(|line| self.say(line));
            }
        }
        result
    }

    /// Like [`Self::attempt`], for a caller that shows the result itself.
    pub(crate) fn attempt_silently(
        &self,
        name: &str,
        step: impl FnOnce() -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let from_s = self.now_s();
        self.set_activity(Activity::Running(name.into()));
        let result = step();
        let recorded = result.as_ref().map_or_else(|error| format!("{name}: {error:#}"), |()| name.into());
        self.record().steps.push(Step { name: recorded, from_s, to_s: self.now_s(), held: result.is_ok() });
        self.set_activity(Activity::Passed(name.into()));
        result
    }

    /// Returns the names of the failed steps. If a step was allowed to fail, its error message is appended to its
    /// name.
    pub(crate) fn failed_steps(&self) -> Vec<String> {
        self.record().steps.iter().filter(|step| !step.held).map(|step| step.name.clone()).collect()
    }

    /// Resets the watchdog's timer, so that an intentional wait is not reported as a hang.
    pub(crate) fn keep_alive(&self) {
        self.activity.lock().1 = self.clock.now();
    }

    /// Tells the hang watchdog that the scenario is continuing, by marking the most recent step as passed. After a
    /// failed step, the watchdog would otherwise assume that teardown has begun, and report a hang when the teardown
    /// timeout expires.
    pub(crate) fn resume(&self) {
        let last = self.record().steps.last().map(|step| step.name.clone());
        self.set_activity(last.map_or(Activity::Starting, Activity::Passed));
    }

    /// Prints a line between the steps.
    pub(crate) fn say(&self, line: &str) {
        self.view.say(line);
    }

    pub(crate) fn latest(&self) -> Latest {
        let acknowledged_per_second = self.running.lock().per_second;
        let record = self.record();
        let disks = record.disks.iter().filter_map(|disk| {
            let (_, used_bytes, size_bytes) = disk.samples.last()?;
            let state = disk.states.last().map(|(_, state)| state.clone()).unwrap_or_default();
            Some((disk.name.clone(), (*used_bytes, *size_bytes, state)))
        });
        let leaders = record.leaders.values().filter_map(|series| Some(series.last()?.1));
        Latest { acknowledged_per_second, leaders: leaders.collect(), disks: disks.collect() }
    }

    fn set_activity(&self, activity: Activity) {
        *self.activity.lock() = (activity, self.clock.now());
    }

    /// Returns the most recent step transition (started, passed or failed) and how long ago it happened.
    pub(crate) fn activity(&self) -> (Activity, Duration) {
        let (activity, at) = self.activity.lock().clone();
        (activity, self.clock.now().saturating_sub(at))
    }

    /// The name of the last step that started at or before `time`.
    #[must_use]
    pub fn step_at(&self, time: Duration) -> Option<String> {
        let record = self.record();
        let step = record.steps.iter().rfind(|step| step.from_s <= time.as_secs_f64())?;
        Some(step.name.clone())
    }

    /// Adds a counter of acknowledged records to the displayed rate.
    pub fn follow(&self, counter: Arc<AtomicU64>) {
        self.running.lock().counters.push(counter);
    }

    /// Adds a producer workload's counter of acknowledged records to the displayed rate, like [`Self::follow`]. Also
    /// samples the counter, so that the report shows throughput even if the scenario fails before calling
    /// [`Self::load`].
    pub(crate) fn follow_load(&self, load: &Load, counter: Arc<AtomicU64>) {
        let throughput = Throughput::new(&load.topic, load.record_bytes, &counter, self.now_s());
        self.running.lock().throughputs.push(throughput);
        self.follow(counter);
    }

    /// Updates the displayed rate of acknowledged records per second.
    pub fn show_rate(&self) {
        let mut running = self.running.lock();
        let now = self.clock.now();
        let counted = running.count();
        running.throughputs.iter_mut().for_each(|throughput| throughput.sample(now.as_secs_f64()));

        let since_s = now.saturating_sub(running.counted_at).as_secs_f64();
        if since_s >= 1.0 {
            running.per_second = (counted.saturating_sub(running.counted) as f64 / since_s) as u64;
            self.view.rate(running.per_second);
            running.counted = counted;
            running.counted_at = now;
        }
    }

    /// Records the usage of a disk.
    pub fn disk(&self, name: &str, used_bytes: u64, size_bytes: u64) {
        let sample = (self.now_s(), used_bytes, size_bytes);
        self.view.disk(name, used_bytes, size_bytes);
        let mut record = self.record();
        match record.disks.iter_mut().find(|disk| disk.name == name) {
            Some(disk) => disk.samples.push(sample),
            None => record.disks.push(DiskSeries {
                name: name.into(),
                samples: vec![sample],
                ..DiskSeries::default()
            }),
        }
    }

    /// Records a directory's reported state, if it has changed.
    pub fn state(&self, name: &str, state: &str) {
        let now_s = self.now_s();
        self.view.state(name, state);
        let mut record = self.record();
        let Some(disk) = record.disks.iter_mut().find(|disk| disk.name == name) else { return };
        if disk.states.last().is_none_or(|(_, last)| last != state) {
            disk.states.push((now_s, state.to_owned()));
        }
    }

    /// Records the reported size of a directory's ballast, if it has changed.
    pub(crate) fn ballast(&self, name: &str, bytes: u64) {
        let mut ballasts = self.ballasts.lock();
        let changes = ballasts.entry(name.to_owned()).or_default();
        if changes.last().is_none_or(|(_, last)| *last != bytes) {
            changes.push((self.now_s(), bytes));
        }
    }

    pub(crate) fn ballasts(&self) -> Ballasts {
        self.ballasts.lock().clone()
    }

    /// Stores a node's latest metrics scrape.
    pub fn metrics(&self, node: i32, metrics: String) {
        self.metrics.lock().insert(node, metrics);
    }

    /// Each node's last metrics scrape.
    #[must_use]
    pub fn last_metrics(&self) -> BTreeMap<i32, String> {
        self.metrics.lock().clone()
    }

    /// Records leader changes. A previously seen partition that is absent from `leaders` is treated as deleted.
    pub fn leaders(&self, leaders: &BTreeMap<String, Option<i32>>) {
        let now_s = self.now_s();
        let mut record = self.record();
        for partition in leaders.keys() {
            record.leaders.entry(partition.clone()).or_default();
        }
        for (partition, series) in &mut record.leaders {
            let leader = leaders.get(partition).copied().flatten().unwrap_or(-1);
            if series.last().is_none_or(|(_, last)| *last != leader) {
                series.push((now_s, leader));
            }
        }

        // Record when a topic is missing from the metadata, so that the report can tell a deleted topic from a
        // leaderless one.
        let listed = topics(leaders);
        let mut events = self.events.lock();
        for topic in topics(&record.leaders) {
            let subject = Subject::Topic(topic.into());
            if listed.contains(topic) {
                events.end(&subject, |_| true, now_s);
            } else {
                events.begin(&subject, EventKind::Absence, "deleted", now_s);
            }
        }
    }

    /// Calls `change` with the log of outages and faults and the current time, to start or end events.
    pub(crate) fn update_events(&self, change: impl FnOnce(&mut EventLog, f64)) {
        change(&mut self.events.lock(), self.now_s());
    }

    pub(crate) fn applications(&self) -> MutexGuard<'_, ApplicationLog> {
        self.applications.lock()
    }

    /// The outages and faults so far.
    pub(crate) fn events(&self) -> Vec<Event> {
        self.events.lock().to_vec()
    }

    /// Records the offset of a node's clock.
    pub fn clock_ahead(&self, node: i32, ahead_s: f64) {
        self.record().clocks.insert(node, ahead_s);
    }

    /// Records the throughput and latency of a finished producer workload.
    pub fn load(&self, written: &Written) {
        let topic = &written.load.topic;
        let wait_s = written.longest_wait().as_secs_f64();
        if wait_s > 0.0 {
            self.view.say(&format!("  longest wait for an acknowledgement in {topic}: {wait_s:.2} s"));
        }
        let mut buckets: Vec<Vec<f64>> = Vec::new();
        for sent in written.sent.iter().filter(|sent| matches!(sent.outcome, Outcome::Acknowledged { .. })) {
            let bucket = usize::try_from(sent.done_at.as_millis() / BUCKET.as_millis()).unwrap_or(0);
            if buckets.len() <= bucket {
                buckets.resize(bucket + 1, Vec::new());
            }
            if let Some(latencies) = buckets.get_mut(bucket) {
                latencies.push(sent.done_at.saturating_sub(sent.sent_at).as_secs_f64() * 1e3);
            }
        }
        let rate_per_record = written.load.record_bytes as f64 / BUCKET.as_secs_f64();
        let begin = buckets.iter().position(|latencies| !latencies.is_empty()).unwrap_or(0);
        let samples = (0..).zip(buckets).skip(begin).map(|(index, mut latencies)| {
            latencies.sort_by(f64::total_cmp);
            let at = BUCKET.as_secs_f64() * f64::from(index);
            let rate = latencies.len() as f64 * rate_per_record;
            (
                at,
                rate,
                latencies.get(latencies.len() / 2).copied().unwrap_or(0.0),
                latencies.last().copied().unwrap_or(0.0),
            )
        });
        let series = LoadSeries { name: written.load.topic.clone(), samples: samples.collect() };
        self.record().loads.push(series);
    }

    /// Finishes recording and returns the scenario's result.
    #[must_use]
    pub fn finish(&self, verdict: TestOutcome) -> ScenarioRecord {
        let mut record = std::mem::take(&mut *self.record());
        let running = self.running.lock();
        let unrecorded: Vec<_> =
            running.throughputs.iter().filter_map(|throughput| throughput.unless_in(&record.loads)).collect();
        record.loads.extend(unrecorded);
        record.duration_s = self.now_s();
        record.verdict = verdict;
        record
    }

    fn now_s(&self) -> f64 {
        self.clock.now().as_secs_f64()
    }

    fn record(&self) -> MutexGuard<'_, ScenarioRecord> {
        self.record.lock()
    }
}

fn topics<T>(by_partition: &BTreeMap<String, T>) -> BTreeSet<&str> {
    by_partition.keys().map(|partition| split_partition(partition).0).collect()
}
