//! Overloads a node that has default settings, 256 MiB of memory and 1,024 file descriptors with more traffic than
//! its disk can handle.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use futures::future::join_all;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{CreateTopicsRequest, FetchRequest, FindCoordinatorRequest, MetadataRequest};
use quotafs::fault::{Effect, Operation, Rule};
use rustix::process::Signal;
use uuid::Uuid;
use wire::batch::{BatchBuilder, BatchHeader, Batches, Compression};
use wire::client::Client;
use wire::ids::{Offset, TopicId};

use super::{BOTH, has_problem};
use crate::memory::coordinators::{fill_offsets_logs, until_loaded};
use crate::memory::fetches::{create_small_partitions, read_partitions};
use crate::monitoring::process::{PLIMSOLL, Process, cluster};
use crate::monitoring::requests::{commit, create, fetch, name, produce_request, produce_until};
use crate::tls::authority::Authority;
use crate::wait::{until, until_some_within};

const MEMORY_BYTES: u64 = 256 << 20;
const DISK_BYTES_PER_SECOND: u64 = 8 << 20;
const TOPICS: usize = 12;
const SMALL_PARTITIONS: i32 = 1000;
/// With this many, each of the 50 offsets logs has several MiB.
const FILLER_GROUPS: usize = 500;
const TLS_PORT: u16 = 9094;

/// A cgroup with a memory limit. With cgroup v1 it is a child of the test's cgroup. With v2 it is a sibling, because
/// v2 does not allow memory limits on the children of a cgroup that contains processes.
struct Cgroup(PathBuf, &'static str);

impl Cgroup {
    fn new() -> Self {
        let own = fs::read_to_string("/proc/self/cgroup").unwrap();
        let path_after = |prefix| own.lines().find_map(|line| Some(line.split_once(prefix)?.1));
        let (parent, limit) = match path_after(":memory:") {
            Some(own) => (format!("memory{own}"), "memory.limit_in_bytes"),
            None => (path_after("0::").unwrap().rsplit_once('/').unwrap().0.to_owned(), "memory.max"),
        };
        let group =
            Self(format!("/sys/fs/cgroup/{parent}/plimsoll-test-{}", rand::random::<u32>()).into(), limit);
        fs::create_dir(&group.0).unwrap();
        group.limit(MEMORY_BYTES);
        group
    }

    fn limit(&self, bytes: u64) {
        fs::write(self.0.join(self.1), bytes.to_string()).unwrap();
    }

    async fn start(&self, node: &mut Process) {
        let script =
            r#"ulimit -n 1024 && echo $$ >"$0/cgroup.procs" && exec "$1" container --config properties"#;
        let program = std::env::var_os("PLIMSOLL").unwrap_or_else(|| PLIMSOLL.into());
        let mut command = Command::new("/bin/sh");
        command.args(["-c", script]).arg(&self.0).arg(program);
        command.current_dir(node.home.path()).env_clear().envs(node.variables.iter().cloned());
        node.spawn_command(command);
        node.until_ready().await;
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.0);
    }
}

/// Builds a batch of large records, compressible ones, or many small ones. All keys differ, so compaction removes
/// none.
fn batch(producer: usize) -> bytes::Bytes {
    let (compression, records, value_bytes) = match producer % 5 {
        0 => (Compression::Zstd, 4, 1 << 20),
        1 => (Compression::None, 2000, 1),
        _ => (Compression::None, 1, 900_000),
    };
    let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
    let value = vec![b'v'; value_bytes];
    let first_key: u128 = rand::random();
    let mut batch = BatchBuilder::new(Offset(0)).compression(compression);
    (0..records).for_each(|it| batch.append(now_ms, Some(&(first_key ^ it).to_be_bytes()), Some(&value)));
    batch.build()
}

/// Keeps five requests in flight. Returns each acknowledged batch's CRC, by topic and offset.
async fn produce(node: &Process, producer: usize, topic: Uuid, end: Instant) -> Vec<((Uuid, i64), u32)> {
    let client = node.client().await;
    let send = async || {
        let batch = batch(producer);
        let crc = BatchHeader::parse(&batch).unwrap().crc;
        let mut request = produce_request(topic, 1, 1);
        request.topic_data[0].partition_data[0].records = Some(batch);
        let response = client.call(request).await.unwrap().responses.remove(0).partition_responses.remove(0);
        assert_eq!(response.error_code, 0, "{response:?}");
        ((topic, response.base_offset), crc)
    };

    let mut acknowledged = Vec::new();
    while Instant::now() < end {
        let pause = tokio::time::sleep(Duration::from_secs(10));
        acknowledged.extend(join_all((0..5).map(|_| send())).await);
        pause.await;
    }
    acknowledged
}

