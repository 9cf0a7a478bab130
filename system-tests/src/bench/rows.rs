//! Defines the benchmark workloads, and runs them in rounds that alternate between the brokers being compared.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;

use super::subject::{Subject, wait_until_idle};
use super::summary::rounded;
use super::{Figure, Measured, Plan, Samples, disk, floor, java, latency, throughput};
use crate::cluster::RunFolder;
use crate::cluster::target::ClusterSpec;

/// The `--rows` value that selects every workload except [`SINGLE_RECORDS`].
pub(crate) const ALL: &str = "all";
/// The workloads that run by default.
pub(crate) const DEFAULT_ROWS: [&str; 4] = [RESTART, "raw", "librdkafka", SINGLE_RECORDS];

const RESTART: &str = "restart";
const TLS: &str = "tls";
const SINGLE_RECORDS: &str = "single-records";
const RESTARTS: usize = 3;

/// One workload.
pub(crate) struct Row {
    pub(crate) name: &'static str,
    pub(crate) description: &'static str,
    measure: fn(&mut Subject, &Round<'_>) -> anyhow::Result<Measured>,
    /// Runs the same load against a stub server instead of a broker, as a baseline for comparison.
    baseline: Option<Baseline>,
    is_on_disk: bool,
    /// Whether to run an unmeasured round first, to warm up the JVM's JIT compiler.
    warms_up: bool,
    /// Whether to reuse one topic for all rounds, for workloads whose topic is slow to create.
    keeps_topic: bool,
}

type Baseline = (&'static str, fn(&Round<'_>) -> anyhow::Result<Measured>);

/// The parameters of one measurement.
pub(super) struct Round<'a> {
    pub(super) plan: Plan,
    pub(super) latency_time: Duration,
    /// A topic name for the workload to use. The topic is deleted afterwards.
    pub(super) topic: String,
    /// A directory on the same filesystem as the brokers' data.
    pub(super) directory: &'a Path,
}

const fn row(
    name: &'static str,
    measure: fn(&mut Subject, &Round<'_>) -> anyhow::Result<Measured>,
    description: &'static str,
) -> Row {
    Row { name, description, measure, baseline: None, is_on_disk: false, warms_up: true, keeps_topic: false }
}

impl Row {
    const fn beside(self, baseline: Baseline) -> Self {
        Self { baseline: Some(baseline), ..self }
    }

    const fn on_disk(self) -> Self {
        Self { is_on_disk: true, ..self }
    }

    const fn without_warm_up(self) -> Self {
        Self { warms_up: false, ..self }
    }

    const fn keeping_topic(self) -> Self {
        Self { keeps_topic: true, ..self }
    }
}

/// The workloads, in running order. `recovery` is last, because its restart undoes the JVM's warm-up.
#[rustfmt::skip]
pub(crate) static ROWS: [Row; 17] = [
    row(RESTART, |subject, _| subject.restart(), "Restart of an empty node, and idle memory"),
    row("raw", throughput::raw, "Produce and consume on one connection, beside the floor").beside(("floor", floor::measure)),
    row("librdkafka", throughput::librdkafka, "Produce and consume with librdkafka"),
    row("small-records", throughput::small_records, "Idempotent produce of 100-byte records"),
    row("lz4", throughput::lz4, "Idempotent produce with lz4"),
    row("zstd", throughput::zstd, "Idempotent produce of 100-byte records with zstd"),
    row("transactions", throughput::transactions, "Four librdkafka producers that commit 100 records at a time"),
    row(TLS, throughput::tls, "Idempotent produce and consume with TLS"),
    row("five-groups", throughput::five_groups, "Five groups that read one topic at once"),
    row("latency", latency::end_to_end, "End-to-end latency at 500 records a second"),
    row(SINGLE_RECORDS, latency::single_records, "Produce latency at 2,000 records a second on one connection")
        .beside(("a bare echo", latency::echo)).without_warm_up(),
    row("java", java::measure, "Kafka's ProducerPerformance and ConsumerPerformance").without_warm_up(),
    row("connections", throughput::connections, "Small batches from 500 connections to 1,000 partitions").keeping_topic(),
    row("flush", disk::flush, "On disk: produce with flush.messages=1").on_disk(),
    row("cold-reads", disk::cold_reads, "On disk: latency beside a reader that misses the page cache")
        .on_disk().without_warm_up(),
    row("compaction", disk::compaction, "On disk: compaction of one partition").on_disk(),
    row("recovery", disk::recovery, "On disk: from kill -9 until all records are served").on_disk().without_warm_up(),
];

/// The benchmark workloads to run, and their settings.
pub(crate) struct Selection {
    pub(crate) rows: Vec<&'static Row>,
    pub(crate) disk: PathBuf,
    pub(crate) latency_time: Duration,
}

impl Selection {
    /// The default data directory for the workloads that need a real disk.
    pub(crate) const DISK: &str = "/var/tmp";

    pub(crate) fn of(names: &[impl AsRef<str>]) -> Self {
        let has = |wanted| names.iter().any(|name| name.as_ref() == wanted);
        let rows = ROWS.iter().filter(|row| has(row.name) || has(ALL) && row.name != SINGLE_RECORDS);
        Self { rows: rows.collect(), disk: Self::DISK.into(), latency_time: Duration::from_secs(5) }
    }
}

/// Measures the selected workloads. Workloads that need a real disk run last, on separate clusters.
pub(crate) fn run_rows(
    directory: &Path,
    specs: &[ClusterSpec],
    plan: Plan,
    selection: &Selection,
    report: impl Fn(&str),
) -> anyhow::Result<Vec<Figure>> {
    let mut run = Run {
        specs,
        plan,
        latency_time: selection.latency_time,
        samples: Samples::default(),
        report: &report,
    };
    let (on_disk, others): (Vec<_>, Vec<_>) = selection.rows.iter().copied().partition(|row| row.is_on_disk);
    if !others.is_empty() {
        for subject in run.measure(directory, &others)? {
            run.samples.add(&subject.target, "peak resident, MiB", subject.peak_resident_mib()?);
        }
    }
    if !on_disk.is_empty() {
        let disk = RunFolder::create_in(&selection.disk);
        let disk = disk.with_context(|| format!("creating a directory in {}", selection.disk.display()))?;
        run.measure(disk.path(), &on_disk)?;
    }
    Ok(run.samples.into_figures())
}

struct Run<'a> {
    specs: &'a [ClusterSpec],
    plan: Plan,
    latency_time: Duration,
    samples: Samples,
    report: &'a dyn Fn(&str),
}

