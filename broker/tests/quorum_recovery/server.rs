//! A `plimsoll` process with a loopback address of its own, and its metadata directory on quotafs.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::{CreateTopicsRequest, InitProducerIdRequest, MetadataRequest, TopicName};
use kafka_protocol::protocol::Request;
use quotafs::QuotaDir;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use wire::client::Client;
use wire::ids::{random_uuid, uuid_to_string};

use crate::cluster::until;

pub(crate) struct Server {
    id: i32,
    host: String,
    initial_controllers: String,
    home: TempDir,
    pub(crate) metadata_disk: QuotaDir,
    process: Option<Child>,
}

/// Configures `N` brokers without formatting their storage. The first `voters` of them are also controllers.
pub(crate) fn servers<const N: usize>(voters: usize) -> [Server; N] {
    let [a, b, ..] = *random_uuid().as_bytes();
    let host = |id: usize| format!("127.{}.{b}.{id}", a.max(1));
    let list = |entry: &dyn Fn(usize) -> String| (1..=voters).map(entry).collect::<Vec<_>>().join(",");
    let initial_controllers = list(&|id| format!("{id}@{}:9093:{}", host(id), uuid_to_string(random_uuid())));
    let bootstrap = list(&|id| format!("{}:9093", host(id)));
    std::array::from_fn(|index| {
        let (id, host) = (index as i32 + 1, host(index + 1));
        let server = Server {
            id,
            host: host.clone(),
            initial_controllers: initial_controllers.clone(),
            home: tempfile::tempdir().unwrap(),
            metadata_disk: QuotaDir::builder().quota(256 << 20).build().unwrap(),
            process: None,
        };
        let roles = match index < voters {
            true => format!("broker,controller\nlisteners=PLAINTEXT://{host}:9092,CONTROLLER://{host}:9093"),
            false => format!("broker\nlisteners=PLAINTEXT://{host}:9092"),
        };
        let config = format!(
            "node.id={id}\nprocess.roles={roles}\ncontroller.listener.names=CONTROLLER\nmetrics.listener={host}:9094\n\
             controller.quorum.bootstrap.servers={bootstrap}\nlog.dirs={}\nmetadata.log.dir={}\n\
             log.dir.ballast.bytes=0\nlog.dir.stall.timeout.ms=4000\n",
            server.data().display(),
            server.metadata().display()
        );
        fs::write(server.home.path().join("server.properties"), config).unwrap();
        server
    })
}

impl Server {
    pub(crate) fn data(&self) -> PathBuf {
        self.home.path().join("data")
    }

    pub(crate) fn metadata(&self) -> PathBuf {
        self.metadata_disk.path().join("metadata")
    }

    pub(crate) fn quorum(&self) -> PathBuf {
        self.metadata().join("__cluster_metadata-0")
    }

    fn command(&self) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_plimsoll"));
        command.current_dir(self.home.path());
        command
    }

    pub(crate) fn format(&self, flags: &[&str]) -> Result<(), String> {
        let common =
            ["format", "-g", "-t", "test", "-c", "server.properties", "-I", &self.initial_controllers];
        let output = self.command().args(common).args(flags).output().unwrap();
        output.status.success().then_some(()).ok_or_else(|| String::from_utf8(output.stderr).unwrap())
    }

    pub(crate) fn start(&mut self) -> &mut Self {
        self.spawn(&["server", "server.properties"])
    }

    pub(crate) fn start_dev(&mut self, flags: &[&str]) -> &mut Self {
        let address = format!("{}:9092", self.host);
        self.spawn(&[&["dev", "--data-dir", "data", "--listen", &address], flags].concat())
    }

    fn spawn(&mut self, arguments: &[&str]) -> &mut Self {
        self.kill();
        let log = File::create(self.home.path().join("log")).unwrap();
        self.process = Some(
            self.command().args(arguments).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap(),
        );
        self
    }

    pub(crate) fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().unwrap();
            process.wait().unwrap();
        }
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.home.path().join("log")).unwrap_or_default()
    }

    /// Waits until the process fails with a message that contains `expected`.
    pub(crate) async fn refuses(&mut self, expected: &str) {
        let process = self.process.as_mut().unwrap();
        until("the process exits", async || process.try_wait().unwrap().is_some()).await;
        assert!(!process.wait().unwrap().success());
        assert!(self.log().contains(expected), "{expected}");
    }

    async fn call<R: Request>(&self, request: R) -> Option<R::Response> {
        Client::connect((self.host.as_str(), 9092), "test").await.ok()?.call(request).await.ok()
    }

    /// Creates a topic whose only replica is on this broker.
    pub(crate) async fn create(&self, name: &str) {
        let topic = CreatableTopic::default()
            .with_name(TopicName(name.to_owned().into()))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments(vec![
                CreatableReplicaAssignment::default().with_broker_ids(vec![self.id.into()]),
            ]);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(5000);
        let created = [0, ResponseError::TopicAlreadyExists.code()];
        until("the topic is created", async || {
            self.call(request.clone())
                .await
                .is_some_and(|response| created.contains(&response.topics[0].error_code))
        })
        .await;
        until("its log exists", async || self.data().join(format!("{name}-0/partition.metadata")).exists())
            .await;
    }

    pub(crate) async fn knows(&self, name: &str) -> bool {
        let response = self.call(MetadataRequest::default().with_topics(None)).await.unwrap_or_default();
        response.topics.iter().flat_map(|topic| &topic.name).any(|topic| topic.as_str() == name)
    }

    pub(crate) async fn new_producer_id(&self) -> i64 {
        let mut id = None;
        until("a producer id is issued", async || {
            let response = self.call(InitProducerIdRequest::default().with_transactional_id(None)).await;
            id = response.filter(|response| response.error_code == 0).map(|response| response.producer_id.0);
            id.is_some()
        })
        .await;
        id.unwrap()
    }

    /// Whether a gauge of the controller is 1.
    pub(crate) async fn reports(&self, gauge: &str) -> bool {
        let Ok(mut stream) = TcpStream::connect((self.host.as_str(), 9094)).await else { return false };
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.unwrap();
        let mut metrics = String::new();
        stream.read_to_string(&mut metrics).await.unwrap();
        metrics.contains(&format!("\nplimsoll_controller_{gauge} 1\n"))
    }

    pub(crate) async fn until_state(&self, state: &str) {
        until(state, async || self.reports(&format!("metadata_dir_state{{state=\"{state}\"}}")).await).await;
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.metadata_disk.faults().clear();
        self.kill();
        eprintln!("--- node {}\n{}", self.id, self.log());
    }
}
