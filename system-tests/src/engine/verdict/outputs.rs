//! Consumes an application's input and output topics during a scenario, so that every record is read before
//! retention deletes it.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, ensure};
use parking_lot::Mutex;

use super::Tail;
use crate::check::Removals;
use crate::check::output::{Counts, Expectation, FinalReading, Ledger, Reading};
use crate::clients::Offsets;
use crate::clients::operator::{Operator, PartitionOffsets};
use crate::cluster::Cluster;
use crate::report::{Recorder, TrafficSample};
use crate::wait::{self, Probe};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// Compares an application's output with its input on a background thread, which stops on drop.
pub(crate) struct Auditor {
    pub(crate) expectation: Expectation,
    operator: Operator,
    state: Arc<Mutex<State>>,
}

struct State {
    input: Tail,
    output: Tail,
    ledger: Ledger,
    /// The group's offsets, as last fetched.
    committed: Offsets,
    operator: Operator,
    recorder: Arc<Recorder>,
    /// The index of the traffic series in the report.
    series: usize,
}

impl Auditor {
    pub(crate) fn start(cluster: &Cluster, expectation: &Expectation, recorder: Arc<Recorder>) -> Self {
        let Expectation { input, output, group, .. } = expectation;
        let series = recorder.applications().add_traffic(input, output, group.clone());
        let state = State {
            input: Tail::new(cluster, input, Offsets::new()),
            output: Tail::new(cluster, output, Offsets::new()),
            ledger: Ledger::new(expectation.clone()),
            committed: Offsets::new(),
            operator: cluster.operator(),
            recorder,
            series,
        };
        state.sample();

        let state = Arc::new(Mutex::new(state));
        let shared = Arc::downgrade(&state);
        std::thread::spawn(move || {
            while let Some(state) = shared.upgrade() {
                state.lock().poll();
                drop(state);
                std::thread::sleep(SAMPLE_INTERVAL);
            }
        });
        Self { expectation: expectation.clone(), operator: cluster.operator(), state }
    }

    /// Reads the input topic up to its current high watermarks. Returns the offsets up to which the application
    /// must process it.
    pub(crate) fn goal(&self, timeout: Duration) -> anyhow::Result<Offsets> {
        let ends = self.offsets(&self.expectation.input, |offsets| offsets.high_watermark, timeout)?;
        Ok(wait::until(timeout, || {
            let mut state = self.state.lock();
            state.read_input()?;
            state.input.check_reached(&ends)?;
            // The input may have lost its tail.
            let read = state
                .ledger
                .input_ends
                .iter()
                .map(|(partition, end)| (*partition, state.input.position(*partition).min(*end)));
            Ok(Probe::Ready(read.collect()))
        })?)
    }

    /// Whether the input is processed up to the `goal` offsets: the group has committed them or, without a group,
    /// every earlier input record has an output.
    pub(crate) fn has_processed(&self, goal: &Offsets) -> anyhow::Result<Probe<()>> {
        let mut state = self.state.lock();
        if let Some(error) = &state.ledger.error {
            return Ok(Probe::Hopeless(error.clone()));
        }
        let Some(group) = &self.expectation.group else {
            state.read_output()?;
            return Ok(state.ledger.missing(goal).map_or(Probe::Ready(()), Probe::NotYet));
        };

        state.read_commits()?;
        // Read the output before a later step can delete it. An error is reported by the final check.
        let _ = state.read_output();
        let lag = lag(goal, &state.committed);
        Ok(Probe::holds(lag == 0, || {
            let progress = if state.committed.is_empty() {
                "has committed nothing".into()
            } else {
                format!("lags by {lag}")
            };
            format!("group {group} {progress}, and {} inputs have no output", state.ledger.counts.pending)
        }))
    }

    /// Reads what is new, before a step may remove it. Errors are left to the final check.
    pub(crate) fn catch_up(&self) {
        self.state.lock().poll();
    }

    /// The offsets up to which applications that have ended took the input before `goal`. Without a group, that is
    /// all of it, unless the scenario has interrupted them.
    pub(crate) fn processed(&self, goal: &Offsets, was_interrupted: bool) -> anyhow::Result<Offsets> {
        let mut state = self.state.lock();
        let reached = if self.expectation.group.is_some() {
            state.read_commits()?;
            state.committed.clone()
        } else if was_interrupted {
            state.read_output()?;
            state.ledger.answered_ends()
        } else {
            return Ok(goal.clone());
        };
        Ok(goal
            .iter()
            .map(|(partition, end)| (*partition, *reached.get(partition).unwrap_or(&0).min(end)))
            .collect())
    }

