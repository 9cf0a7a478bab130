//! `system-tests run`

use std::collections::BTreeSet;
use std::iter;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::Args;

use super::progress::Progress;
use super::{BackendName, Machines, TargetName, files, jobs, verdict};
use crate::cluster::backend::{Backend, Filesystem, RealFilesystems};
use crate::cluster::directories::{cache_dir, cargo_target_directory};
use crate::cluster::target::sabotage::Bug;
use crate::cluster::target::{ApacheKafka, Build, ClusterSpec, Plimsoll};
use crate::engine::{Job, Options, Run, Scenario, Suite, TestContext, Tier};
use crate::plan::Plan;
use crate::report::view::View;
use crate::{scenarios, wait};

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Names of scenarios, as `list` shows them, or paths of scenario files.
    scenarios: Vec<String>,
    /// Run every scenario, not only the default ones.
    #[arg(long, conflicts_with = "scenarios")]
    all: bool,
    /// The brokers to run on; several targets are compared side by side.
    #[arg(long, value_enum, value_delimiter = ',')]
    target: Vec<TargetName>,
    #[command(flatten)]
    machines: Machines,
    /// Put the disks on this filesystem instead of quotafs; needs root. Without names, run the scenarios of full disks.
    #[arg(long, value_enum, conflicts_with_all = ["hosts", "sabotage", "secure"])]
    filesystem: Option<Filesystem>,
    /// Run the nodes with this user and group id. It must be able to execute the broker.
    #[arg(long, value_name = "ID", requires = "filesystem")]
    user: Option<u32>,
    /// Break every broker on purpose, to see which scenario notices.
    #[arg(long, value_enum, conflicts_with = "hosts")]
    sabotage: Option<Bug>,
    /// Use SASL_SSL on every listener, and ACLs. Clients connect through the runner's TLS forwarders.
    #[arg(long, conflicts_with_all = ["hosts", "sabotage", "upgrade_from"])]
    secure: bool,
    /// The target that nodes are upgraded to [default: the same one].
    #[arg(long, value_enum)]
    upgrade_to: Option<TargetName>,
    /// Start the nodes with this older plimsoll binary; upgrade scenarios replace it with the current one.
    #[arg(long, value_name = "BINARY", conflicts_with_all = ["upgrade_to", "target", "sabotage"])]
    upgrade_from: Option<PathBuf>,
    /// The seed of a run to repeat.
    #[arg(long)]
    seed: Option<u64>,
    /// The timeout for each awaited condition, such as 30s.
    #[arg(long, alias = "patience", value_name = "DURATION", value_parser = super::duration)]
    timeout: Option<Duration>,
    /// Write run.json, report.html, junit.xml and the nodes' logs into this directory.
    #[arg(long)]
    report: Option<PathBuf>,
    /// The number of scenarios that run at the same time [default: two for each CPU, as far as memory allows;
    /// one with scenario files, --hosts or Apache Kafka].
    #[arg(long, short, value_name = "N")]
    jobs: Option<NonZeroUsize>,
    /// Print every step, not only those of failed scenarios. A single scenario file always does.
    #[arg(long, short)]
    verbose: bool,
}

impl Arguments {
    /// Runs the scenarios. Returns whether all passed on every target.
    pub(super) fn run(self) -> anyhow::Result<bool> {
        let scenarios = self.chosen()?;
        ensure!(
            !self.secure || self.machines.backend == BackendName::Loopback,
            "--secure needs the loopback backend"
        );
        let at_once = self.jobs(&scenarios)?;
        let build = if scenarios.iter().all(Chosen::is_default) { Build::Quick } else { Build::Complete };
        let view = View::lines();
        let names = if self.target.is_empty() { vec![TargetName::Plimsoll] } else { self.target.clone() };
        let next =
            self.upgrade_to.map(|name| prepare(name, build, &view)).transpose()?.map(|cast| cast.brokers);
        let specs = names
            .iter()
            .map(|name| {
                let cast = prepare(*name, build, &view)?.with_bug(self.sabotage)?;
                let cast = ClusterSpec { next: next.clone(), backend: self.backend(), ..cast };
                Ok(match &self.upgrade_from {
                    Some(older) => cast.upgraded_from(Plimsoll::at(older)?),
                    None => cast,
                })
            })
            .collect::<anyhow::Result<Vec<_>>>()?;
        let seed = self.seed.unwrap_or_else(|| u64::from(rand::random::<u32>()));
        let cast = specs.first().context("no target is chosen")?.clone();
        let patience = self.timeout.unwrap_or(wait::TIMEOUT);
        let options = Options { cast, seed, patience, report: self.report.clone(), view };
        let mut suite = Suite::new(options)?;
        if self.secure {
            suite.secure();
        }
        let started_at_ms = suite.record().started_at_ms;
        suite.report_failures_in(std::env::temp_dir().join(format!("plimsoll-failed-{started_at_ms}")));

        self.run_all(&mut suite, &scenarios, &specs, at_once)?;
        println!("{}", verdict::footer(suite.record()));
        write_report(&suite)?;
        if wait::is_interrupted() {
            bail!("interrupted");
        }
        Ok(suite.record().scenarios.iter().all(|scenario| scenario.verdict.failure().is_none()))
    }

    fn backend(&self) -> Arc<dyn Backend> {
        let machines = self.machines.backend();
        match self.filesystem {
            Some(filesystem) => {
                Arc::new(RealFilesystems { machines, filesystem, user: self.user.unwrap_or(0) })
            }
            None => machines,
        }
    }

