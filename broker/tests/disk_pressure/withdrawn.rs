//! Draws the history of a withdrawn replica. Compaction or truncation must bring its directory back online, and no
//! diverged record may supersede one that the leader has.

use std::collections::BTreeMap;

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::free_limits::saturate_follower;
use super::support::*;
use crate::cluster::{Cluster, until};
use crate::corruption::log_content;

const TOPIC: (i8, &str) = (2, "t");
/// Broker 1 is the controller, and has no replica.
const FULL: i32 = 2;
const OTHER: i32 = 3;
const KEYS: usize = 3;
/// They take more than the margin of the default ballast.
const RECORDS: usize = 64;

#[derive(Debug)]
struct History {
    /// How often the two replicas take turns at leading alone, after unclean elections.
    lone_terms: u64,
    loses_high_watermark: bool,
    has_default_settings: bool,
    is_transactional: bool,
    first_leader: i32,
}

impl History {
    fn draw(seed: u64) -> Self {
        let mut random = SmallRng::seed_from_u64(seed);
        Self {
            lone_terms: seed % 4,
            loses_high_watermark: seed % 8 < 4,
            has_default_settings: random.random(),
            is_transactional: random.random(),
            first_leader: random.random_range(FULL..=OTHER),
        }
    }
}

const fn other_than(id: i32) -> i32 {
    FULL + OTHER - id
}

async fn start_with_committed_records(history: &History) -> Cluster {
    let default_ballast = vec![("log.dir.ballast.bytes", (40 * MIB).to_string())];
    let settings = if history.has_default_settings { default_ballast } else { settings() };
    let cluster = Cluster::start_with(3, |_| settings.clone()).await;
    cluster.create_topic_on("t", &[history.first_leader, other_than(history.first_leader)]).await;
    cluster.configure(TOPIC, "min.compaction.lag.ms", "3600000").await;
    cluster.configure(TOPIC, "cleanup.policy", "compact").await;
    cluster.configure(TOPIC, "unclean.leader.election.enable", "true").await;

    let id: &[_] = if history.is_transactional { &[("transactional.id", "id")] } else { &[] };
    write_committed(&cluster, id).await;
    cluster
}

async fn write_committed(cluster: &Cluster, producer: &[(&str, &str)]) {
    let records = (0..RECORDS).map(|index| ((index % KEYS).to_string(), "x".repeat(RECORD_BYTES)));
    librdkafka::produce(cluster.address(1), "t", producer, records).await;
    // A marker follows its commit's response, and an unclean election could lose it.
    until("the records are readable", async || last_offsets(cluster).await.len() == KEYS).await;
}

async fn until_led_by(cluster: &Cluster, id: i32) {
    cluster
        .until_partition(&format!("broker {id} leads"), "t", |partition| partition.leader_id.0 == id)
        .await;
}

/// Stops the only running replica, and lets the other one lead.
async fn hand_over_to(cluster: &mut Cluster, id: i32) {
    cluster.stop_member(other_than(id)).await;
    cluster.start_member(id).await;
    until_led_by(cluster, id).await;
}

/// Only the diverged records reuse a committed key.
async fn write_alone(cluster: &Cluster, id: i32, records: usize) {
    for _ in 0..records {
        cluster.produce_until_accepted("t", if id == FULL { "0" } else { "new" }, 1).await;
    }
}

/// Lets the replicas take turns at leading alone. The last turn is that of the replica that will fill.
async fn diverge(cluster: &mut Cluster, lone_terms: u64) {
    let mut leader = if lone_terms.is_multiple_of(2) { OTHER } else { FULL };
    cluster.stop_member(other_than(leader)).await;
    write_alone(cluster, leader, 2).await;
    for _ in 1..lone_terms {
        leader = other_than(leader);
        hand_over_to(cluster, leader).await;
        write_alone(cluster, leader, 2).await;
    }
}

