//! A leader that has copied a compacted log must know where each epoch ends, although their first records are gone.

use std::collections::BTreeMap;

use kafka_protocol::messages::AlterClientQuotasRequest;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};

use crate::cluster::{Cluster, until};
use crate::librdkafka;

const TOPIC: (i8, &str) = (2, "t");
/// Broker 1 is the controller, and gets the new replica.
const NEW: i32 = 1;
const ABSENT: i32 = 2;
const ORIGINAL: i32 = 3;

async fn write(cluster: &Cluster, key: &str, value: &str, count: usize) {
    let records = vec![(key.to_owned(), value.to_owned()); count];
    librdkafka::produce(cluster.address(NEW), "t", &[], records).await;
}

async fn until_led_by(cluster: &Cluster, id: i32) {
    cluster.until_partition(&format!("broker {id} leads"), "t", |it| it.leader_id.0 == id).await;
}

async fn table(cluster: &Cluster) -> BTreeMap<String, String> {
    let records = librdkafka::consume(cluster.address(NEW), "t", 0).await;
    records.into_iter().map(|record| (record.key, String::from_utf8(record.value).unwrap())).collect()
}

/// Lets the original replica lead alone in a new epoch, in which it writes records that later ones supersede.
async fn write_obsolete_epoch(cluster: &mut Cluster) {
    cluster.start_member(ORIGINAL).await;
    until_led_by(cluster, ORIGINAL).await;
    // Compaction would keep the last batch of an idempotent producer.
    for _ in 0..3 {
        cluster.produce_until_accepted("t", "other", 1).await;
    }
}

async fn compact(cluster: &Cluster) {
    cluster.configure(TOPIC, "segment.ms", "1").await;
    cluster.configure(TOPIC, "min.cleanable.dirty.ratio", "0").await;
    cluster.configure(TOPIC, "min.compaction.lag.ms", "0").await;
    until("the obsolete records are gone", async || {
        write(cluster, "other", "last", 1).await;
        let records = librdkafka::consume(cluster.address(NEW), "t", 0).await;
        records.iter().all(|record| record.key != "other" || record.value == b"last")
    })
    .await;
    cluster.configure(TOPIC, "min.compaction.lag.ms", "3600000").await;
}