    /// Reads the output to its end, and then again from its start. Fails unless the expectation holds for the input
    /// before `goal`, and `removals` explains every output that is gone.
    pub(crate) fn verify(
        &self,
        cluster: &Cluster,
        (goal, processed): (&Offsets, &Offsets),
        removals: &Removals,
        timeout: Duration,
    ) -> anyhow::Result<Counts> {
        let ends = self.offsets(&self.expectation.output, |offsets| offsets.end, timeout)?;
        let mut state = wait::until(timeout, || {
            let mut state = self.state.lock();
            state.read_output()?;
            state.output.check_reached(&ends)?;
            // Read the input after the output, so that the input record of every output record has been seen.
            state.read_input()?;
            Ok(Probe::Ready(state))
        })?;
        state.sample();

        let last = wait::until(timeout, || self.read_again(cluster, &mut state).map(Probe::Ready))?;
        let Expectation { input, output, .. } = &self.expectation;
        ensure!(
            state.input.skipped == 0,
            "{} offsets of {input} were removed before they were read",
            state.input.skipped
        );
        let mut findings = Vec::new();
        let is_explained =
            |(partition, start): (&i32, &i64)| removals.permit_start(*partition, *start, u64::MAX, last.at);
        if !state.output.skipped_to.iter().all(is_explained) {
            findings.push(format!(
                "lost: {} offsets of {output} were removed before they were read",
                state.output.skipped
            ));
        }
        if !removals.is_compacted {
            state.ledger.unread_outputs = state.output.skipped;
        }
        findings.extend(state.ledger.findings(goal, processed));
        findings.extend(state.ledger.output_reading.lost_in(&last, removals, &self.expectation.output));
        ensure!(findings.is_empty(), "{}", findings.join("\n"));
        Ok(state.ledger.counts)
    }

    fn read_again(&self, cluster: &Cluster, state: &mut State) -> anyhow::Result<FinalReading> {
        let topic = &self.expectation.output;
        let all = self.operator.partition_offsets(topic)?;
        let offsets = |select: fn(&PartitionOffsets) -> i64| {
            Offsets::from_iter(all.iter().map(|(partition, offsets)| (*partition, select(offsets))))
        };
        let (starts, ends) = (offsets(|it| it.start), offsets(|it| it.end));
        let mut tail = Tail::new(cluster, topic, starts.clone());
        let mut reading = Reading::default();
        let now = state.recorder.clock().now();
        tail.read(|record| {
            reading.add(&record, now);
            // After a truncation, the first read may have passed this offset before the record was written.
            state.ledger.add_output(&record, now);
        })?;
        tail.check_reached(&ends)?;
        let timestamp_ms = UNIX_EPOCH.elapsed()?.as_millis().try_into()?;
        Ok(FinalReading { reading, starts, at: state.recorder.clock().now(), timestamp_ms })
    }

    fn offsets(
        &self,
        topic: &str,
        select: fn(&PartitionOffsets) -> i64,
        timeout: Duration,
    ) -> anyhow::Result<Offsets> {
        let all = wait::until(timeout, || self.operator.partition_offsets(topic).map(Probe::Ready));
        let all = all.with_context(|| format!("listing the offsets of {topic}"))?;
        Ok(all.iter().map(|(partition, offsets)| (*partition, select(offsets))).collect())
    }
}

impl State {
    /// Reads new records and committed offsets. Errors are expected during faults and are ignored here; the final
    /// verification repeats the requests and reports failures.
    fn poll(&mut self) {
        let _ = self.read_input();
        let _ = self.read_output();
        let _ = self.read_commits();
        self.sample();
    }

    fn read_input(&mut self) -> anyhow::Result<()> {
        self.input.read(|record| self.ledger.add_input(&record))
    }

    fn read_output(&mut self) -> anyhow::Result<()> {
        let clock = self.recorder.clock();
        let result = self.output.read(|record| self.ledger.add_output(&record, clock.now()));
        self.ledger.unread_outputs = self.output.skipped + self.output.gaps;
        result
    }

    fn read_commits(&mut self) -> anyhow::Result<()> {
        if let Expectation { group: Some(group), input, .. } = &self.ledger.expectation {
            self.committed = self.operator.committed_offsets(group, input)?;
        }
        Ok(())
    }

    fn sample(&self) {
        let Counts { inputs, outputs, pending } = self.ledger.counts;
        let has_group = self.ledger.expectation.group.is_some();
        let lag = has_group.then(|| lag(&self.ledger.input_ends, &self.committed));
        let at_s = self.recorder.clock().now().as_secs_f64();
        self.recorder
            .applications()
            .add_sample(self.series, TrafficSample { at_s, inputs, outputs, pending, lag });
    }
}

fn lag(ends: &Offsets, committed: &Offsets) -> u64 {
    let behind = ends
        .iter()
        .map(|(partition, end)| end - committed.get(partition).map_or(0, |offset| *offset.max(&0)));
    behind.map(|records| u64::try_from(records).unwrap_or(0)).sum()
}