    /// Runs each scenario on each target, and prints the result table.
    fn run_all(
        &self,
        suite: &mut Suite,
        scenarios: &[Chosen],
        specs: &[ClusterSpec],
        at_once: NonZeroUsize,
    ) -> anyhow::Result<()> {
        let jobs: Vec<_> = scenarios.iter().flat_map(|it| specs.iter().map(|spec| it.job(spec))).collect();
        let is_verbose = self.verbose || matches!(scenarios, [Chosen::File(_)]);
        if is_verbose && (jobs.len() == 1 || at_once == NonZeroUsize::MIN) {
            suite.run_all(jobs, NonZeroUsize::MIN, &View::new())?;
            println!("\n{}", verdict::table(suite.record()));
        } else {
            let progress = Progress::start(specs, jobs.len(), is_verbose);
            suite.run_all(jobs, at_once, &progress)?;
            progress.finish(suite.record());
        }
        Ok(())
    }

    /// The number of scenarios that run at the same time.
    fn jobs(&self, scenarios: &[Chosen]) -> anyhow::Result<NonZeroUsize> {
        if !self.machines.hosts.is_empty() {
            ensure!(
                self.jobs.is_none_or(|jobs| jobs == NonZeroUsize::MIN),
                "--jobs must be 1 with --hosts, because all clusters use the same ports there"
            );
            return Ok(NonZeroUsize::MIN);
        }
        // Default to one job for scenario files, whose applications may use fixed ports or paths, and for Apache
        // Kafka, whose JVM start-up is CPU-heavy.
        let has_file = scenarios.iter().any(|scenario| matches!(scenario, Chosen::File(_)));
        let has_java = self.target.iter().chain(&self.upgrade_to).any(|name| *name != TargetName::Plimsoll);
        Ok(self
            .jobs
            .unwrap_or_else(|| if has_file || has_java { NonZeroUsize::MIN } else { jobs::default() }))
    }

    /// The scenarios to run. All scenario files are parsed up front, so that an invalid file is reported before
    /// anything runs.
    fn chosen(&self) -> anyhow::Result<Vec<Chosen>> {
        if self.scenarios.is_empty() && self.filesystem.is_some() && !self.all {
            return Ok(scenarios::on_filesystems().map(Chosen::BuiltIn).collect());
        }
        if self.scenarios.is_empty() {
            let chosen = scenarios::ALL.iter().filter(|scenario| self.all || scenario.tier == Tier::Default);
            return Ok(chosen.map(Chosen::BuiltIn).collect());
        }
        let built_in = self.scenarios.iter().filter(|name| scenarios::find(name).is_some());
        let mut taken: BTreeSet<String> = built_in.cloned().collect();
        let find = |name: &String| {
            if let Some(scenario) = scenarios::find(name) {
                return Ok(Chosen::BuiltIn(scenario));
            }
            let is_path = name.contains(['/', '.']) || Path::new(name).exists();
            ensure!(is_path, "no scenario is called `{name}`: see `system-tests list`");
            let mut plan = files::read(Path::new(name))?;
            // Make the name unique, because the report looks up results by scenario name.
            let mut names =
                iter::once(plan.name.clone()).chain((2..).map(|number| format!("{}-{number}", plan.name)));
            plan.name = names.find(|name| taken.insert(name.clone())).unwrap_or_default();
            Ok(Chosen::File(plan.into()))
        };
        self.scenarios.iter().map(find).collect()
    }
}

enum Chosen {
    BuiltIn(&'static Scenario),
    File(Box<Plan>),
}

impl Chosen {
    fn is_default(&self) -> bool {
        matches!(self, Self::BuiltIn(scenario) if scenario.tier == Tier::Default)
    }

    fn job<'a>(
        &'a self,
        spec: &'a ClusterSpec,
    ) -> Job<'a, impl FnOnce(&TestContext) -> anyhow::Result<()> + Send> {
        let (name, shows) = match self {
            Self::BuiltIn(scenario) => (scenario.name, scenario.shows),
            Self::File(plan) => (plan.name.as_str(), plan.description.as_str()),
        };
        let play = move |context: &TestContext| match self {
            Self::BuiltIn(scenario) => scenario.run(context),
            Self::File(plan) => Run::new(Plan::clone(plan)).run(context),
        };
        Job { name, shows, spec, is_slow: scenarios::SLOWEST.contains(&name), play }
    }
}

/// Completes the report and prints its path. Passing runs without `--report` all write to the same location, so that
/// their reports do not pile up.
fn write_report(suite: &Suite) -> anyhow::Result<()> {
    let directory = match suite.report_directory() {
        Some(directory) => {
            // The report is already written each time a scenario ends. Write it here only if the run was interrupted
            // before the first scenario ended.
            if suite.record().scenarios.is_empty() {
                suite.write_report(directory)?;
            }
            directory.to_owned()
        }
        None => {
            let directory = cargo_target_directory().unwrap_or_else(cache_dir).join("report");
            if let Err(error) = suite.write_report(&directory) {
                eprintln!("warning: there is no report, see --report: {error:#}");
                return Ok(());
            }
            directory
        }
    };
    println!("report: {}", directory.join("report.html").display());
    Ok(())
}

/// Prepares the broker implementation that `name` selects, and returns the spec for starting a cluster of it.
pub(super) fn cast(name: TargetName, view: &View) -> anyhow::Result<ClusterSpec> {
    prepare(name, Build::Complete, view)
}

fn prepare(name: TargetName, build: Build, view: &View) -> anyhow::Result<ClusterSpec> {
    let say = |line: &str| view.say(line);
    Ok(match name {
        TargetName::Plimsoll => ClusterSpec::new(Plimsoll::prepare_build(build, say)?),
        TargetName::ApacheKafka => ClusterSpec::new(ApacheKafka::prepare(say)?),
        TargetName::Mixed => {
            ClusterSpec::new(Plimsoll::prepare_build(build, say)?).under(ApacheKafka::prepare(say)?)
        }
    })
}
