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
          { name = "flaky", command = "echo >>starts; echo start $(wc -l <starts); [ $(wc -l <starts) = 3 ] && echo third && exec sleep 600", restart = true },
        ]
        step = [
          { wait = "output", application = "clock", contains = "up" },
          { do = "pause-application", application = "clock" },
          { after = "1s", do = "run", command = "rm -f ticks" },
          { expect = "command", command = "test ! -e ticks", for = "1s" },
          { do = "resume-application", application = "clock" },
          { wait = "command", command = "test -e ticks" },
          { wait = "output", application = "flaky", contains = "third" },
          { expect = "output", application = "flaky", contains = "start 1" },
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
const SOAK: &str = "soak test.toml --only application-pause --seed 5 --runs 1 --events 3 --no-shrink";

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

#[test]
fn a_killed_application_has_not_finished() {
    let scenario = "cluster.nodes = 1
        application = [{ name = 'job', command = 'exec sleep 600' }]
        step = [{ do = 'kill-application', application = 'job' }, { wait = 'finished', application = 'job' }]";
    let (code, text) = run(tempfile::tempdir().unwrap().path(), scenario, "run test.toml");
    assert!(code == Some(1) && text.contains("it has ended with signal: 9"), "{text}");
}

#[test]
fn a_script_on_a_disk_stays_there_and_ends_at_its_timeout() {
    let scenario = "cluster.nodes = 1
        step = [
          { do = 'run-on-disk', node = 1, command = 'true & test -e meta.properties' },
          { do = 'run-on-disk', node = 1, command = 'sleep 600; true', timeout = '1s' },
        ]";
    let (code, text) = run(tempfile::tempdir().unwrap().path(), scenario, "run test.toml");
    assert!(
        code == Some(1) && text.contains("✓ run-on-disk") && text.contains("timed out after 1 s"),
        "{text}"
    );
}

#[test]
fn the_children_of_an_application_end_with_a_killed_runner() {
    let directory = tempfile::tempdir().unwrap();
    // The shell's parent is the runner. `cat` ends when the last process that holds the FIFO has ended.
    let scenario = "cluster.nodes = 1
        application = [{ name = 'shop', command = 'exec 3>alive; sleep 600 & until [ -e go ]; do sleep 0.1; done; kill -KILL $PPID; wait' }]
        step = [{ do = 'run', command = 'touch go' }, { do = 'sleep', for = '10m' }]";
    assert!(Command::new("mkfifo").arg(directory.path().join("alive")).status().unwrap().success());
    let mut cat =
        Command::new("timeout").args(["120", "cat", "alive"]).current_dir(&directory).spawn().unwrap();
    assert_eq!(run(directory.path(), scenario, "run test.toml").0, None);
    assert!(cat.wait().unwrap().success());
}
