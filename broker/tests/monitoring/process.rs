//! A `plimsoll` process with a loopback address of its own, and its data on quotafs.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Output};

use quotafs::QuotaDir;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use wire::client::Client;

use crate::wait::{until, until_some};

pub(crate) const PLIMSOLL: &str = env!("CARGO_BIN_EXE_plimsoll");
pub(crate) const ROOMY: u64 = 512 << 20;

pub(crate) struct Process {
    pub(crate) host: String,
    pub(crate) home: TempDir,
    pub(crate) disk: QuotaDir,
    /// The environment variables passed to `plimsoll container`.
    pub(crate) variables: Vec<(String, String)>,
    child: Option<Child>,
}

/// Configures one node for each entry of `roles`, with ids from 1, without starting it.
pub(crate) fn cluster<const N: usize>(roles: [&str; N], extra: &[(&str, &str)]) -> [Process; N] {
    let mut nodes = roles.map(|_| Process::new());
    let controllers = (1..).zip(&nodes).zip(roles).filter(|(_, roles)| roles.contains("controller"));
    let voters =
        Vec::from_iter(controllers.map(|((id, node), _)| format!("{id}@{}:9093", node.host))).join(",");
    for ((id, node), roles) in (1..).zip(&mut nodes).zip(roles) {
        let listeners = roles.split(',').map(|role| match role {
            "broker" => format!("PLAINTEXT://{}:9092", node.host),
            _ => format!("CONTROLLER://{}:9093", node.host),
        });
        node.set(&[
            ("KAFKA_NODE_ID", &id.to_string()),
            ("KAFKA_PROCESS_ROLES", roles),
            ("KAFKA_LISTENERS", &Vec::from_iter(listeners).join(",")),
            ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
            ("KAFKA_CONTROLLER_QUORUM_VOTERS", &voters),
            ("KAFKA_METRICS_LISTENER", &format!("{}:9404", node.host)),
            ("KAFKA_LOG_DIRS", node.data().to_str().unwrap()),
            ("KAFKA_LOG_DIR_BALLAST_BYTES", "1048576"),
            ("KAFKA_LOG_DIR_FILL_WARNING_MS", "1000"),
            ("KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS", "1"),
            ("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", "1"),
        ]);
        node.set(extra);
    }
    nodes
}

/// Starts nodes with these roles, and waits until all are ready.
pub(crate) async fn started<const N: usize>(roles: [&str; N], extra: &[(&str, &str)]) -> [Process; N] {
    let mut nodes = cluster(roles, extra);
    nodes.iter_mut().for_each(Process::start);
    for node in &nodes {
        node.until_ready().await;
    }
    nodes
}

impl Process {
    pub(crate) fn new() -> Self {
        let [a, b, c] = [(); 3].map(|()| rand::random_range(1..255));
        let (home, disk) = (tempfile::tempdir().unwrap(), QuotaDir::builder().quota(ROOMY).build().unwrap());
        Self { host: format!("127.{a}.{b}.{c}"), home, disk, variables: Vec::new(), child: None }
    }

    pub(crate) fn set(&mut self, variables: &[(&str, &str)]) {
        self.variables
            .extend(variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
    }

    pub(crate) fn unset(&mut self, name: &str) {
        self.variables.retain(|(other, _)| other != name);
    }

    pub(crate) fn data(&self) -> PathBuf {
        self.disk.path().join("data")
    }

    pub(crate) fn address(&self) -> String {
        format!("{}:9092", self.host)
    }

    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(PLIMSOLL);
        command
            .args(arguments)
            .current_dir(self.home.path())
            .env_clear()
            .envs(self.variables.iter().cloned());
        command
    }

    pub(crate) async fn run(&self, arguments: &[&str]) -> Output {
        let mut command = tokio::process::Command::from(self.command(arguments));
        until_some("the command exits", async || command.kill_on_drop(true).output().await.ok()).await
    }

    /// Runs a command, asserts that it fails, and returns its stderr.
    pub(crate) async fn refusal(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments).await;
        assert!(!output.status.success(), "{arguments:?}");
        String::from_utf8(output.stderr).unwrap()
    }

    pub(crate) fn start(&mut self) {
        self.spawn(&["container", "--config", "server.properties"]);
    }

    pub(crate) fn spawn(&mut self, arguments: &[&str]) {
        self.spawn_command(self.command(arguments));
    }

    pub(crate) fn spawn_command(&mut self, mut command: Command) {
        assert!(self.child.is_none());
        let log = File::create(self.home.path().join("log")).unwrap();
        self.child = Some(command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).unwrap();
    }

    pub(crate) fn pid(&self) -> Pid {
        Pid::from_child(self.child.as_ref().unwrap())
    }

    pub(crate) async fn stop(&mut self, signal: Signal) {
        self.signal(signal);
        until("the process exits", async || self.has_exited()).await;
    }

    /// Whether the process has ended. If so, another can be started.
    pub(crate) fn has_exited(&mut self) -> bool {
        self.child.take_if(|child| child.try_wait().unwrap().is_some());
        self.child.is_none()
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.home.path().join("log")).unwrap_or_default()
    }

    /// Waits for a line with all of `parts`.
    pub(crate) async fn until_logged(&self, parts: &[&str]) {
        let is_logged = async || self.log().lines().any(|line| parts.iter().all(|part| line.contains(part)));
        until(&format!("{parts:?} is logged"), is_logged).await;
    }

    pub(crate) fn fill(&self) {
        self.disk.set_quota(self.disk.status().unwrap().mount.used_bytes).unwrap();
    }

    pub(crate) async fn client(&self) -> Client {
        Client::connect(self.address(), "the-client").await.unwrap()
    }

    /// Sends an HTTP GET and returns the status code and body, or `None` if the node is not running or exits.
    pub(crate) async fn get(&self, path: &str) -> Option<(u16, String)> {
        let (mut stream, mut response) = (TcpStream::connect((&*self.host, 9404)).await.ok()?, String::new());
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await.ok()?;
        stream.read_to_string(&mut response).await.ok()?;
        let (head, body) = response.split_once("\r\n\r\n")?;
        Some((head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned()))
    }

    pub(crate) async fn until_response(&self, path: &str, status: u16, text: &str) {
        let responds =
            async || self.get(path).await.is_some_and(|(code, body)| code == status && body.contains(text));
        until(&format!("{path} returns {status} with `{text}`"), responds).await;
    }

    pub(crate) async fn until_ready(&self) {
        self.until_response("/health/ready", 200, "ok").await;
    }

    /// The value of a series, named without `plimsoll_`.
    pub(crate) async fn metric(&self, series: &str) -> Option<f64> {
        let (text, prefix) = (self.get("/metrics").await?.1, format!("plimsoll_{series} "));
        text.lines().find_map(|line| Some(line.strip_prefix(&prefix)?.parse().unwrap()))
    }

    pub(crate) async fn until_metric(&self, series: &str, value: f64) {
        until(&format!("{series} is {value}"), async || self.metric(series).await == Some(value)).await;
    }

    pub(crate) async fn until_status(&self, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
        let attempt = async || {
            let output = self.run(&["status", "--json", "--broker", &self.address()]).await;
            serde_json::from_slice(&output.stdout).ok().filter(&condition)
        };
        until_some(what, attempt).await
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.disk.faults().clear();
        if let Some(mut child) = self.child.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
        eprintln!("--- {}\n{}", self.host, self.log());
    }
}
