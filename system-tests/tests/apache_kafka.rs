//! Each disk-full scenario fails on Apache Kafka for its expected reason. Needs Java, and Kafka's jars or
//! Maven.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use system_tests::cluster::target::{ApacheKafka, ClusterSpec};
use system_tests::engine::{Options, Suite};
use system_tests::report::TestOutcome;
use system_tests::report::view::View;
use system_tests::scenarios;

/// The expected failure message when Apache Kafka exits because its last log directory is full.
const EXITS: &str = "exited unexpectedly";

/// Each scenario, with a part of its failure message on Apache Kafka.
const REASONS: &[(&str, &str)] = &[
    // Apache Kafka does not free a deleted topic's space in a full log directory.
    ("one-directory-fills", "the space is back: timed out"),
    ("ballast", "the ballast is there"),
    ("every-directory-fills", EXITS),
    ("every-broker-fills", EXITS),
    ("leaders-move", EXITS),
    ("retention-frees", EXITS),
    ("delete-records-frees", EXITS),
    ("quota-flaps", EXITS),
    ("restart-while-full", EXITS),
    ("files-used-up", EXITS),
    ("coordinators-fill", EXITS),
    ("transactions-survive", EXITS),
];

#[test]
#[ignore = "long"]
fn soak_apache_kafka_fails_each_scenario_for_the_expected_reason() -> anyhow::Result<()> {
    let cast = ClusterSpec::new(ApacheKafka::prepare(|line| eprintln!("{line}"))?);
    let patience = Duration::from_secs(90);
    let mut suite = Suite::new(Options { cast, seed: 1, patience, report: None, view: View::new() })?;
    for (name, reason) in REASONS {
        let held = suite.run(scenarios::find(name).with_context(|| format!("there is no {name}"))?)?;
        let verdict = suite.record().scenarios.last().map(|scenario| &scenario.verdict);
        let found = verdict.and_then(TestOutcome::failure).unwrap_or_default();
        ensure!(!held && found.contains(reason), "{name} says something else of Apache Kafka:\n{found}");
    }
    Ok(())
}
