//! A node with far more segments than it may have open files.

use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::protocol::StrBytes;
use rustix::process::{Resource, Rlimit, Signal, prlimit};
use wire::batch::BatchBuilder;
use wire::client::Client;
use wire::ids::Offset;

use super::BOTH;
use crate::commands::shell::Shell;
use crate::monitoring::process::{Process, started};
use crate::wait::until;

const FILES_MAX: u64 = 128;
const RECORDS: i32 = 300;

async fn start(topic_options: &str) -> (Process, Shell) {
    let soon = [("KAFKA_LOG_CLEANER_BACKOFF_MS", "100"), ("KAFKA_LOG_RETENTION_CHECK_INTERVAL_MS", "100")];
    let [node] = started([BOTH], &soon).await;
    let limit = Rlimit { current: Some(FILES_MAX), maximum: Some(FILES_MAX) };
    prlimit(Some(node.pid()), Resource::Nofile, limit).unwrap();
    let shell = Shell::new(node.address());
    shell.ok(&format!("plimsoll topic create t --config segment.ms=1000 {topic_options}")).await;
    (node, shell)
}

/// Produces one record. Timestamps are two seconds apart, so that each record rolls a new segment.
async fn produce(client: &Client, partition: i32, number: i32) -> i16 {
    let hour_ago_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64 - 3_600_000;
    let mut batch = BatchBuilder::new(Offset(0));
    batch.append(hour_ago_ms + 2000 * i64::from(number), Some(b"key"), Some(number.to_string().as_bytes()));
    let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch.build()));
    let data =
        TopicProduceData::default().with_name(StrBytes::from("t").into()).with_partition_data(vec![data]);
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![data]);
    client.call_at(request, 11).await.unwrap().responses[0].partition_responses[0].error_code
}

async fn write(node: &Process, partition_of: impl Fn(i32) -> i32) {
    let client = node.client().await;
    for number in 0..RECORDS {
        let not_led_yet = [3, 6];
        until("the partition has a leader", async || {
            let error = produce(&client, partition_of(number), number).await;
            assert!(error == 0 || not_led_yet.contains(&error), "record {number} got error {error}");
            error == 0
        })
        .await;
    }
}

async fn consume(shell: &Shell) -> Vec<i32> {
    let printed = shell.ok("plimsoll topic consume t").await;
    let mut numbers: Vec<_> = printed.lines().map(|line| line.parse().unwrap()).collect();
    numbers.sort_unstable();
    numbers
}

fn segments(node: &Process) -> usize {
    let files = std::fs::read_dir(node.data().join("t-0")).unwrap().flatten();
    files.filter(|file| file.path().extension().is_some_and(|extension| extension == "log")).count()
}

fn assert_never_short(node: &Process) {
    assert!(!node.log().to_lowercase().contains("too many"), "{}", node.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn one_partition_is_written_read_and_deleted() {
    let (node, shell) = start("").await;
    write(&node, |_| 0).await;
    assert_eq!(segments(&node), RECORDS as usize);
    assert_eq!(consume(&shell).await, Vec::from_iter(0..RECORDS));

    shell.ok(&format!("plimsoll topic trim t --before {} --yes", RECORDS - 1)).await;
    until("the segments are deleted", async || segments(&node) == 1).await;
    assert_eq!(consume(&shell).await, [RECORDS - 1]);
    assert_never_short(&node);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_compaction_merges_all_segments() {
    let (node, shell) = start("").await;
    write(&node, |_| 0).await;
    shell.ok("plimsoll config set topic/t cleanup.policy=compact --yes").await;
    node.until_logged(&["compacted a log"]).await;
    until("the segments are merged", async || segments(&node) == 2).await;
    assert_eq!(consume(&shell).await, [RECORDS - 2, RECORDS - 1]);
    assert_never_short(&node);
}

#[tokio::test(flavor = "multi_thread")]
async fn many_partitions_are_written_and_read() {
    let (node, shell) = start(&format!("--partitions {RECORDS}")).await;
    write(&node, |number| number).await;
    assert_eq!(consume(&shell).await, Vec::from_iter(0..RECORDS));
    assert_never_short(&node);
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_of_files_leave_the_kept_descriptors_alone() {
    let (mut node, shell) = start("").await;
    shell.ok("head -c 100000 /dev/zero | plimsoll topic produce t").await;
    // After a restart, the record is not in memory.
    node.stop(Signal::TERM).await;
    node.start();
    node.until_ready().await;
    let open =
        || std::fs::read_dir(format!("/proc/{}/fd", node.pid().as_raw_nonzero())).unwrap().count() as u64;
    let mut consumers = Vec::new();
    for _ in 0..40 {
        consumers.push(node.client().await);
    }
    let limit = open() * 8 / 7 + 8;
    prlimit(Some(node.pid()), Resource::Nofile, Rlimit { current: Some(limit), maximum: Some(limit) })
        .unwrap();
    for consumer in &consumers {
        let is_served = async || {
            crate::cluster::fetch(consumer, "t", 0).await.records.is_some_and(|it| it.len() > 100_000)
        };
        until("the record is fetched", is_served).await;
    }
    assert!(open() <= limit - limit / 8, "{} of {limit} are open", open());
}
