//! An interrupted run cleans up after itself, and the next run cleans up after a killed one.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;

use anyhow::{Context as _, ensure};
use rustix::process::{Pid, Signal, kill_process};
use system_tests::cluster::target::{ClusterSpec, Plimsoll};
use system_tests::cluster::{Layout, Node};
use system_tests::engine::{Options, Suite};
use system_tests::report::TestOutcome;
use system_tests::report::view::View;
use system_tests::wait::{self, Probe, TIMEOUT};

#[test]
fn an_interrupted_run_leaves_nothing() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let (mut runner, broker) = start(directory.path())?;
    interrupt(&mut runner)?;
    has_ended(broker)?;
    is_empty(directory.path())
}

#[test]
fn what_a_killed_run_left_is_removed_by_the_next() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let (mut runner, broker) = start(directory.path())?;
    runner.kill()?;
    runner.wait()?;
    has_ended(broker)?;
    wait::until(TIMEOUT, || {
        let is_mounted =
            quotafs::control::mounted()?.iter().any(|(path, _)| path.starts_with(directory.path()));
        Ok(Probe::holds(!is_mounted, || "a disk is still mounted".into()))
    })?;
    let (mut runner, _) = start(directory.path())?;
    interrupt(&mut runner)?;
    is_empty(directory.path())
}

#[test]
fn a_scenario_that_panics_leaves_nothing_and_has_failed() -> anyhow::Result<()> {
    let cast = ClusterSpec::new(Plimsoll::prepare(|line| eprintln!("{line}"))?);
    let options = Options { cast, seed: 1, patience: TIMEOUT, report: None, view: View::silent() };
    let mut suite = Suite::new(options)?;
    let left = Mutex::new(None);
    let held = suite.run_as("panics", "A scenario that panics.", |context| {
        let cluster = context.cluster(&Layout::new(1, 1))?;
        let process = cluster.nodes().first().and_then(Node::process_id).context("no process")?;
        *left.lock().unwrap() = Some((process, cluster.disk(1, 0)?.path().to_owned()));
        panic!("on purpose")
    })?;
    let (process, disk) = left.into_inner()?.context("the cluster did not start")?;
    has_ended(process)?;
    ensure!(!disk.exists(), "{} is left", disk.display());
    let verdict = suite.record().scenarios.first().map(|scenario| scenario.verdict.clone());
    ensure!(!held && verdict == Some(TestOutcome::Failed("panicked: on purpose".into())), "{verdict:?}");
    Ok(())
}

/// Starts a one-node cluster with all its files in `directory`. Returns the runner and the broker's process.
fn start(directory: &Path) -> anyhow::Result<(Child, u32)> {
    let mut runner = Command::new(env!("CARGO_BIN_EXE_system-tests"))
        .args(["up", "--nodes", "1", "--directories", "1"])
        .env("TMPDIR", directory)
        .stdout(Stdio::piped())
        .spawn()?;
    let output = BufReader::new(runner.stdout.take().context("no output")?);
    let mut broker = None;
    for line in output.lines() {
        let line = line?;
        if let Some((_, rest)) = line.split_once("process ") {
            broker = rest.split(',').next().and_then(|id| id.parse().ok());
        }
        if line.starts_with("Ctrl-C") {
            return Ok((runner, broker.context("no process is named")?));
        }
    }
    anyhow::bail!("the cluster did not start: {}", runner.wait()?)
}

fn interrupt(runner: &mut Child) -> anyhow::Result<()> {
    kill_process(Pid::from_child(runner), Signal::INT)?;
    ensure!(runner.wait()?.success(), "the runner did not end in good order");
    Ok(())
}

fn has_ended(process: u32) -> anyhow::Result<()> {
    let path = format!("/proc/{process}");
    Ok(wait::until(TIMEOUT, || {
        Ok(Probe::holds(!Path::new(&path).exists(), || "the broker lives on".into()))
    })?)
}

fn is_empty(directory: &Path) -> anyhow::Result<()> {
    let left: Vec<_> = std::fs::read_dir(directory)?.flatten().map(|entry| entry.path()).collect();
    ensure!(left.is_empty(), "left behind: {left:?}");
    Ok(())
}
