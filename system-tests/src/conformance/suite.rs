//! Runs the conformance suite: selects the tests, starts the brokers and reports the differences.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};

use super::broker::{Broker, Process};
use super::finding::{self, Finding, Lists};
use super::listed::List;
use super::recording::Recordings;
use super::runner::{Implementation, Runner, Source};
use super::script::{Library, Scope, Sequence};
use super::worker::{self, Jobs, Worker};
use crate::cluster::Layout;
use crate::cluster::target::{ApacheKafka, ClusterSpec, Plimsoll};
use crate::wait::{self, Probe};

/// The maximum number of concurrent Plimsoll clusters. Cluster tests spend most of their time waiting.
const MAX_CLUSTERS: usize = 4;

#[derive(Debug)]
pub(crate) struct Options {
    /// The directory that contains the test cases, Kafka's recorded responses and the allowed differences.
    pub(crate) directory: PathBuf,
    /// The tests to run: area names, case names or `generated/SEED`. If `names`, `files` and `seeds` are all
    /// empty, all non-generated cases run.
    pub(crate) names: Vec<String>,
    /// Additional test case files to run.
    pub(crate) files: Vec<PathBuf>,
    pub(crate) seeds: Range<u64>,
    /// The indexes of the steps to run in each test. If empty, all steps run.
    pub(crate) steps: Vec<usize>,
    /// The address of an already running Apache Kafka broker, started by the `serve` subcommand.
    pub(crate) kafka: Option<SocketAddr>,
    pub(crate) jobs: usize,
    pub(crate) shrinks: bool,
    pub(crate) is_strict: bool,
    pub(crate) is_verbose: bool,
}

pub(crate) struct Suite {
    options: Options,
    cases: Vec<Sequence>,
    selected: Vec<Sequence>,
}

impl Suite {
    pub(crate) fn load(options: Options) -> anyhow::Result<Self> {
        let files = [super::files_in(&options.directory.join("cases"))?, options.files.clone()].concat();
        let library = Library::read(&files)?;
        let cases = library.cases()?;
        let selected = select(&options, &library, &cases)?;
        Ok(Self { options, cases, selected })
    }

    /// Compares Plimsoll's responses with Kafka's recorded responses. Returns whether they agree.
    pub(crate) fn replay(&self) -> anyhow::Result<bool> {
        let recordings = Recordings::read(&self.options.directory.join("recorded"))?;
        self.selected.iter().try_for_each(|sequence| recordings.outcomes(sequence).map(drop))?;
        self.compare_with(Source::Recorded(&recordings))
    }

    /// Compares Plimsoll with a running Apache Kafka. Returns whether they agree.
    pub(crate) fn compare(&self) -> anyhow::Result<bool> {
        let (kafka, _process) = self.kafka()?;
        self.compare_with(Source::Live(&kafka))
    }

    /// Runs each case twice on Kafka, and records the responses if both runs agree. Returns whether every case was
    /// recorded.
    pub(crate) fn record(&self) -> anyhow::Result<bool> {
        let is_lasting = self.options.files.is_empty() && !self.selected.iter().any(Sequence::is_generated);
        ensure!(is_lasting, "only the written cases in {} can be recorded", self.options.directory.display());

        let directory = self.options.directory.join("recorded");
        let mut recordings = Recordings::read(&directory)?;
        let (kafka, _process) = self.kafka()?;
        let sequences: Vec<_> = self.selected.iter().collect();
        let new_runner = || Runner::new(Source::Live(&kafka));
        let mut is_complete = true;
        let jobs = self.jobs(Source::Live(&kafka));

        // Return a case's error as its result instead of aborting the run, so that the other cases' responses, which
        // can take many minutes to record, are still saved. Only an interrupt aborts the run.
        let run_twice = |runner: &mut Runner<'_>, case: &Sequence| match runner.run_twice(case) {
            Err(error) if wait::is_interrupted() => Err(error),
            result => Ok(result),
        };
        for (case, result) in worker::for_each(&sequences, jobs, new_runner, run_twice)? {
            let reason = match result {
                Ok((outcomes, None)) => {
                    recordings.insert(case, &outcomes);
                    continue;
                }
                Ok((_, Some(change))) => {
                    format!("Kafka's response varies, or never meets the condition, at {change}")
                }
                Err(error) => format!("{error:#}"),
            };
            println!("NOT RECORDED {}: {reason}", case.name);
            is_complete = false;
        }