/// Elects the other replica, and lets its log grow past the end of the diverged one.
async fn overrule(cluster: &mut Cluster) {
    hand_over_to(cluster, OTHER).await;
    write_alone(cluster, OTHER, 100).await;
    cluster.start_member(FULL).await;
}

async fn until_truncated(cluster: &Cluster) {
    until("the replica has only records of its leader", async || {
        match (log_content(cluster, OTHER), log_content(cluster, FULL)) {
            (Ok(leader), Ok(replica)) => leader.starts_with(&replica),
            _ => false,
        }
    })
    .await;
}

/// The leader's latest offset of each key must also be that of the other replica, once it has rejoined and leads.
async fn assert_replicas_agree(mut cluster: Cluster) {
    cluster
        .until_partition("the replica has rejoined", "t", |partition| partition.isr_nodes.len() == 2)
        .await;
    let committed = last_offsets(&cluster).await;
    assert!((0..KEYS).all(|key| committed.contains_key(&key.to_string())), "{committed:?}");
    cluster.stop_member(OTHER).await;
    until_led_by(&cluster, FULL).await;
    assert_eq!(last_offsets(&cluster).await, committed);
    cluster.stop().await;
}

async fn last_offsets(cluster: &Cluster) -> BTreeMap<String, i64> {
    let records = librdkafka::consume(cluster.address(1), "t", 0).await;
    records.into_iter().map(|record| (record.key, record.offset)).collect()
}

async fn check(seed: u64) {
    let history = History::draw(seed);
    println!("seed {seed}: {history:?}");
    let mut cluster = start_with_committed_records(&history).await;
    if history.lone_terms > 0 {
        diverge(&mut cluster, history.lone_terms).await;
    }
    saturate_follower(&cluster).await;
    if history.lone_terms > 0 {
        overrule(&mut cluster).await;
    }
    until_led_by(&cluster, OTHER).await;
    if history.loses_high_watermark {
        restart_without_high_watermarks(&mut cluster, FULL).await;
    } else {
        // Until then, compaction takes the diverged records as committed.
        until_truncated(&cluster).await;
    }
    cluster.configure(TOPIC, "min.compaction.lag.ms", "0").await;
    until_directory(&cluster, FULL, 0, "state", "online").await;
    assert_replicas_agree(cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_withdrawn_replica_compacts_without_its_high_watermark() {
    check(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_withdrawn_replica_truncates_below_its_high_watermark() {
    check(7).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_a_withdrawn_replica_compacts_after_other_histories() {
    for seed in [1, 2, 3] {
        check(seed).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn soak_a_withdrawn_replica_compacts_after_random_histories() {
    let first = u64::from(rand::random::<u32>());
    for seed in first..first + 16 {
        check(seed).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_withdrawn_replica_frees_the_records_that_its_leader_lacks() {
    let mut cluster = start_with_committed_records(&History::draw(0)).await;
    diverge(&mut cluster, 1).await;
    for _ in 0..RECORDS {
        cluster.produce_until_accepted("t", "diverged", RECORD_BYTES).await;
    }
    saturate_follower(&cluster).await;
    overrule(&mut cluster).await;
    until_directory(&cluster, FULL, 0, "state", "online").await;
    assert_replicas_agree(cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_advice_offers_no_abort_for_a_marker_that_a_withdrawn_replica_lacks() {
    let cluster = start(3).await;
    cluster.create_topic_on("t", &[OTHER, FULL]).await;
    cluster.configure(TOPIC, "cleanup.policy", "compact").await;
    leave_free(disk(&cluster, FULL), 4 * MIB);
    write_committed(&cluster, &[("transactional.id", "id")]).await;
    until_directory(&cluster, FULL, 0, "state", "saturated").await;

    let mut advice = String::new();
    until("the advice names the transaction", async || {
        advice = stdout(log_dirs(cluster.address(FULL), &["--advise"]).await);
        advice.contains("A transaction of producer")
    })
    .await;
    assert!(advice.contains("stopped copying") && !advice.contains("transaction abort"), "{advice}");
    cluster.stop().await;
}
