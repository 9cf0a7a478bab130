//! Each deliberate broker bug fails its scenario with the expected message.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use system_tests::cluster::target::sabotage::{Sabotage, Sabotaged};
use system_tests::cluster::target::{ClusterSpec, Plimsoll};
use system_tests::engine::{Options, Suite};
use system_tests::report::TestOutcome;
use system_tests::report::view::View;
use system_tests::scenarios;

#[test]
#[ignore = "long"]
fn soak_a_broker_that_loses_records_is_caught() -> anyhow::Result<()> {
    catches(Sabotage::Loses, "one-directory-fills", "is lost")
}

#[test]
#[ignore = "long"]
fn soak_a_broker_that_reorders_records_is_caught() -> anyhow::Result<()> {
    catches(Sabotage::Reorders, "one-directory-fills", "comes after")
}

#[test]
#[ignore = "long"]
fn soak_a_broker_that_repeats_records_is_caught() -> anyhow::Result<()> {
    catches(Sabotage::Repeats, "one-directory-fills", "is there 2 times")
}

#[test]
#[ignore = "long"]
fn soak_a_broker_that_keeps_its_ballast_is_caught() -> anyhow::Result<()> {
    catches(Sabotage::KeepsBallast, "ballast", "the ballast is")
}

#[test]
#[ignore = "long"]
fn soak_a_broker_that_halts_is_caught() -> anyhow::Result<()> {
    catches(Sabotage::Halts, "every-directory-fills", "exited unexpectedly")
}

#[test]
#[ignore = "long"]
fn soak_a_broker_that_never_returns_is_caught() -> anyhow::Result<()> {
    catches(Sabotage::NeverReturns, "quota-flaps", "flood has space again: timed out")
}

fn catches(sabotage: Sabotage, name: &str, reason: &str) -> anyhow::Result<()> {
    let broker = Plimsoll::prepare(|line| eprintln!("{line}"))?;
    let program = PathBuf::from(env!("CARGO_BIN_EXE_system-tests"));
    let cast = ClusterSpec::new(Sabotaged { target: Arc::new(broker), sabotage, program });
    let patience = Duration::from_secs(60);
    let mut suite = Suite::new(Options { cast, seed: 1, patience, report: None, view: View::new() })?;
    let held = suite.run(scenarios::find(name).context("no such scenario")?)?;
    ensure!(!held, "{name} does not notice that a broker {sabotage:?}");
    let verdict = suite.record().scenarios.first().map(|scenario| &scenario.verdict);
    let found = verdict.and_then(TestOutcome::failure).unwrap_or_default();
    ensure!(found.contains(reason), "{name} notices something else:\n{found}");
    Ok(())
}

/// Each bug runs in the same short scenario, which a correct broker passes.
mod checks {
    use system_tests::clients::operator::NewTopic;
    use system_tests::clients::workload::{GroupType, Load, LoadOptions};
    use system_tests::cluster::Layout;
    use system_tests::cluster::target::sabotage::{Bug, Buggy};
    use system_tests::engine::TestContext;
    use system_tests::wait::TIMEOUT;

    use super::*;

    /// The timeout for bugs that are detected by a wait timing out.
    const SHORT_TIMEOUT: Duration = Duration::from_secs(20);

    struct Setup {
        nodes: u8,
        is_compacted: bool,
        groups: &'static [GroupType],
        timeout: Duration,
    }

    const PLAIN: Setup = Setup { nodes: 1, is_compacted: false, groups: &[], timeout: TIMEOUT };
    const COMPACTED: Setup = Setup { is_compacted: true, ..PLAIN };
    const CLASSIC: Setup = Setup { groups: &[GroupType::Classic], ..PLAIN };

    #[test]
    fn a_sound_broker_passes_with_tombstones_and_every_type_of_group() -> anyhow::Result<()> {
        let failure = run(None, &Setup { nodes: 2, groups: GroupType::ALL, ..COMPACTED })?;
        ensure!(failure.is_none(), "{failure:?}");
        Ok(())
    }

    #[test]
    fn a_lost_head_is_a_loss_though_the_log_start_has_moved() -> anyhow::Result<()> {
        finds(Bug::LosesHead, &CLASSIC, "p0#0 was acknowledged in partition 0 at offset 0")
    }

    #[test]
    fn a_lost_tail_is_a_loss() -> anyhow::Result<()> {
        finds(Bug::LosesTail, &PLAIN, "lost records in orders")
    }

    #[test]
    fn replicas_that_differ_are_found() -> anyhow::Result<()> {
        finds(Bug::Diverges, &Setup { nodes: 2, ..PLAIN }, "nodes 1 and 2 have different records at 0:0")
    }

