//! The verdict on an application that has ended before the final checks.

use std::fs;
use std::process::Command;

use system_tests::report;

const COMMON: &str = r#"
cluster = { nodes = 1, directory_size = "64MiB" }
topic = [{ name = "orders" }, { name = "invoices" }]
expectation = [{ input = "orders", output = "invoices", group = "billing", match = "json:id", output_match = "json:order.id" }]
"#;
const BILLING: &str = r#"application = [{ name = "billing", command = 'exec "$SYSTEM_TESTS" example-application {bootstrap}' }]"#;

/// Returns the reason of the failure, and `junit.xml`.
fn failure(application: &str, records: u32, steps: &str) -> (String, String) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let input = format!(
        r#"input = [{{ topic = "orders", records = {records}, rate = 100, value = '{{"id": {{id}}, "amount": 25}}' }}]"#
    );
    fs::write(path.join("test.toml"), format!("{COMMON}{input}\n{application}\nstep = [{steps}]")).unwrap();
    let runner = std::path::Path::new(env!("CARGO_BIN_EXE_system-tests"));
    let status = Command::new(runner)
        .args(["run", "test.toml", "--report", "report"])
        .current_dir(path)
        .env("TMPDIR", path)
        .env("ADMIN", runner.with_file_name("plimsoll"))
        .status();
    assert_eq!(status.unwrap().code(), Some(1));
    let verdict = report::read(&path.join("report")).unwrap().scenarios.remove(0).verdict;
    (verdict.failure().unwrap().to_owned(), fs::read_to_string(path.join("report/junit.xml")).unwrap())
}

#[test]
fn input_after_a_kill_is_unprocessed_and_not_lost() {
    let steps = r#"{ do = "kill-application", application = "billing" }"#;
    let (reason, _) = failure(BILLING, 300, steps);
    assert!(reason.contains("unprocessed") && !reason.contains("lost: "), "{reason}");
}

#[test]
fn output_that_a_program_has_deleted_is_lost() {
    let steps = r#"{ wait = "written", topic = "orders" }, { wait = "processed", topic = "orders" },
        { do = "run", command = '"$ADMIN" topic trim invoices --before end --yes -b {bootstrap}' }"#;
    let (reason, _) = failure(BILLING, 50, steps);
    assert!(reason.contains("were read earlier, and are gone at the end"), "{reason}");
}

#[test]
fn junit_has_no_control_characters() {
    let application =
        r#"application = [{ name = "billing", command = "printf '\\033[31mred\\033[0m \\001<b>'; exit 1" }]"#;
    let (_, junit) = failure(application, 50, r#"{ wait = "finished", application = "billing" }"#);
    assert!(junit.contains("red") && junit.contains("&lt;b&gt;"), "{junit}");
    assert!(!junit.contains(|found: char| found.is_control() && found != '\n'), "{junit:?}");
}