async fn read(client: &Client, topic: Uuid, offset: i64) -> Vec<BatchHeader> {
    let partition = FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(4 << 20);
    let topic = FetchTopic::default().with_topic_id(topic).with_partitions(vec![partition]);
    let mut response = client.call(FetchRequest::default().with_topics(vec![topic])).await.unwrap();
    let partition = response.responses.remove(0).partitions.remove(0);
    assert_eq!(partition.error_code, 0);
    let batches = Batches::new(partition.records.unwrap()).map(Result::unwrap);
    batches.inspect(|batch| batch.verify_crc().unwrap()).map(|batch| batch.header).collect()
}

/// Runs a lagging consumer that reconnects for each step.
async fn consume(node: &Process, consumer: usize, topic: Uuid, end: Instant) {
    let mut offset = 0;
    while Instant::now() < end {
        let client = node.client().await;
        client.call(MetadataRequest::default().with_topics(None)).await.unwrap();
        offset = read(&client, topic, offset).await.last().map_or(offset, |last| last.next_offset().0);
        commit(&client, &format!("group-{consumer}"), &format!("topic-{}", consumer % TOPICS), offset).await;
        tokio::time::sleep(Duration::from_secs(3)).await;
    }
}

/// Runs consumers of many partitions that open a fetch session and never close it.
async fn abandon_sessions(node: &Process, topic: Uuid, end: Instant) {
    let partitions = (0..SMALL_PARTITIONS * 8).map(|index| FetchPartition::default().with_partition(index));
    let topic = FetchTopic::default().with_topic_id(topic).with_partitions(partitions.collect());
    let request = FetchRequest::default().with_session_epoch(0).with_max_bytes(1).with_topics(vec![topic]);
    while Instant::now() < end {
        assert_eq!(node.client().await.call(request.clone()).await.unwrap().error_code, 0);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Repeats `step` on one connection, with a pause. Clients with odd numbers use TLS.
async fn repeat(
    node: &Process,
    authority: &Authority,
    number: usize,
    end: Instant,
    step: impl AsyncFn(&Client),
) {
    let client = match number % 2 {
        0 => node.client().await,
        _ => authority.connect(&format!("{}:{TLS_PORT}", node.host), None).await.unwrap().0,
    };
    while Instant::now() < end {
        step(&client).await;
        tokio::time::sleep(Duration::from_secs(20)).await;
    }
}

/// Sends a request that takes most of what the budget allows for one.
async fn find_many_coordinators(client: &Client) {
    let keys = Vec::from_iter((0..100_000).map(|number| format!("group-{number}").into()));
    let response = client.call(FindCoordinatorRequest::default().with_coordinator_keys(keys)).await.unwrap();
    assert_eq!(response.coordinators.len(), 100_000);
}

fn peak_memory(node: &Process) -> String {
    let status = fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap();
    status.lines().find(|line| line.starts_with("VmHWM")).unwrap().to_owned()
}

fn add_tls_listener(node: &mut Process, authority: &Authority) {
    fs::write(node.home.path().join("node.pem"), authority.issue("node", 2100)).unwrap();
    let host = node.host.clone();
    node.set(&[
        (
            "KAFKA_LISTENERS",
            &format!("PLAINTEXT://{host}:9092,SSL://{host}:{TLS_PORT},CONTROLLER://{host}:9093"),
        ),
        ("KAFKA_SSL_KEYSTORE_LOCATION", "node.pem"),
        ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT"),
        ("KAFKA_SSL_KEYSTORE_TYPE", "PEM"),
    ]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long, and needs root"]
async fn soak_a_node_with_too_many_partitions_starts_and_deletes_them() {
    let cgroup = Cgroup::new();
    let [mut node] = cluster([BOTH], &[]);
    let data = tempfile::tempdir().unwrap();
    node.set(&[("KAFKA_LOG_DIRS", data.path().to_str().unwrap())]);
    let admin = async |node: &Process, line: &str| {
        let address = node.address();
        node.run(&Vec::from_iter(line.split(' ').chain(["--broker", &address]))).await
    };
    let log_count = || data.path().read_dir().unwrap().count();
    cgroup.limit(MEMORY_BYTES * 8);
    cgroup.start(&mut node).await;
    let client = node.client().await;
    let kept = create(&client, "kept", &[1], &[]).await;
    produce_until(&client, kept, 1, 0).await;
    for topic in ["a", "b", "c"] {
        let topic = CreatableTopic::default()
            .with_name(name(topic))
            .with_num_partitions(10_000)
            .with_replication_factor(1);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000);
        assert_eq!(client.call(request).await.unwrap().topics[0].error_code, 0);
    }
    // Some logs exist and others do not, as after a crash for lack of memory.
    until_some_within(Duration::from_secs(900), "most logs exist", async || {
        (log_count() > 22_000).then_some(())
    })
    .await;
    node.stop(Signal::KILL).await;

    cgroup.limit(MEMORY_BYTES);
    cgroup.start(&mut node).await;
    node.until_status("it is a problem", |status| has_problem(status, "has memory for")).await;
    let refusal = String::from_utf8(admin(&node, "topic create d").await.stderr).unwrap();
    assert!(refusal.contains("replicas that its memory budget allows"), "{refusal}");
    for topic in ["a", "c"] {
        assert!(admin(&node, &format!("topic delete {topic} --yes")).await.status.success());
    }
    node.until_status("every partition is served", |status| status["healthy"] == true).await;
    assert!(fetch(&node.client().await, kept, 0).await.1 > 1000);
    println!("{}", peak_memory(&node));
    node.stop(Signal::KILL).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long, and needs root"]
async fn soak_a_small_container_survives_overload_and_loses_nothing() {
    let cgroup = Cgroup::new();
    let [mut node] = cluster([BOTH], &[]);
    node.set(&[("KAFKA_METADATA_LOG_DIR", node.home.path().join("metadata").to_str().unwrap())]);
    node.set(&[("KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS", "50")]);
    let authority = Authority::new("ca");
    add_tls_listener(&mut node, &authority);
    node.disk.set_quota(32 << 30).unwrap();
    cgroup.start(&mut node).await;
    assert_eq!(node.metric("memory_budget_bytes").await, Some(MEMORY_BYTES as f64));

    let client = node.client().await;
    let mut topics = Vec::new();
    for number in 0..TOPICS {
        let policy = if number % 6 == 0 { "compact" } else { "delete" };
        let configs = [("segment.bytes", "1048576"), ("cleanup.policy", policy)];
        let topic = create(&client, &format!("topic-{number}"), &[1], &configs).await;
        until("the topic has a leader", async || fetch(&client, topic, 0).await.0 == 0).await;
        topics.push(topic);
    }

    let small = create_small_partitions(&client, "small", SMALL_PARTITIONS).await;
    fill_offsets_logs(&client, TopicId(small), FILLER_GROUPS).await;

    let slow = Rule::new("slow", Effect::BytesPerSecond(DISK_BYTES_PER_SECOND)).on([Operation::Write]);
    node.disk.faults().add(slow).unwrap();
    let seconds = std::env::var("OVERLOAD_SECONDS").map_or(600, |seconds| seconds.parse().unwrap());
    let end = Instant::now() + Duration::from_secs(seconds);
    let producers = join_all((0..150).map(|number| produce(&node, number, topics[number % TOPICS], end)));
    let consumers = join_all((0..50).map(|number| consume(&node, number, topics[number % TOPICS], end)));
    let others = join_all((0..70).map(|number| {
        let topic = topics[number % TOPICS];
        repeat(&node, &authority, number, end, async move |client| match number {
            0..8 => _ = read_partitions(client, small, SMALL_PARTITIONS).await,
            8..12 => find_many_coordinators(client).await,
            _ => drop(read(client, topic, 0).await),
        })
    }));
    let killed = abandon_sessions(&node, small, end);
    let mut unread = BTreeMap::from_iter(tokio::join!(producers, consumers, others, killed).0.concat());
    println!("{} batches; {}", unread.len(), peak_memory(&node));
    assert!(!node.log().to_lowercase().contains("too many open"));

    node.disk.faults().clear();
    node.stop(Signal::KILL).await;
    cgroup.start(&mut node).await;
    let client = node.client().await;
    until_loaded(&client, FILLER_GROUPS).await;
    for topic in topics {
        until("the topic has a leader", async || fetch(&client, topic, 0).await.0 == 0).await;
    }
    while let Some(&(topic, offset)) = unread.keys().next() {
        let headers = read(&client, topic, offset).await;
        assert_eq!(headers.first().map(|first| first.base_offset.0), Some(offset));
        for header in headers {
            assert_eq!(unread.remove(&(topic, header.base_offset.0)), Some(header.crc));
        }
    }
}
