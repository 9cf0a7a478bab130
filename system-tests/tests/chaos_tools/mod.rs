//! Command-line tests of scenario files, the interactive console, the `up` subcommand and the `--secure` option.

mod console;
mod scenario_files;
mod up;

use std::path::Path;
use std::process::Command;

use system_tests::wait::{self, Probe, TIMEOUT};

const RUNNER: &str = env!("CARGO_BIN_EXE_system-tests");

/// Runs the runner with all its files in `directory`. Returns its exit code and everything that it printed.
fn run(directory: &Path, arguments: &[&str]) -> anyhow::Result<(Option<i32>, String)> {
    let output =
        Command::new(RUNNER).args(arguments).current_dir(directory).env("TMPDIR", directory).output()?;
    let text = String::from_utf8([output.stderr, output.stdout].concat())?;
    eprintln!("{text}");
    Ok((output.status.code(), text))
}

/// Waits until `read` returns a text that contains `wanted`, and returns that text.
fn wait_for_text(wanted: &str, read: impl Fn() -> anyhow::Result<String>) -> anyhow::Result<String> {
    Ok(wait::until(2 * TIMEOUT, || {
        let text = read()?;
        Ok(if text.contains(wanted) {
            Probe::Ready(text)
        } else {
            Probe::NotYet(format!("{wanted:?} is not in:\n{text}"))
        })
    })?)
}

/// Runs the scenarios that use the broker's CLI or change its authorizer, on a secured cluster.
#[test]
#[ignore = "long"]
fn long_scenarios_pass_with_sasl_ssl_and_acls() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let (code, text) =
        run(directory.path(), &["run", "--secure", "--verbose", "deleted-files", "refused-starts"])?;
    assert_eq!((code, text.matches("with SASL_SSL and ACLs").count()), (Some(0), 2));
    Ok(())
}

#[test]
fn a_closed_output_is_no_error() -> anyhow::Result<()> {
    let output = Command::new(RUNNER).arg("list").stdout(std::io::pipe()?.1).output()?;
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    Ok(())
}
