//! Runs a single-node cluster in a child process, and measures that process's CPU time.

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use kafka_protocol::protocol::{Request, StrBytes};
use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, setrlimit};
use tempfile::TempDir;
use wire::client::Client;

/// How many times a constant-cost operation is repeated to measure its mean CPU time.
pub(crate) const REPEATS: usize = 200;

const SETTINGS: [&str; 9] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "log.cleaner.backoff.ms=500",
    "group.share.max.size=1000",
    "group.initial.rebalance.delay.ms=500",
    "group.streams.initial.rebalance.delay.ms=0",
];

pub(crate) struct Node {
    process: Process,
    data: TempDir,
    address: String,
    pub(crate) client: Client,
}

struct Process(Child);

impl Process {
    fn spawn(data: &TempDir, address: &str) -> Self {
        let program = std::env::var_os("PLIMSOLL").unwrap_or_else(|| env!("CARGO_BIN_EXE_plimsoll").into());
        let mut command = Command::new(program);
        command.args(["dev", "--log-level", "error", "--listen", address, "--data-dir"]).arg(data.path());
        command.args(SETTINGS.iter().flat_map(|setting| ["--override", setting]));
        Self(command.stdout(Stdio::null()).spawn().unwrap())
    }

    /// Reads the process's CPU clock. `/proc` would give a resolution of only 10 ms.
    fn cpu_time(&self) -> Duration {
        let mut clock = 0;
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: The call only writes to `clock`, which outlives it.
        assert_eq!(unsafe { libc::clock_getcpuclockid(self.0.id() as i32, &raw mut clock) }, 0);
        // SAFETY: The call only writes to `time`, which outlives it.
        assert_eq!(unsafe { libc::clock_gettime(clock, &raw mut time) }, 0);
        Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

impl Node {
    pub(crate) async fn start() -> Self {
        let data = tempfile::tempdir().unwrap();
        let [a, b] = [(); 2].map(|()| rand::random_range(1..255));
        let address = format!("127.{a}.{b}.1:9092");
        let process = Process::spawn(&data, &address);
        Self { client: connect(&address).await, process, data, address }
    }

    /// Restarts the node cleanly, and returns the CPU time that startup took.
    pub(crate) async fn restart(&mut self) -> Duration {
        kill_process(Pid::from_child(&self.process.0), Signal::TERM).unwrap();
        assert!(self.process.0.wait().unwrap().success());
        self.process = Process::spawn(&self.data, &self.address);
        self.client = self.connect().await;
        self.cpu_time_when_idle().await
    }

    pub(crate) async fn connect(&self) -> Client {
        connect(&self.address).await
    }

    pub(crate) async fn call<R: Request>(&self, request: R) -> R::Response {
        self.client.call(request).await.unwrap()
    }

    /// The CPU time of a job, with the background work that it causes.
    pub(crate) async fn cost(&self, job: impl Future<Output = ()>) -> Duration {
        let before = self.cpu_time_when_idle().await;
        job.await;
        self.cpu_time_when_idle().await - before
    }

    /// The mean CPU time over [`REPEATS`] runs of `job`, which is passed the run's index.
    pub(crate) async fn cost_of_one(&self, job: impl AsyncFnMut(usize)) -> Duration {
        self.cost(repeat(REPEATS, job)).await / REPEATS as u32
    }

    pub(crate) async fn idle_second(&self) -> Duration {
        self.cost(tokio::time::sleep(Duration::from_secs(1))).await
    }

    /// Waits until the process uses less than a tenth of a CPU, and returns its total CPU time.
    async fn cpu_time_when_idle(&self) -> Duration {
        const WINDOW: Duration = Duration::from_millis(40);
        until(async || {
            let before = self.process.cpu_time();
            tokio::time::sleep(WINDOW).await;
            Some(self.process.cpu_time()).filter(|after| *after - before < WINDOW / 10)
        })
        .await
    }
}

async fn connect(address: &str) -> Client {
    until(async || Client::connect(address, "growth").await.ok()).await
}

pub(crate) async fn until<T>(mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(result) = attempt().await {
            return result;
        }
        assert!(began.elapsed() < Duration::from_secs(60), "timed out");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

pub(crate) async fn repeat(count: usize, mut job: impl AsyncFnMut(usize)) {
    for number in 0..count {
        job(number).await;
    }
}

/// Returns `name-{number}`, converted to whichever protocol string type the caller needs.
pub(crate) fn name<T: From<StrBytes>>(number: usize) -> T {
    StrBytes::from_string(format!("name-{number}")).into()
}

/// Raises the open file limit, because each member of a classic group needs a connection.
pub(crate) fn raise_file_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
}
