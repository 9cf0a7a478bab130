//! Tests the `soak` subcommand, and the check that fails a built-in scenario if one of its fault rules never fired.

use std::fs;
use std::process::Command;

use quotafs::fault::{Effect, Rule};
use system_tests::cluster::Layout;
use system_tests::cluster::target::{ClusterSpec, Plimsoll};
use system_tests::engine::{Options, Scenario, Suite, Tier};
use system_tests::report::view::View;
use system_tests::wait::TIMEOUT;

/// Runs `soak` with a list of known failures. Returns its exit code and everything that it printed.
fn soak(known: &str, arguments: &str) -> anyhow::Result<(Option<i32>, String)> {
    let directory = tempfile::tempdir()?;
    fs::write(directory.path().join("known"), known)?;
    let output = Command::new(env!("CARGO_BIN_EXE_system-tests"))
        .args(["soak", "--known-failures", "known"])
        .args(arguments.split(' '))
        .current_dir(&directory)
        .output()?;
    Ok((output.status.code(), String::from_utf8([output.stderr, output.stdout].concat())?))
}

#[test]
fn seeds_are_selected_by_their_features() -> anyhow::Result<()> {
    let (code, text) = soak("", "--print --seed 0 --with five-nodes,unmounted-store")?;
    assert!(code == Some(0) && text.contains("nodes = 5") && text.contains("-store\""), "{text}");

    let (code, text) = soak("soak crash Fails.", "--print --with crash")?;
    assert!(code == Some(2) && text.contains("are among the known failures"), "{text}");
    Ok(())
}

#[test]
#[ignore = "long"]
fn soak_a_known_failure_that_passes_is_noticed() -> anyhow::Result<()> {
    let (code, text) = soak("soak one-node+combined-controllers+settings Fails.", "--recheck")?;
    assert!(code == Some(1) && text.contains("delete it from the known failures"), "{text}");
    Ok(())
}

#[test]
fn a_rule_that_never_fired_fails_a_built_in_scenario() -> anyhow::Result<()> {
    let scenario = Scenario {
        name: "mistyped",
        shows: "A rule matches nothing.",
        tier: Tier::Default,
        play: |context| {
            let cluster = context.cluster(&Layout::new(1, 1))?;
            cluster.disk(1, 0)?.set_faults([Rule::new("laggy", Effect::DelayMs(1)).at("order-*/*.log")])
        },
    };
    let cast = ClusterSpec::new(Plimsoll::prepare(|_| ())?);
    let mut suite =
        Suite::new(Options { cast, seed: 0, patience: TIMEOUT, report: None, view: View::new() })?;

    assert!(!suite.run(&scenario)?);
    assert!(suite.record().scenarios[0].verdict.failure().unwrap().contains("`laggy`: it never fired"));
    Ok(())
}
