//! A `plimsoll server` process on ports that the kernel chooses.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use regex::Regex;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;
use wire::client::Client;

pub(crate) use crate::wait::until_some as until;

pub(crate) const CLUSTER_ID: &str = "AAECAwQFBgcICQoLDA0ODw";
const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Server {
    process: Child,
    pub(crate) client: Client,
    pub(crate) controller: Client,
    /// The address of the SASL listener if the fixture enables security and remote storage.
    pub(crate) sasl: Option<String>,
}

/// The remote storage path for a data directory. Fixtures of the first release have no remote storage or security.
pub(crate) fn store(directory: &Path) -> PathBuf {
    directory.with_extension("store")
}

/// Writes the properties file next to the data directory.
pub(crate) fn properties(directory: &Path) -> PathBuf {
    let mut text =
        format!("{}log.dirs={}\n", include_str!("../fixtures/server.properties"), directory.display());
    if store(directory).exists() {
        text += include_str!("../fixtures/features.properties");
        text += &format!("remote.log.storage.url={}\n", store(directory).display());
    }
    let path = directory.with_extension("properties");
    std::fs::write(&path, text).unwrap();
    path
}

pub(crate) fn format(binary: &Path, directory: &Path) {
    let mut format = std::process::Command::new(binary);
    format.args(["format", "--standalone", "-t", CLUSTER_ID, "-c"]).arg(properties(directory));
    assert!(format.status().unwrap().success());
}

impl Server {
    pub(crate) async fn start(binary: &Path, directory: &Path) -> Self {
        let mut command = Command::new(binary);
        command.arg("server").arg(properties(directory)).env_clear().stderr(Stdio::piped());
        let mut process = command.kill_on_drop(true).spawn().unwrap();
        let mut log = BufReader::new(process.stderr.take().unwrap()).lines();
        let started = Regex::new(r#""PLAINTEXT", ([0-9.:]+).*"CONTROLLER", ([0-9.:]+)"#).unwrap();
        let sasl = Regex::new(r#""SASL_PLAINTEXT", ([0-9.:]+)"#).unwrap();
        let ([broker, controller], sasl) = loop {
            let line = timeout(TIMEOUT, log.next_line()).await.unwrap().unwrap().unwrap();
            println!("{line}");
            if let Some(listeners) = started.captures(&line) {
                let sasl = sasl.captures(&line).map(|found| found[1].to_owned());
                break (listeners.extract().1.map(str::to_owned), sasl);
            }
        };
        tokio::spawn(async move {
            while let Ok(Some(line)) = log.next_line().await {
                println!("{line}");
            }
        });
        let client = Client::connect(broker.as_str(), "test").await.unwrap();
        let controller = Client::connect(controller.as_str(), "test").await.unwrap();
        Self { process, client, controller, sasl }
    }

    pub(crate) async fn stop(mut self, signal: Signal) {
        drop((self.client, self.controller));
        let pid = Pid::from_raw(self.process.id().unwrap().cast_signed()).unwrap();
        kill_process(pid, signal).unwrap();
        let status = timeout(TIMEOUT, self.process.wait()).await.unwrap().unwrap();
        assert!(status.success() || signal == Signal::KILL, "{status}");
    }
}
