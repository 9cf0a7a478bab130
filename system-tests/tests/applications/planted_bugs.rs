//! Each example application must fail with the expected message when its deliberate bug is enabled, and pass
//! otherwise.

use std::fs;
use std::process::Command;

use system_tests::report::{self, TestOutcome};

fn example(bug: &str) -> String {
    fs::read_to_string(format!("{}/examples/applications/{bug}.toml", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

fn run(scenario: &str, options: &[&str]) -> TestOutcome {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    fs::write(path.join("test.toml"), scenario).unwrap();

    let status = Command::new(env!("CARGO_BIN_EXE_system-tests"))
        .args(["run", "test.toml", "--report", "report"])
        .args(options)
        .current_dir(path)
        .env("TMPDIR", path)
        .status()
        .unwrap();

    let verdict = report::read(&path.join("report")).unwrap().scenarios.remove(0).verdict;
    assert_eq!(status.code(), Some(verdict.failure().is_some().into()));
    let page = fs::read_to_string(path.join("report/report.html")).unwrap();
    for text in ["input, 200 records", "lag of group billing", "Last output of application billing", "wrote "]
    {
        assert!(page.contains(text), "the report lacks {text:?}");
    }
    verdict
}

fn assert_fails(bug: &str, finding: &str) {
    let verdict = run(&example(bug), &[]);
    let reason = verdict.failure().expect("the bug was not found");

    assert!(reason.starts_with("expect that every record of orders is in invoices"), "{reason}");
    for kind in ["lost", "duplicated", "reordered", "unmatched"] {
        assert_eq!(reason.contains(&format!("{kind}: ")), kind == finding, "{reason}");
    }
}

fn assert_passes_without(bug: &str, options: &[&str]) {
    assert_eq!(run(&example(bug).replace(&format!("--bug {bug}"), ""), options), TestOutcome::Held);
}

#[test]
fn committing_before_processing_loses_records() {
    assert_fails("commit-before-processing", "lost");
}

#[test]
fn committing_after_processing_passes() {
    assert_passes_without("commit-before-processing", &[]);
}

#[test]
fn retrying_without_idempotence_duplicates_records() {
    assert_fails("retry-without-idempotence", "duplicated");
}

/// Runs with `--secure`, to also test client fault injection on a SASL_SSL cluster.
#[test]
fn retrying_with_idempotence_passes() {
    assert_passes_without("retry-without-idempotence", &["--secure"]);
}

#[test]
fn ignoring_delivery_errors_loses_records() {
    assert_fails("ignore-delivery-errors", "lost");
}

#[test]
fn resending_after_delivery_errors_passes() {
    assert_passes_without("ignore-delivery-errors", &[]);
}

#[test]
fn output_that_the_scenario_deletes_while_it_is_written_is_not_lost() {
    let delete = "\n[[step]]\nafter = '200ms'\ndo = 'delete-records'\ntopic = 'invoices'\n";
    let scenario = example("commit-before-processing").replace("--bug commit-before-processing", "");
    assert_eq!(run(&(scenario + &delete.repeat(8)), &[]), TestOutcome::Held);
}
