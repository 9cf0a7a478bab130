//! Pausing and restarting applications, in a scenario file and under `soak`.

use std::fs;
use std::path::Path;
use std::process::Command;

/// Runs the runner on `scenario`, which is saved as `test.toml`. Returns its exit code and all that it printed.
fn run(directory: &Path, scenario: &str, arguments: &str) -> (Option<i32>, String) {
    fs::write(directory.join("test.toml"), scenario).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_system-tests"))
        .args(arguments.split(' '))
        .current_dir(directory)
        .env("TMPDIR", directory)
        .output()
        .unwrap();
    (output.status.code(), String::from_utf8([output.stderr, output.stdout].concat()).unwrap())
}

#[test]
fn a_paused_application_stands_still_and_one_that_exits_starts_again() {
    let scenario = r#"
        cluster.nodes = 1
        application = [
          { name = "clock", command = "echo up; while :; do echo >>ticks; sleep 0.01; done" },
          { name = "flaky", command = "echo >>starts; [ $(wc -l <starts) = 3 ] && echo third && exec sleep 600", restart = true },
        ]
        step = [
          { wait = "output", application = "clock", contains = "up" },
          { do = "pause-application", application = "clock" },
          { after = "1s", do = "run", command = "rm -f ticks" },
          { expect = "command", command = "test ! -e ticks", for = "1s" },
          { do = "resume-application", application = "clock" },
          { wait = "command", command = "test -e ticks" },
          { wait = "output", application = "flaky", contains = "third" },
          { do = "pause-application", application = "clock" },
        ]"#;
    let (code, text) = run(tempfile::tempdir().unwrap().path(), scenario, "run test.toml --report out");
    assert_eq!((code, text.matches("flaky exited, and starts again").count()), (Some(0), 2), "{text}");
}

#[test]
fn an_application_that_fails_at_every_start_fails_the_scenario() {
    let scenario = "cluster.nodes = 1\napplication = [{ name = 'shop', command = 'echo no database; exit 1', restart = true }]";
    let (code, text) = run(tempfile::tempdir().unwrap().path(), scenario, "run test.toml --timeout 10s");
    assert!(code == Some(1) && text.contains("it keeps exiting: \"no database\""), "{text}");
}

const NOT_FENCED: &str = include_str!("../../examples/applications/not-fenced.toml");
const SOAK: &str = "soak test.toml --only application-pause --seed 5 --runs 1 --events 2 --no-shrink";

#[test]
#[ignore = "long"]
fn long_an_application_that_is_not_fenced_fails_under_soak() {
    let directory = tempfile::tempdir().unwrap();
    let (code, text) = run(directory.path(), NOT_FENCED, SOAK);
    assert!(code == Some(1) && text.contains("duplicated: "), "{text}");
    let saved = fs::read_to_string(directory.path().join("soak/seed-5.toml")).unwrap();
    assert!(saved.contains("pause-application") && saved.contains("working_directory"), "{saved}");
}

#[test]
#[ignore = "long"]
fn long_a_fenced_application_passes_under_soak() {
    let (code, text) =
        run(tempfile::tempdir().unwrap().path(), &NOT_FENCED.replace(" --bug not-fenced", ""), SOAK);
    assert!(code == Some(0) && text.contains("runs with each fault: application-pause 1"), "{text}");
}
