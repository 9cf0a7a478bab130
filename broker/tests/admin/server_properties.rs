//! `plimsoll format` and `plimsoll server` with real-world properties files.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::Output;

use kafka_protocol::messages::{ApiVersionsRequest, MetadataRequest};
use tokio::process::{Child, Command};

use super::*;

const PROGRAM: &str = env!("CARGO_BIN_EXE_plimsoll");

struct Home {
    directory: TempDir,
    address: SocketAddr,
}

impl Home {
    fn new() -> Self {
        // Use a random loopback address, so that other tests cannot take the port.
        let host = format!("127.{}.{}.1:0", rand::random_range(1..255), rand::random_range(0..255));
        let address = TcpListener::bind(host).unwrap().local_addr().unwrap();
        Self { directory: tempfile::tempdir().unwrap(), address }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Writes the server's properties file in Latin-1, with lines that end in CR.
    fn configure(&self, more: &str) {
        let text = format!(
            "# Zürich\nprocess.roles=broker,controller\nnode.id=1\ncontroller.listener.names=controller
             listeners=plaintext://$ADDRESS,\\\n  CONTROLLER://127.0.0.1:0\nlog.dirs={}
             controller.quorum.voters=1@127.0.0.1:0\nlog.dir.ballast.bytes=0\n{more}",
            self.path("data").display()
        );
        let text = text.replace("$ADDRESS", &self.address.to_string()).replace('\n', "\r");
        fs::write(self.path("server.properties"), Vec::from_iter(text.chars().map(|it| it as u8))).unwrap();
    }

    async fn format(&self, flags: &[&str]) -> Output {
        let mut format = Command::new(PROGRAM);
        format.args(["format", "-t", "-kU3OEVBNTcwNTJENDM2Qg", "-c"]).arg(self.path("server.properties"));
        let output = format.args(flags).env("RACK", "r1").output().await.unwrap();
        assert!(output.status.success(), "{output:?}");
        output
    }

    fn server(&self) -> Command {
        let mut server = Command::new(PROGRAM);
        server.arg("server").arg(self.path("server.properties")).env("RACK", "r1").kill_on_drop(true);
        server
    }

    async fn start(&self) -> (Child, Client) {
        let mut child = self.server().stderr(File::create(self.path("log")).unwrap()).spawn().unwrap();
        until(async || {
            assert!(child.try_wait().unwrap().is_none(), "{}", self.log());
            self.log().contains("listeners=")
        })
        .await;
        (child, Client::connect(self.address, "test").await.unwrap())
    }

    fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_starts_with_kafkas_forms_and_flags() {
    let home = Home::new();
    home.configure(
        "advertised.listeners=Plaintext://example.invalid:1\nconnections.max.idle.ms=-1\nlog.cleanup.policy=
         listener.security.protocol.map=PLAINTEXT:plaintext,CONTROLLER: PLAINTEXT\nbroker.rack=${env:RACK}
         config.providers=env\nbackground.threads=8\nlog.retension.hours=1\nlog.retention.ms=-2
         config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider",
    );
    home.format(&["--release-version", "4.1", "--feature", "transaction.version=0"]).await;
    let (mut server, client) = home.start().await;
    let broker = client.call(MetadataRequest::default()).await.unwrap().brokers.remove(0);
    assert_eq!((&*broker.host, broker.port, broker.rack.as_deref()), ("example.invalid", 1, Some("r1")));
    let request = ApiVersionsRequest::default()
        .with_client_software_name(string("test"))
        .with_client_software_version(string("1"));
    let features = client.call(request).await.unwrap().finalized_features;
    let level = |name: &str| features.iter().find(|it| &*it.name == name).map(|it| it.max_version_level);
    let levels = ["metadata.version", "group.version", "transaction.version", "share.version"].map(level);
    assert_eq!(levels, [Some(27), Some(1), None, None]);
    let log = home.log();
    assert!(
        log.contains("Did you mean log.retention.hours?") && !log.contains("background.threads"),
        "{log}"
    );
    server.kill().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn start_up_names_every_error() {
    let home = Home::new();
    home.configure(
        "broker.id=2\nadvertised.listeners=PLAINTXT://host:1\nremote.log.storage.system.enable=true",
    );
    let warnings = home.format(&[]).await.stderr;
    let output = home.server().output().await.unwrap();
    assert_eq!(output.status.code(), Some(1));
    for text in [warnings, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap()) {
        for key in ["broker.id=2", "advertised.listeners=PLAINTXT", "remote.log.storage.system.enable=true"] {
            assert!(text.contains(key), "{text}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_single_node_that_has_run_may_lack_the_inter_broker_listener() {
    const RENAMED: &str = "listeners=CLIENT://$ADDRESS,CONTROLLER://127.0.0.1:0\nlistener.security.protocol.map=CLIENT:PLAINTEXT";
    let home = Home::new();
    home.configure(RENAMED);
    home.format(&[]).await;
    let refusal = String::from_utf8(home.server().output().await.unwrap().stderr).unwrap();
    assert!(refusal.contains("inter.broker.listener.name"), "{refusal}");
    for more in ["", RENAMED] {
        home.configure(more);
        home.start().await.0.kill().await.unwrap();
    }
    assert!(home.log().contains("inter.broker.listener.name"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_has_num_io_threads_also_after_a_change() {
    let home = Home::new();
    home.configure("num.io.threads=11");
    home.format(&[]).await;
    let (mut server, client) = home.start().await;
    let tasks = format!("/proc/{}/task", server.id().unwrap());
    let threads = || {
        let names = fs::read_dir(&tasks).unwrap().flatten().map(|task| fs::read(task.path().join("comm")));
        let names: Vec<_> = names.flatten().collect();
        ["read-0\n", "write-0\n"].map(|pool| names.iter().filter(|name| *name == pool.as_bytes()).count())
    };
    until(async || threads() == [11, 11]).await;
    for (value, expected) in [("20", [20, 20]), ("1", [1, 1])] {
        assert_eq!(set(&client, (BROKER, ""), "num.io.threads", value).await, None);
        until(async || threads() == expected).await;
    }
    one_node::create(&client, "t").await;
    server.kill().await.unwrap();
}
