//! Tests that a failed run exits and saves its result and logs, even if its teardown hangs.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, anyhow, ensure};
use rustix::process::{Pid, Signal, kill_process};
use system_tests::cluster::target::{ClusterSpec, Plimsoll};
use system_tests::cluster::{Cluster, Layout};
use system_tests::engine::{Options, Suite};
use system_tests::report;
use system_tests::report::view::View;
use system_tests::wait::{self, TIMEOUT, WaitError};

const RUNNER: &str = env!("CARGO_BIN_EXE_system-tests");
/// The environment variable that `blocked_teardown_has_a_deadline` sets for its child processes. It makes them hang
/// on purpose, so that the watchdog must terminate them.
const BLOCK_AFTER: &str = "BLOCK_AFTER";

#[test]
fn blocked_teardown_has_a_deadline() -> anyhow::Result<()> {
    if let Ok(cause) = std::env::var(BLOCK_AFTER) {
        return block_after(&cause);
    }
    let mut children = Vec::new();
    for (cause, expected) in [("failure", "check: on purpose"), ("signal", "interrupted after step")] {
        let directory = tempfile::tempdir()?;
        let child = Command::new(std::env::current_exe()?)
            .args(["--exact", "failed_runs::blocked_teardown_has_a_deadline"])
            .env(BLOCK_AFTER, cause)
            .env("TMPDIR", directory.path())
            .spawn()?;
        children.push((child, directory, expected));
    }
    for (mut child, directory, expected) in children {
        assert_eq!(child.wait()?.code(), Some(1));
        let report = directory.path().join("report");
        let failure = failure(&report)?;
        assert!(failure.starts_with(expected) && failure.contains("teardown did not finish"), "{failure}");
        assert!(fs::metadata(report.join("logs/blocks-plimsoll/node-1.log"))?.len() > 0);
    }
    Ok(())
}

fn block_after(cause: &str) -> anyhow::Result<()> {
    let cast = ClusterSpec::new(Plimsoll::prepare(|line| eprintln!("{line}"))?);
    let report = Some(std::env::temp_dir().join("report"));
    let mut suite = Suite::new(Options { cast, seed: 1, patience: TIMEOUT, report, view: View::new() })?;
    suite.run_as("blocks", "A scenario that never returns.", |context| {
        let _cluster = context.cluster(&Layout { plain: true, ..Layout::new(1, 1) })?;
        if cause == "signal" {
            wait::interrupt();
        } else {
            ensure!(context.step::<()>("check", || Err(anyhow!("on purpose"))).is_err());
        }
        loop {
            std::thread::park();
        }
    })?;
    Ok(())
}

#[test]
fn an_interruption_ends_the_filling_of_a_disk() -> anyhow::Result<()> {
    // An interruption is permanent, so it needs its own process.
    const IS_CHILD: &str = "IS_CHILD";
    if std::env::var_os(IS_CHILD).is_none() {
        let child = Command::new(std::env::current_exe()?)
            .args(["--exact", "failed_runs::an_interruption_ends_the_filling_of_a_disk"])
            .env(IS_CHILD, "1")
            .output()?;
        let output = String::from_utf8_lossy(&child.stdout);
        assert!(child.status.success() && output.contains("1 passed"), "{output}");
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let spec = ClusterSpec::new(Plimsoll::prepare(|line| eprintln!("{line}"))?);
    let cluster = Cluster::start(directory.path(), &Layout::new(1, 1), &spec)?;
    wait::interrupt();
    let error = cluster.disk(1, 0)?.fill().err().context("the disk was filled")?;
    assert!(matches!(error.downcast_ref(), Some(WaitError::Interrupted)), "{error:#}");
    Ok(())
}

#[test]
#[ignore = "long"]
fn long_sigterm_ends_a_run_and_leaves_only_the_report() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let report = directory.path().join("report");
    let mut runner = Command::new(RUNNER)
        .args(["exactly-once", "--verbose", "--report"])
        .arg(&report)
        .env("TMPDIR", directory.path())
        .stderr(Stdio::piped())
        .spawn()?;
    let mut lines = BufReader::new(runner.stderr.take().context("no output")?).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.contains("✓ orders are copied")));
    kill_process(Pid::from_child(&runner), Signal::TERM)?;
    lines.for_each(|line| eprintln!("{line}"));
    assert_eq!(runner.wait()?.code(), Some(2));
    assert!(failure(&report)?.ends_with("interrupted"));
    assert!(report.join("logs/exactly-once-plimsoll/node-3.log").exists());
    assert_eq!(fs::read_dir(directory.path())?.count(), 1);
    Ok(())
}

#[test]
fn a_failure_is_saved_without_the_report_option() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    // Use `true` as the broker binary: formatting succeeds, and the server then exits immediately.
    let output = Command::new(RUNNER)
        .args(["run", "ballast"])
        .env("PLIMSOLL", "true")
        .env("TMPDIR", directory.path())
        .output()?;
    assert_eq!(output.status.code(), Some(1));
    let report = fs::read_dir(directory.path())?.next().context("no report")??.path();
    assert!(String::from_utf8(output.stderr)?.contains(&report.display().to_string()));
    assert!(failure(&report)?.contains("node 1"));
    assert!(report.join("logs/ballast-plimsoll/node-1.log").exists());
    Ok(())
}

fn failure(report: &Path) -> anyhow::Result<String> {
    let scenario = report::read(report)?.scenarios.pop().context("no scenario is recorded")?;
    Ok(scenario.verdict.failure().context("the scenario did not fail")?.to_owned())
}
