//! A broker that is broken on purpose is caught by the scenario that is there for it, and for the reason that
//! it names.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use system_tests::report::TestOutcome;
use system_tests::sabotage::{Sabotage, Sabotaged};
use system_tests::scenario::{self, Options, Suite};
use system_tests::target::{ClusterSpec, Plimsoll};
use system_tests::view::View;

#[test]
fn soak_a_broker_that_loses_records_is_caught() -> anyhow::Result<()> {
    catches(Sabotage::Loses, "one-directory-fills", "is lost")
}

#[test]
fn soak_a_broker_that_reorders_records_is_caught() -> anyhow::Result<()> {
    catches(Sabotage::Reorders, "one-directory-fills", "comes after")
}

#[test]
fn soak_a_broker_that_repeats_records_is_caught() -> anyhow::Result<()> {
    catches(Sabotage::Repeats, "one-directory-fills", "is there 2 times")
}

#[test]
fn soak_a_broker_that_keeps_its_ballast_is_caught() -> anyhow::Result<()> {
    catches(Sabotage::KeepsBallast, "ballast", "the ballast is")
}

#[test]
fn soak_a_broker_that_halts_is_caught() -> anyhow::Result<()> {
    catches(Sabotage::Halts, "every-directory-fills", "exited unexpectedly")
}

#[test]
fn soak_a_broker_that_never_returns_is_caught() -> anyhow::Result<()> {
    catches(Sabotage::NeverReturns, "quota-flaps", "flood has space again: timed out")
}

fn catches(sabotage: Sabotage, name: &str, reason: &str) -> anyhow::Result<()> {
    let broker = Plimsoll::prepare(|line| eprintln!("{line}"))?;
    let program = PathBuf::from(env!("CARGO_BIN_EXE_system-tests"));
    let cast = ClusterSpec::new(Sabotaged { target: Arc::new(broker), sabotage, program });
    let patience = Duration::from_secs(60);
    let mut suite = Suite::new(Options { cast, seed: 1, patience, report: None, view: View::new() })?;
    let held = suite.run(scenario::find(name).context("no such scenario")?)?;
    ensure!(!held, "{name} does not notice that a broker {sabotage:?}");
    let verdict = suite.record().scenarios.first().map(|scenario| &scenario.verdict);
    let found = verdict.and_then(TestOutcome::failure).unwrap_or_default();
    ensure!(found.contains(reason), "{name} notices something else:\n{found}");
    Ok(())
}
