//! Lets a Rust test start a cluster and inject faults into it.
//!
//! A [`TestBed`] takes the text of a scenario file. It starts that cluster, runs the file's steps, calls the
//! test's own code, and ends with the same checks as `system-tests run`.
//!
//! ```no_run
//! use system_tests::testbed::TestBed;
//!
//! # fn main() -> anyhow::Result<()> {
//! TestBed::new("topic = [{ name = 'orders' }]")?.run(|cluster| {
//!     cluster.step("do = 'fill', node = 1")?;
//!     // Run the code under test against `cluster.bootstrap()` here.
//!     assert!(cluster.records("orders")?.is_empty());
//!     Ok(())
//! })
//! # }
//! ```

use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};

pub use crate::clients::Record;
use crate::cluster::target::{ClusterSpec, Plimsoll};
use crate::engine::{Options, Run, Session, Suite, Tail};
use crate::plan::{self, Plan};
use crate::report::TestOutcome;
use crate::report::view::View;
use crate::wait::{self, Probe};

/// A test fixture that starts a cluster from a scenario file, runs the file's steps, and then hands the cluster to
/// the test's own code.
#[derive(Debug)]
pub struct TestBed {
    plan: Plan,
    report: Option<PathBuf>,
}

impl TestBed {
    /// Parses the text of a scenario file. Its commands run in the current directory.
    ///
    /// # Errors
    /// When the text is invalid. The error names the line and the cause.
    pub fn new(scenario: &str) -> anyhow::Result<Self> {
        Ok(Self { plan: plan::parse(scenario, Path::new("test"))?, report: None })
    }

    /// Reads a scenario file.
    ///
    /// # Errors
    /// When the file cannot be read or is invalid.
    pub fn from_file(path: impl AsRef<Path>) -> anyhow::Result<Self> {
        let path = path.as_ref();
        Ok(Self { plan: plan::parse(&plan::read_text(path)?, path)?, report: None })
    }

    /// Sets the directory for the report and logs. By default, a report is written only on failure, to the system's
    /// temporary directory.
    #[must_use]
    pub fn report(mut self, directory: impl Into<PathBuf>) -> Self {
        self.report = Some(directory.into());
        self
    }

    /// Starts the cluster with the [installed](Plimsoll::installed) broker, runs the scenario's steps and then
    /// `test`, and makes the final checks. No process or mount is left, even after a panic.
    ///
    /// If `test` blocks for ten minutes beyond the step timeout, the report is written and the process exits.
    ///
    /// # Errors
    /// When the cluster cannot run on this machine, a step or a check fails, or `test` fails or panics.
    pub fn run(self, test: impl FnOnce(&mut TestCluster<'_>) -> anyhow::Result<()>) -> anyhow::Result<()> {
        let Self { plan, report } = self;
        let mut suite = Suite::new(Options {
            cast: ClusterSpec::new(Plimsoll::installed()?),
            seed: 0,
            patience: plan.timeout.unwrap_or(wait::TIMEOUT),
            report,
            view: View::lines(),
        })?;
        // Add a random suffix, because parallel tests can start in the same millisecond.
        let name = format!("plimsoll-failed-{}-{:08x}", suite.record().started_at_ms, rand::random::<u32>());
        suite.report_failures_in(std::env::temp_dir().join(name));

        // The test's steps are not known yet, so enable every kind of fault that needs no external tool.
        let mut run = Run::new(plan.clone());
        run.layout.links = true;
        run.layout.power_loss = true;
        run.features.client_proxies = true;
        suite.run_as(&plan.name, &plan.description, |context| {
            run.run_and(context, |session| test(&mut TestCluster { session }))
        })?;
        match &suite.record().scenarios.last().context("the scenario has no verdict")?.verdict {
            TestOutcome::Held => Ok(()),
            TestOutcome::Failed(reason) => bail!("{reason}"),
            TestOutcome::Skipped(reason) => bail!("the scenario cannot run here: {reason}"),
        }
    }
}

/// The running cluster of a [`TestBed`].
pub struct TestCluster<'a> {
    session: &'a mut dyn Running,
}

/// A [`Session`] without its lifetime, which a mutable reference could not shorten.
trait Running: Send + Sync {
    fn session(&self) -> &Session<'_>;
    fn step(&mut self, keys: &str) -> anyhow::Result<()>;
}

impl Running for Session<'_> {
    fn session(&self) -> &Session<'_> {
        self
    }

    fn step(&mut self, keys: &str) -> anyhow::Result<()> {
        Session::step(self, keys)
    }
}

impl TestCluster<'_> {
    /// The value of `bootstrap.servers` for clients.
    #[must_use]
    pub fn bootstrap(&self) -> String {
        self.session.session().cluster().bootstrap()
    }

    /// Runs one step, written in scenario file syntax as comma-separated TOML key-value pairs, such as
    /// `do = 'fill', node = 1`.
    ///
    /// # Errors
    /// When the step is invalid or fails, or a node or an application has failed.
    pub fn step(&mut self, keys: &str) -> anyhow::Result<()> {
        let result = self.session.step(keys);
        // Tell the watchdog that the test is still running. After a failed step, it would otherwise expect
        // teardown and report a hang.
        self.session.session().context.recorder().resume();
        result
    }

    /// Returns the records of `topic` that are currently visible to a `read_committed` consumer, sorted by partition
    /// and offset.
    ///
    /// # Errors
    /// When a partition cannot be read within the step timeout.
    pub fn records(&self, topic: &str) -> anyhow::Result<Vec<Record>> {
        let session = self.session.session();
        let cluster = session.cluster();
        let records = wait::until(session.context.timeout(), || {
            session.context.recorder().keep_alive();
            let offsets = cluster.operator().partition_offsets(topic)?;
            let starts = offsets.iter().map(|(partition, offsets)| (*partition, offsets.start)).collect();

            let mut records = Vec::new();
            Tail::new(cluster, topic, starts).read(|record| records.push(record))?;
            records.sort_by_key(|record| (record.partition, record.offset));
            Ok(Probe::Ready(records))
        });
        records.with_context(|| format!("reading {topic}"))
    }
}

impl fmt::Debug for TestCluster<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TestCluster").field("bootstrap", &self.bootstrap()).finish_non_exhaustive()
    }
}
