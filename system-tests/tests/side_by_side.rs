//! Tests running scenarios in parallel with `run --jobs`, and the output that such a run prints.

use std::fs;
use std::path::Path;
use std::process::Command;

use system_tests::report;

/// Writes a scenario file that passes only if the scenario `other` runs at the same time.
fn rendezvous_scenario(directory: &Path, name: &str, other: &str) {
    let directory_name = directory.display();
    let text = format!(
        r#"
        version = 1

        [cluster]
        nodes = 1

        [[step]]
        do = "run"
        command = "cd '{directory_name}'; touch {name}.began; until [ -e {other}.began ]; do sleep 0.1; done"
        "#
    );
    fs::write(directory.join(format!("{name}.toml")), text).unwrap();
}

/// Runs `system-tests` and returns its exit code, standard output and standard error.
fn run(directory: &Path, arguments: &str) -> (Option<i32>, String, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_system-tests"))
        .args(arguments.split_whitespace())
        .current_dir(directory)
        .env("TMPDIR", directory)
        .output()
        .unwrap();
    (
        output.status.code(),
        String::from_utf8(output.stdout).unwrap(),
        String::from_utf8(output.stderr).unwrap(),
    )
}

#[test]
fn scenarios_run_at_the_same_time_and_only_a_failure_shows_its_steps() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    rendezvous_scenario(directory, "first", "second");
    rendezvous_scenario(directory, "second", "first");
    let failing = "version = 1\n[cluster]\nnodes = 1\n[[step]]\ndo = \"run\"\ncommand = \"exit 3\"\n";
    fs::write(directory.join("fails.toml"), failing).unwrap();

    let (code, stdout, stderr) =
        run(directory, "run first.toml fails.toml second.toml --jobs 2 --report out");

    assert_eq!(code, Some(1), "{stdout}{stderr}");
    for (name, verdict) in [("first", "passed"), ("fails", "FAILED"), ("second", "passed")] {
        let rows = stdout.lines().filter(|line| line.split_whitespace().take(2).eq([name, verdict]));
        assert_eq!(rows.count(), 1, "{stdout}");
    }
    assert!(stderr.contains("exit 3") && !stderr.contains("began"), "{stderr}");
    assert_eq!(stdout.lines().last(), Some("report: out/report.html"));

    // The report keeps the given order, although the failing scenario ended first.
    let record = report::read(&directory.join("out")).unwrap();
    assert_eq!(Vec::from_iter(record.scenarios.iter().map(|it| &it.name)), ["first", "fails", "second"]);
}

#[test]
fn verbose_steps_name_their_scenario_and_a_report_is_always_written() {
    let directory = tempfile::tempdir().unwrap();
    let (code, stdout, stderr) = run(directory.path(), "run ballast ballast --jobs 2 --verbose");

    assert_eq!(code, Some(0), "{stdout}{stderr}");
    assert_eq!(stderr.matches("ballast: ✓ start 1 node").count(), 2, "{stderr}");
    let page = stdout.lines().last().unwrap().strip_prefix("report: ").unwrap();
    assert!(Path::new(page).is_file(), "{page}");
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
}

#[test]
fn several_jobs_on_the_same_hosts_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    let (code, _, stderr) = run(directory.path(), "run ballast --hosts 127.0.0.1 --jobs 2");
    assert!(code == Some(2) && stderr.contains("--jobs must be 1 with --hosts"), "{stderr}");
}