impl Run<'_> {
    fn measure(&mut self, directory: &Path, rows: &[&Row]) -> anyhow::Result<Vec<Subject>> {
        let has = |name| rows.iter().any(|row| row.name == name);
        let mut subjects = Vec::new();
        for spec in self.specs {
            (self.report)(&format!("starting {}", spec.name()));
            let mut subject = Subject::start(directory, spec, self.plan.nodes, has(TLS))?;
            // Measure restarts first, because a restart would undo the JVM's JIT warm-up.
            for _ in (0..RESTARTS).filter(|_| has(RESTART)) {
                let measured = subject.restart()?;
                self.add(&subject.target, measured);
            }
            if self.plan.warm_up_bytes > 0 {
                (self.report)(&format!("warming up {}", subject.target));
                subject.warm_up(self.plan)?;
            }
            subjects.push(subject);
        }

        for row in rows.iter().filter(|row| row.name != RESTART) {
            let first = u32::from(!row.warms_up || self.plan.warm_up_bytes == 0);
            for number in first..=self.plan.rounds {
                self.round(row, number, directory, &mut subjects)?;
            }
        }
        Ok(subjects)
    }

    /// Runs a workload once on each cluster. Round 0 is the warm-up and is not recorded.
    fn round(
        &mut self,
        row: &Row,
        number: u32,
        directory: &Path,
        subjects: &mut [Subject],
    ) -> anyhow::Result<()> {
        let topic = format!("{}-{}", row.name, if row.keeps_topic { 0 } else { number });
        let round = Round { plan: self.plan, latency_time: self.latency_time, topic, directory };

        for index in 0..subjects.len() {
            wait_until_idle(subjects)?;
            let Some(subject) = subjects.get_mut(index) else { break };
            let step = format!("{}, round {number} of {}: {}", row.name, self.plan.rounds, subject.target);
            let measured = (row.measure)(subject, &round).with_context(|| step.clone())?;
            let values = Vec::from_iter(measured.iter().map(|(_, value)| rounded(*value)));
            (self.report)(&format!("{step}: {}", values.join(", ")));
            if number > 0 {
                self.add(&subject.target, measured);
            }
            if !row.keeps_topic {
                subject.delete_topic(&round.topic)?;
            }
        }

        if let Some((target, measure)) = row.baseline.filter(|_| number > 0) {
            wait_until_idle(subjects)?;
            self.add(target, measure(&round)?);
        }
        Ok(())
    }

    fn add(&mut self, target: &str, measured: Measured) {
        measured.into_iter().for_each(|(name, value)| self.samples.add(target, name, value));
    }
}