    #[test]
    fn the_lost_last_value_of_a_key_is_found() -> anyhow::Result<()> {
        finds(Bug::DropsKey, &COMPACTED, "lost records in orders")
    }

    #[test]
    fn a_deleted_key_that_returns_is_found() -> anyhow::Result<()> {
        finds(Bug::DropsTombstones, &COMPACTED, "deleted keys that returned in orders")
    }

    #[test]
    fn a_committed_offset_that_goes_back_is_found() -> anyhow::Result<()> {
        finds(Bug::RewindsOffsets, &CLASSIC, "committed offsets that went back in orders")
    }

    #[test]
    fn a_record_that_a_consumer_group_never_gets_is_found() -> anyhow::Result<()> {
        let setup = Setup { groups: &[GroupType::Consumer], ..PLAIN };
        finds(Bug::Withholds, &setup, "group consumer never got p0#7 at 0:7")
    }

    #[test]
    #[ignore = "long"]
    fn soak_a_record_that_a_share_group_never_gets_is_found() -> anyhow::Result<()> {
        let setup = Setup { groups: &[GroupType::Share], timeout: SHORT_TIMEOUT, ..PLAIN };
        finds(Bug::Withholds, &setup, "group share never got p0#7 at 0:7")
    }

    #[test]
    #[ignore = "long"]
    fn soak_a_last_stable_offset_that_stays_behind_is_found() -> anyhow::Result<()> {
        finds(
            Bug::HoldsStableOffset,
            &Setup { timeout: SHORT_TIMEOUT, ..PLAIN },
            "the last stable offset stays at",
        )
    }

    #[test]
    #[ignore = "long"]
    fn soak_a_partition_that_takes_no_writes_is_found() -> anyhow::Result<()> {
        finds(Bug::RefusesWrites, &Setup { timeout: SHORT_TIMEOUT, ..PLAIN }, "idle-1 takes no writes")
    }

    #[test]
    #[ignore = "long"]
    fn soak_a_replica_that_does_not_rejoin_is_found() -> anyhow::Result<()> {
        let setup = Setup { nodes: 2, timeout: SHORT_TIMEOUT, ..PLAIN };
        finds(Bug::NeverRejoins, &setup, "has leader 1, replicas [1, 2] and ISR [1]")
    }

    fn finds(bug: Bug, setup: &Setup, reason: &str) -> anyhow::Result<()> {
        let failure = run(Some(bug), setup)?.with_context(|| format!("{bug:?} is not noticed"))?;
        ensure!(failure.contains(reason), "something else is noticed:\n{failure}");
        ensure!(failure.lines().count() <= 8 && failure.len() < 600, "the message is too long:\n{failure}");
        Ok(())
    }

    /// Runs the scenario with `bug`, and returns the failure message, if any.
    fn run(bug: Option<Bug>, setup: &Setup) -> anyhow::Result<Option<String>> {
        let mut cast = ClusterSpec::new(Plimsoll::prepare(|line| eprintln!("{line}"))?);
        if let Some(bug) = bug {
            cast.brokers = Arc::new(Buggy::new(cast.brokers, bug, env!("CARGO_BIN_EXE_system-tests").into()));
        }
        let options = Options { cast, seed: 1, patience: setup.timeout, report: None, view: View::new() };
        let mut suite = Suite::new(options)?;
        suite.run_as("checks", "Writes, reads and checks.", |context| play(context, setup))?;
        let verdict = suite.record().scenarios.first().map(|scenario| &scenario.verdict);
        Ok(verdict.and_then(TestOutcome::failure).map(str::to_owned))
    }

    fn play(context: &TestContext, setup: &Setup) -> anyhow::Result<()> {
        let cluster = context.cluster(&Layout::new(setup.nodes, 1))?;
        let policy = if setup.is_compacted { "compact" } else { "delete" };
        let orders = NewTopic::spread("orders", 1, setup.nodes.into());
        context
            .create(&cluster, &orders.config("cleanup.policy", policy).config("delete.retention.ms", 0))?;
        context.create(&cluster, &NewTopic::spread("idle", 2, 1))?;

        // Use small batches, so that the producer sends many requests. Some of the simulated broker bugs trigger only
        // after a certain number of Produce requests.
        let load = Load { record_bytes: 100, records_per_second: Some(1_000), ..Load::new("orders", 1) }
            .client("batch.num.messages", "5");
        let options = LoadOptions::default().tombstones(setup.is_compacted);
        let producers = context.load_with(&cluster, &load, options)?;
        let start = |group: &GroupType| context.group(&cluster, *group, group.name(), "orders", 1);
        let groups = setup.groups.iter().map(start).collect::<anyhow::Result<_>>()?;
        context.progress("records are written", &producers, 300)?;

        context.verify_with_groups(&cluster, producers.stop(), groups)?;
        context.recovers(&cluster)
    }
}
