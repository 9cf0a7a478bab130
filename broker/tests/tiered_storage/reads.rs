//! Fetch and ListOffsets on remote records.

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{FetchRequest, TopicName};
use quotafs::fault::{Effect, ErrorNumber, Operation, Rule};
use rustix::io::Errno;

use super::tiered::*;
use crate::cluster::{Cluster, fetch, until};
use crate::disk_pressure::support::*;

/// Fetches `topics` from the beginning as a `read_committed` consumer, and returns the number of bytes fetched from
/// each.
async fn fetch_sizes(cluster: &Cluster, topics: &[&str], max_bytes: i32, max_wait_ms: i32) -> Vec<usize> {
    let topic = |name: &&str| {
        let partition =
            FetchPartition::default().with_partition_max_bytes(300_000).with_current_leader_epoch(-1);
        FetchTopic::default()
            .with_topic(TopicName((*name).to_owned().into()))
            .with_partitions(vec![partition])
    };
    let request = FetchRequest::default()
        .with_isolation_level(1)
        .with_min_bytes(1)
        .with_max_bytes(max_bytes)
        .with_max_wait_ms(max_wait_ms)
        .with_session_epoch(-1)
        .with_topics(topics.iter().map(topic).collect());
    let response = cluster.client(1).await.call_at(request, 11).await.unwrap();
    let partitions = response.responses.iter().map(|topic| &topic.partitions[0]);
    partitions
        .inspect(|it| assert_eq!(it.error_code, 0, "{it:?}"))
        .map(|it| it.records.as_ref().unwrap().len())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn list_offsets_has_the_tiers_and_finds_remote_records_by_time() {
    let store = Store::new();
    let cluster = store.start(1).await;
    write(&cluster, "t", &[1], 4).await;
    let variants = async || {
        let mut found = Vec::new();
        for timestamp in [EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD] {
            found.push(offset_at(&cluster, 1, "t", timestamp).await.unwrap());
        }
        found
    };
    assert_eq!(variants().await, [0, 0, -1, -1]);
    alter(&cluster, "t", &[OFFLOAD[0], ("local.retention.bytes", "1500000")]).await.unwrap();
    until("two segments are only remote", async || variants().await == [0, 8, 11, 12]).await;

    let records = librdkafka::consume(cluster.address(1), "t", 0).await;
    let times: Vec<i64> = records.iter().map(|record| record.timestamp).collect();
    assert_eq!(times.len(), 16);
    for time in times.iter().flat_map(|time| [*time, time + 1]).chain([0]) {
        let expected = times.iter().position(|found| *found >= time).map_or(-1, |offset| offset as i64);
        assert_eq!(offset_at(&cluster, 1, "t", time).await, Some(expected), "{time} in {times:?}");
    }
    delete_before(&cluster, "t", 2).await;
    assert_eq!(offset_at(&cluster, 1, "t", 0).await, Some(2));

    alter(&cluster, "t", &[("local.retention.ms", "1")]).await.unwrap();
    until("the expired active segment is only remote", async || variants().await == [2, 16, 15, 16]).await;
    let latest = times.iter().position(|time| Some(time) == times.last()).unwrap();
    assert_eq!(offset_at(&cluster, 1, "t", MAX_TIMESTAMP).await, Some(latest as i64));
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(2..16));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_fetch_serves_several_remote_partitions_within_its_maximum_also_right_after_a_restart() {
    let (store, topics) = (Store::new(), ["a", "b", "c"]);
    let mut cluster = store.start(1).await;
    for topic in topics {
        write_offloaded(&cluster, topic, &[1], 2).await;
    }
    restart(&mut cluster, 1).await;
    cluster.until_partition("the broker leads", "c", |partition| partition.leader_id.0 == 1).await;
    until_offset(&cluster, 1, "c", EARLIEST, 0).await;
    let served = async |max_bytes| {
        let sizes = fetch_sizes(&cluster, &topics, max_bytes, 60_000).await;
        assert!(sizes.iter().sum::<usize>() <= (max_bytes as usize).max(RECORD_BYTES + 100), "{sizes:?}");
        sizes.iter().filter(|size| **size > 0).count()
    };
    assert!(served(1_000_000).await > 0, "the first fetch waits for the store");
    until("all partitions are served", async || served(1_000_000).await == 3).await;
    assert_eq!([served(600_000).await, served(1).await], [2, 1]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hung_store_delays_neither_producers_nor_the_local_partitions_of_a_fetch() {
    let store = Store::new();
    let cluster = store.start(1).await;
    write_offloaded(&cluster, "remote", &[1], 2).await;
    write(&cluster, "local", &[1], 1).await;
    store.inject(Effect::Hang, [Operation::Open, Operation::Create, Operation::Read, Operation::Write]);
    let sizes = fetch_sizes(&cluster, &["remote", "local"], 1_000_000, i32::MAX).await;
    assert!(sizes[0] == 0 && sizes[1] > 0, "{sizes:?}");
    append(&cluster, "remote", 8..20).await;
    assert!(!fetch(&cluster.client(1).await, "remote", 8).await.records.unwrap().is_empty());
    store.repair();
    until_local_segments(&cluster, 1, "remote", 1).await;
    assert_eq!(consume(&cluster, "remote").await, Vec::from_iter(0..20));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn read_committed_needs_no_later_segment() {
    let store = Store::new();
    let cluster = store.start(1).await;
    write_offloaded(&cluster, "t", &[1], 4).await;
    store.objects("/segments/")[1..].iter().for_each(|manifest| std::fs::write(manifest, "").unwrap());
    assert!(fetch_sizes(&cluster, &["t"], 1_000_000, 60_000).await[0] > 0);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gaps_of_a_topic_that_was_compacted_are_skipped() {
    let store = Store::new();
    let cluster = store.start(1).await;
    write(&cluster, "t", &[1], 0).await;
    for key in [0, 1, 9, 9, 9, 9, 9, 9, 9, 2, 9, 9, 9, 9, 9, 9, 3] {
        cluster.produce_until_accepted("t", &key.to_string(), RECORD_BYTES).await;
    }
    alter(&cluster, "t", &[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")]).await.unwrap();
    until("the topic is compacted", async || consume(&cluster, "t").await == [0, 1, 2, 9, 3]).await;
    alter(&cluster, "t", &[("cleanup.policy", "delete"), OFFLOAD[0], OFFLOAD[1]]).await.unwrap();
    until_offset(&cluster, 1, "t", EARLIEST_LOCAL, 16).await;
    assert_eq!(consume(&cluster, "t").await, [0, 1, 2, 9, 3]);
    for (from, expected) in [(2, 9), (7, 9), (10, 15)] {
        assert_eq!(librdkafka::consume(cluster.address(1), "t", from).await[0].offset, expected);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_fetch_quota_holds_back_only_remote_records() {
    let (store, quota) = (Store::new(), "remote.log.manager.fetch.max.bytes.per.second");
    let cluster = store.start(1).await;
    write_offloaded(&cluster, "remote", &[1], 2).await;
    write(&cluster, "local", &[1], 1).await;
    until("remote records are served", async || fetch_sizes(&cluster, &["remote"], 1, 0).await[0] > 0).await;
    cluster.configure(ALL_BROKERS, quota, "1").await;
    until("the quota is used up", async || fetch_sizes(&cluster, &["remote"], 1, 0).await == [0]).await;
    let sizes = fetch_sizes(&cluster, &["remote", "local"], 1_000_000, 60_000).await;
    assert!(sizes[0] == 0 && sizes[1] > 0, "{sizes:?}");
    cluster.configure(ALL_BROKERS, quota, "1000000000").await;
    assert_eq!(consume(&cluster, "remote").await, Vec::from_iter(0..8));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_that_cannot_be_read_is_a_problem_until_it_can() {
    let store = Store::new();
    let cluster = store.start(1).await;
    write_offloaded(&cluster, "t", &[1], 3).await;
    let first = data_of(&store.objects("/segments/")[0]);
    let glob = format!("**/{}/*.log", first.file_name().unwrap().display());
    let archived = Rule::new("archived", Effect::Errno(ErrorNumber(Errno::ACCESS))).on([Operation::Open]);
    store.0.faults().add(archived.at(glob)).unwrap();
    let client = cluster.client(1).await;
    until("the read fails", async || fetch(&client, "t", 0).await.error_code != 0).await;

    until("another object is read", async || {
        fetch(&client, "t", 4).await.records.is_some_and(|it| !it.is_empty())
    })
    .await;
    let status = cluster.plimsoll(1, &["status", "--json"]).await.unwrap();
    assert!(
        status.contains(r#""failing_replicas": 1"#) || status.contains(r#""failing_replicas":1"#),
        "{status}"
    );
    store.repair();
    until_problem(&cluster, None).await;
    cluster.stop().await;
}
