//! Fills a disk that has as many partitions as its ballast is made for. Offset commits must go on, also after
//! restarts, until space is freed.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use rustix::process::Signal;

use super::requests::*;
use super::{BOTH, MIB};
use crate::librdkafka;
use crate::monitoring::process::{Process, cluster};
use crate::wait::until_some_within;

const TIMEOUT: Duration = Duration::from_secs(300);
const DISK_BYTES: u64 = 400 * MIB;

/// A filesystem on a loop device, which is unmounted on drop.
struct Mount(tempfile::TempDir);

impl Mount {
    fn new(mkfs: &str) -> Self {
        let mount = Self(tempfile::tempdir().unwrap());
        mount.run(&format!(
            "truncate -s {DISK_BYTES} image && {mkfs} -q image && mkdir disk && mount -o loop image disk"
        ));
        mount
    }

    fn run(&self, script: &str) {
        assert!(
            Command::new("sh").args(["-c", script]).current_dir(self.0.path()).status().unwrap().success()
        );
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("disk")
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        self.run("umount -l disk");
    }
}

struct Run<'a> {
    node: Process,
    disk: &'a Path,
    /// The partitions of each of the four topics.
    partitions: i32,
    lowest_free_bytes: u64,
}

impl Run<'_> {
    fn measure(&mut self) -> u64 {
        let space = rustix::fs::statvfs(self.disk).unwrap();
        let free_bytes = space.f_bavail * space.f_frsize;
        self.lowest_free_bytes = self.lowest_free_bytes.min(free_bytes);
        free_bytes
    }

    async fn start(&mut self) {
        // quotafs runs in this process, and needs a descriptor for each of the node's.
        let node = self.node.command(&[]);
        let mut limited = Command::new("sh");
        limited.args(["-c", r#"ulimit -n 4096 && exec "$0" container"#]).arg(node.get_program());
        limited.envs(node.get_envs().filter_map(|(name, value)| Some((name, value?))));
        self.node.spawn_command(limited);
        let is_ready = async || self.node.get("/health/ready").await.filter(|(code, _)| *code == 200);
        until_some_within(TIMEOUT, "the node is ready", is_ready).await;
    }

    /// Writes about four records with different keys to each partition.
    async fn write(&self, topic: &str, settings: &[(&str, &str)], size_bytes: usize) {
        let records = (0..4 * self.partitions).map(|key| (key.to_string(), "v".repeat(size_bytes)));
        librdkafka::produce(self.node.address(), topic, settings, records).await;
    }

    /// Writes to every partition in a transaction that stays open.
    fn begin_transaction(&self) -> BaseProducer {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", self.node.address());
        let producer: BaseProducer =
            config.set("transactional.id", "open").set("transaction.timeout.ms", "900000").create().unwrap();
        producer.init_transactions(TIMEOUT).and_then(|()| producer.begin_transaction()).unwrap();
        for partition in 0..self.partitions {
            producer
                .send(BaseRecord::to("transactional").partition(partition).key("open").payload("v"))
                .unwrap();
        }
        producer.flush(TIMEOUT).unwrap();
        producer
    }

    /// Commits an offset for each partition of a topic, about 500 kB a second. None may fail.
    async fn commit_for(&mut self, duration: Duration) {
        until_committed(&self.node, "plain").await;
        let began = Instant::now();
        while began.elapsed() < duration {
            assert_eq!(
                commit(&self.node, "plain", self.partitions).await,
                0,
                "{} bytes are free",
                self.measure()
            );
            self.measure();
            tokio::time::sleep(Duration::from_micros(100) * self.partitions as u32).await;
        }
        assert!(!self.node.log().contains("is used up"));
    }

    async fn go(mut self, commits_for: Duration) {
        self.start().await;
        for (topic, policy) in
            [("plain", "delete"), ("compacted", "compact"), ("transactional", "delete"), ("idle", "delete")]
        {
            create(&self.node, topic, self.partitions, &[("cleanup.policy", policy)]).await.unwrap();
        }
        create(&self.node, "large", 1, &[("segment.bytes", "4194304")]).await.unwrap();
        self.write("plain", &[], 5000).await;
        self.write("compacted", &[], 23_000).await;
        self.write("transactional", &[("transactional.id", "ended")], 5000).await;
        let open = tokio::task::block_in_place(|| self.begin_transaction());
        until_committed(&self.node, "plain").await;

        until_produced(&self.node, "large").await;
        while produce(&self.node, "large", 900_000).await == 0 {}
        until_state(&self.node, "saturated").await;
        tokio::task::block_in_place(move || open.commit_transaction(TIMEOUT)).unwrap();
        self.commit_for(commits_for).await;

        for signal in [Signal::TERM, Signal::KILL] {
            let before_bytes = self.measure();
            self.node.stop(signal).await;
            self.start().await;
            // Less than half a block for each partition, of which there are four times as many.
            assert!(self.measure() + 8192 * self.partitions as u64 > before_bytes, "{signal:?}");
            self.commit_for(commits_for / 10).await;
        }
        assert_eq!(state(&self.node).await, "saturated");
        println!("the lowest free space was {:.1} MiB", self.lowest_free_bytes as f64 / MIB as f64);

        command(&self.node, "free --up-to all-records --topic large --yes").await;
        until_produced(&self.node, "large").await;
        for (topic, records) in [("plain", 4), ("compacted", 4), ("transactional", 5)] {
            let read = librdkafka::consume(self.node.address(), topic, 0).await;
            assert_eq!(read.len(), records * self.partitions as usize, "{topic}");
        }
    }
}

/// A node with default settings, but for the replication of the internal topics.
fn node() -> Process {
    let replicas = [
        ("KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR", "1"),
        ("KAFKA_TRANSACTION_STATE_LOG_MIN_ISR", "1"),
    ];
    let [mut node] = cluster([BOTH], &replicas);
    for name in
        ["KAFKA_LOG_DIR_BALLAST_BYTES", "KAFKA_LOG_DIR_FILL_WARNING_MS", "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS"]
    {
        node.unset(name);
    }
    node
}

async fn with_4000_partitions(mkfs: Option<&str>) {
    let mount = mkfs.map(Mount::new);
    let mut node = node();
    node.disk.set_quota(DISK_BYTES).unwrap();
    let disk = mount.as_ref().map_or_else(|| node.disk.path().to_owned(), Mount::path);
    node.set(&[("KAFKA_LOG_DIRS", disk.join("data").to_str().unwrap())]);
    Run { node, disk: &disk, partitions: 1000, lowest_free_bytes: u64::MAX }
        .go(Duration::from_secs(300))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_commits_go_on_with_400_partitions_and_a_tenth_of_the_ballast() {
    let mut node = node();
    node.set(&[("KAFKA_LOG_DIR_BALLAST_BYTES", &(4 * MIB).to_string())]);
    node.disk.set_quota(60 * MIB).unwrap();
    let disk = node.disk.path().to_owned();
    Run { node, disk: &disk, partitions: 100, lowest_free_bytes: u64::MAX }.go(Duration::from_secs(15)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn soak_on_quotafs_commits_go_on_with_4000_partitions() {
    with_4000_partitions(None).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long, and needs root"]
async fn soak_on_ext4_commits_go_on_with_4000_partitions() {
    // Without blocks that are reserved for root, `statvfs` shows the broker's reserve.
    with_4000_partitions(Some("mkfs.ext4 -m 0 -b 4096 -i 8192")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long, and needs root"]
async fn soak_on_xfs_commits_go_on_with_4000_partitions() {
    with_4000_partitions(Some("mkfs.xfs")).await;
}