        recordings.write(&directory, &self.cases)?;
        Ok(is_complete)
    }

    /// Leaves Apache Kafka running until Ctrl-C.
    pub(crate) fn serve(&self) -> anyhow::Result<bool> {
        let process = self.start_node(&prepare_kafka()?).context("starting Apache Kafka")?;
        println!("Apache Kafka is running: pass `--kafka {}`. Ctrl-C stops it.", process.address()?);
        let death = wait::until(Duration::MAX, || {
            Ok(process.cluster.death().map_or_else(|| Probe::NotYet(String::new()), Probe::Ready))
        });
        Ok(death.inspect(|death| println!("{death}")).is_err())
    }

    fn start_node(&self, spec: &ClusterSpec) -> anyhow::Result<Process> {
        Process::start(spec, Layout::new(1, 2), &[self.options.directory.join("server.properties")])
    }

    /// Starts a standalone broker, unless every selected test runs on its own cluster.
    fn launch(&self, spec: ClusterSpec) -> anyhow::Result<(Implementation<'_>, Option<Process>)> {
        let needs_node = self.selected.iter().any(|sequence| sequence.scope != Scope::Cluster);
        let process = needs_node.then(|| self.start_node(&spec)).transpose()?;
        let node = process.as_ref().map(|process| Broker::connect(process.address()?)).transpose()?;
        Ok((Implementation { node, spec: Some(spec), directory: &self.options.directory }, process))
    }

    fn kafka(&self) -> anyhow::Result<(Implementation<'_>, Option<Process>)> {
        let Some(address) = self.options.kafka else {
            return self.launch(prepare_kafka()?).context("starting Apache Kafka");
        };

        let node = Some(Broker::connect(address)?);
        let needs_cluster = self.selected.iter().any(|sequence| sequence.scope == Scope::Cluster);
        let spec = needs_cluster.then(prepare_kafka).transpose()?;
        Ok((Implementation { node, spec, directory: &self.options.directory }, None))
    }

    /// The concurrency limits. Only one Kafka cluster runs at a time, because each needs three JVMs.
    fn jobs(&self, kafka: Source<'_>) -> Jobs {
        let on_clusters = match kafka {
            Source::Live(_) => 1,
            Source::Recorded(_) => self.options.jobs.min(MAX_CLUSTERS),
        };
        Jobs { on_node: self.options.jobs, on_clusters }
    }

    fn compare_with(&self, kafka: Source<'_>) -> anyhow::Result<bool> {
        let directory = &self.options.directory;
        let mut lists =
            Lists { intended: List::read(&directory.join("intended-differences.md"))?, ..Lists::default() };
        if !self.options.is_strict {
            lists.known_faults = List::read(&directory.join("known-faults.md"))?;
        }

        let target = Plimsoll::prepare(|line| eprintln!("{line}"))?;
        let (plimsoll, process) = self.launch(ClusterSpec::new(target)).context("starting Plimsoll")?;
        let new_worker = || Worker {
            kafka: Runner::new(kafka),
            plimsoll: Runner::new(Source::Live(&plimsoll)),
            lists: &lists,
        };
        let failed = self.find_and_report(self.jobs(kafka), new_worker).map_err(|error| {
            match process.as_ref().and_then(|process| process.cluster.death()) {
                Some(death) => error.context(death),
                None => error,
            }
        })?;

        let ran_all_cases =
            self.cases.iter().all(|case| self.selected.iter().any(|other| other.name == case.name));
        let stale: Vec<_> =
            lists.intended.unused().chain(lists.known_faults.unused()).filter(|_| ran_all_cases).collect();
        stale
            .iter()
            .for_each(|origin| println!("STALE {origin}: no case differs like this any more; remove it"));
        Ok(failed == 0 && stale.is_empty())
    }

    /// Runs the test sequences and prints their differences from Kafka, grouped by cause. Returns the number of
    /// sequences that differ.
    fn find_and_report<'a>(
        &self,
        jobs: Jobs,
        new_worker: impl Fn() -> Worker<'a> + Sync,
    ) -> anyhow::Result<usize> {
        let is_verbose = self.options.is_verbose;
        let sequences: Vec<_> = self.selected.iter().collect();
        let results = worker::for_each(&sequences, jobs, &new_worker, |worker, sequence| {
            let started = Instant::now();
            let result = worker.check(sequence, is_verbose);
            let outcome = match &result {
                Ok(findings) if findings.is_empty() => "agrees".into(),
                Ok(_) => "differs".into(),
                // Abort the run on an I/O error, because an unreachable broker would fail all remaining sequences
                // too.
                Err(error) if wait::is_interrupted() || error.is::<io::Error>() => return result.map(Some),
                Err(error) => format!("FAILED: {error:#}"),
            };
            eprintln!("{:5.1} s  {} {outcome}", started.elapsed().as_secs_f64(), sequence.name);
            Ok(result.ok())
        })?;

        let failed =
            results.iter().filter(|(_, found)| found.as_ref().is_none_or(|found| !found.is_empty())).count();
        let mut causes = group_by_cause(results.into_iter().filter_map(|(_, findings)| findings).flatten());
        if self.options.shrinks && self.options.steps.is_empty() {
            self.shrink(&mut causes, jobs, &new_worker)?;
        }

        for (first, others) in causes.iter().filter_map(|findings| findings.split_first()) {
            println!("{}", finding::report(first, others));
        }
        let steps: usize = sequences.iter().map(|sequence| sequence.steps.len()).sum();
        println!(
            "{} sequences, {steps} steps: {failed} sequences differ, in {} ways",
            sequences.len(),
            causes.len()
        );
        Ok(failed)
    }

    /// For each distinct cause of differences, minimizes the first generated sequence that showed it.
    fn shrink<'a>(
        &self,
        causes: &mut [Vec<Finding>],
        jobs: Jobs,
        new_worker: impl Fn() -> Worker<'a> + Sync,
    ) -> anyhow::Result<()> {
        let firsts = causes.iter_mut().filter_map(|findings| findings.first_mut());
        let mut firsts: BTreeMap<_, _> = firsts.map(|first| (first.sequence.clone(), first)).collect();
        let is_first = |sequence: &&Sequence| sequence.is_generated() && firsts.contains_key(&sequence.name);
        let sequences: Vec<_> = self.selected.iter().filter(is_first).collect();
        let shrunk = worker::for_each(&sequences, jobs, new_worker, |worker, sequence| {
            worker.shrink(sequence, firsts.get(&sequence.name).context("the sequence has no finding")?)
        })?;
        for (sequence, needed) in shrunk {
            firsts.entry(sequence.name.clone()).and_modify(|first| first.needed = needed);
        }
        Ok(())
    }
}