/// A cluster whose only running replica has compacted away the epochs in which the absent one has diverged.
async fn with_compacted_epochs(extra: &[(&'static str, &str)]) -> Cluster {
    let settings = extra.iter().chain(&[("log.cleaner.backoff.ms", "100")]);
    let settings = Vec::from_iter(settings.map(|(key, value)| (*key, (*value).to_owned())));
    let mut cluster = Cluster::start_with(3, |_| settings.clone()).await;
    cluster.create_topic_on("t", &[ABSENT, ORIGINAL]).await;
    cluster.configure(TOPIC, "min.compaction.lag.ms", "3600000").await;
    cluster.configure(TOPIC, "cleanup.policy", "compact").await;
    cluster.configure(TOPIC, "unclean.leader.election.enable", "true").await;
    write(&cluster, "key", "committed", 1).await;

    cluster.stop_member(ORIGINAL).await;
    write(&cluster, "key", "diverged", 2).await;
    cluster.stop_member(ABSENT).await;
    write_obsolete_epoch(&mut cluster).await;
    cluster.stop_member(ORIGINAL).await;
    write_obsolete_epoch(&mut cluster).await;
    compact(&cluster).await;
    cluster
}

/// Adds the new replica, lets it lead the absent one, and checks that their values agree afterwards.
async fn check_copy(mut cluster: Cluster) {
    cluster.plimsoll(NEW, &["partition", "move", "--yes", "--replicas=1,2,3", "t-0"]).await.unwrap();
    cluster.until_partition("the new replica is in sync", "t", |it| it.isr_nodes.len() == 2).await;
    cluster.stop_member(ORIGINAL).await;
    until_led_by(&cluster, NEW).await;
    let committed = table(&cluster).await;
    assert_eq!(committed["key"], "committed");

    cluster.start_member(ABSENT).await;
    cluster.reassign("t", &[ABSENT]).await;
    until_led_by(&cluster, ABSENT).await;
    assert_eq!(table(&cluster).await, committed);
    cluster.stop().await;
}

async fn allow_one_connection(cluster: &mut Cluster) {
    cluster.stop_member(ORIGINAL).await;
    cluster.member(ORIGINAL).set("max.connections.per.ip", "1".to_owned());
    cluster.start_member(ORIGINAL).await;
    until_led_by(cluster, ORIGINAL).await;
}

/// The smallest quota delays each of the new replica's queries by a second.
async fn set_request_quota(cluster: &Cluster, percentage: f64) {
    let entity = EntityData::default()
        .with_entity_type("client-id".into())
        .with_entity_name(Some(format!("replica-fetcher-{NEW}").into()));
    let quota = OpData::default().with_key("request_percentage".into()).with_value(percentage);
    let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![quota]);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    assert_eq!(cluster.client(NEW).await.call(request).await.unwrap().entries[0].error_code, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_copied_a_compacted_log_makes_a_diverged_follower_truncate() {
    check_copy(with_compacted_epochs(&[]).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_copies_the_epochs_from_a_leader_that_accepts_one_connection() {
    let mut cluster = with_compacted_epochs(&[]).await;
    allow_one_connection(&mut cluster).await;
    check_copy(cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_a_follower_copies_a_compacted_log_while_another_partition_fills_the_responses() {
    // Each response has one batch, so the backlog takes far more fetches than the compacted log.
    let cluster = with_compacted_epochs(&[("replica.fetch.response.max.bytes", "1")]).await;
    cluster.create_topic_on("u", &[ORIGINAL]).await;
    let backlog = vec![("key".to_owned(), "value".to_owned()); 20_000];
    librdkafka::produce(cluster.address(NEW), "u", &[("batch.num.messages", "1")], backlog).await;

    cluster.plimsoll(NEW, &["partition", "move", "--yes", "--replicas=3,1", "u-0", "t-0"]).await.unwrap();
    cluster.until_partition("the new replica is in sync", "t", |it| it.isr_nodes.len() == 2).await;
    assert_eq!(cluster.partition("u", NEW).await.unwrap().isr_nodes.len(), 1, "the backlog went first");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_other_partitions_replicate_during_a_lookup_on_the_only_connection() {
    const OTHERS: [&str; 3] = ["u", "v", "w"];
    let mut cluster = Cluster::start_with(3, |_| vec![("log.cleaner.backoff.ms", "100".to_owned())]).await;
    for topic in OTHERS.into_iter().chain(["t"]) {
        cluster.create_topic_on(topic, &[ORIGINAL]).await;
    }
    cluster.configure(TOPIC, "min.compaction.lag.ms", "3600000").await;
    cluster.configure(TOPIC, "cleanup.policy", "compact").await;
    for replicas in [[ABSENT, ORIGINAL], [ORIGINAL, ABSENT]].iter().cycle().take(100) {
        cluster.reassign("t", replicas).await;
        cluster.plimsoll(NEW, &["partition", "elect", "--yes", "t-0"]).await.unwrap();
        until_led_by(&cluster, replicas[0]).await;
        cluster.produce_until_accepted("t", "other", 1).await;
    }
    cluster.reassign("t", &[ORIGINAL]).await;
    compact(&cluster).await;
    set_request_quota(&cluster, 1e-6).await;
    allow_one_connection(&mut cluster).await;

    cluster.plimsoll(NEW, &["partition", "move", "--yes", "--replicas=3,1", "t-0"]).await.unwrap();
    for topic in OTHERS {
        cluster.reassign(topic, &[ORIGINAL, NEW]).await;
    }
    assert_eq!(cluster.partition("t", NEW).await.unwrap().isr_nodes.len(), 1, "the lookup has ended");
    set_request_quota(&cluster, 1000.0).await;
    cluster.until_partition("the new replica is in sync", "t", |it| it.isr_nodes.len() == 2).await;
    cluster.stop().await;
}
