//! Runs command lines in bash, with the cluster's address in the environment.

use std::path::Path;
use std::process::{Output, Stdio};

use serde_json::Value;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use crate::disk_pressure::support::PLIMSOLL;

pub(crate) struct Shell {
    address: String,
}

impl Shell {
    pub(crate) fn new(address: impl ToString) -> Self {
        Self { address: address.to_string() }
    }

    pub(crate) fn command(&self, program: &str) -> Command {
        let programs = Path::new(PLIMSOLL).parent().unwrap().display();
        let mut command = Command::new(program);
        command.env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap()));
        command.env("PLIMSOLL_BROKER", &self.address).env("SHELL", "/bin/sh").kill_on_drop(true);
        command
    }

    /// The log start offset of a topic's first partition.
    pub(crate) async fn start_offset(&self, topic: &str) -> i64 {
        let described = self.json(&format!("plimsoll topic describe {topic}")).await;
        described["partitions"][0]["start_offset"].as_i64().unwrap()
    }

    pub(crate) async fn run(&self, script: &str) -> Output {
        self.command("bash")
            .args(["-euo", "pipefail", "-c", script])
            .stdin(Stdio::null())
            .output()
            .await
            .unwrap()
    }

    /// Runs a script, asserts that it succeeds, and returns its stdout.
    pub(crate) async fn ok(&self, script: &str) -> String {
        let output = self.run(script).await;
        assert!(output.status.success(), "{script}: {}", transcript(&output));
        String::from_utf8(output.stdout).unwrap()
    }

    pub(crate) async fn json(&self, command: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{command} --json")).await).unwrap()
    }

    /// Checks that a script fails and names `cause` on standard error. Returns its standard output.
    pub(crate) async fn fails(&self, script: &str, cause: &str) -> String {
        let output = self.run(script).await;
        let is_named = String::from_utf8_lossy(&output.stderr).contains(cause);
        assert!(!output.status.success() && is_named, "{script}: {}", transcript(&output));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Runs a command on a pseudo-terminal. Returns whether it succeeded, and what the terminal showed.
    pub(crate) async fn on_terminal(&self, command: &str, typed: &str) -> (bool, String) {
        let mut script = self.command("script");
        script.args(["--quiet", "--return", "--command", command, "/dev/null"]);
        let mut child = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut keyboard = child.stdin.take().unwrap();
        keyboard.write_all(typed.as_bytes()).await.unwrap();
        let output = child.wait_with_output().await.unwrap();
        (output.status.success(), transcript(&output))
    }
}

fn transcript(output: &Output) -> String {
    String::from_utf8_lossy(&[output.stdout.as_slice(), &output.stderr].concat()).into_owned()
}

/// One field of each object in a JSON array.
pub(crate) fn column(rows: &Value, field: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row[field].clone()).collect()
}