fn prepare_kafka() -> anyhow::Result<ClusterSpec> {
    Ok(ClusterSpec::new(ApacheKafka::prepare(|line| eprintln!("{line}"))?))
}

/// Groups findings in the order in which their causes first appear.
fn group_by_cause(findings: impl Iterator<Item = Finding>) -> Vec<Vec<Finding>> {
    let mut groups: Vec<Vec<Finding>> = Vec::new();
    for finding in findings {
        match groups.iter_mut().find(|group| group.first().is_some_and(|first| first.cause == finding.cause))
        {
            Some(group) => group.push(finding),
            None => groups.push(vec![finding]),
        }
    }
    groups
}

fn select(options: &Options, library: &Library, cases: &[Sequence]) -> anyhow::Result<Vec<Sequence>> {
    let areas =
        options.files.iter().filter_map(|file| Some(file.file_stem()?.to_string_lossy().into_owned()));
    let names: Vec<_> = options.names.iter().cloned().chain(areas).collect();
    if names.is_empty() && options.seeds.is_empty() {
        return Ok(cases.to_vec());
    }

    let mut selected = Vec::new();
    for name in &names {
        let before = selected.len();
        match name.strip_prefix("generated/").and_then(|seed| seed.parse().ok()) {
            Some(seed) => selected.push(library.generate(seed)?),
            None => selected.extend(cases.iter().filter(|case| case.is_named(name)).cloned()),
        }
        ensure!(selected.len() > before, "`{name}` is not an area, area/case or generated/SEED");
    }
    for seed in options.seeds.clone() {
        selected.push(library.generate(seed)?);
    }

    for sequence in selected.iter_mut().filter(|_| !options.steps.is_empty()) {
        let step =
            |at: &usize| sequence.steps.get(*at).cloned().with_context(|| format!("there is no step {at}"));
        sequence.steps = options.steps.iter().map(step).collect::<anyhow::Result<_>>()?;
    }
    Ok(selected)
}
