//! Draws the history of a compacted log whose replica is withdrawn, and has lost its high watermark in a crash.
//! Compaction must bring the directory back online, and no diverged record may supersede a committed one.

use std::collections::BTreeMap;

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::free_limits::saturate_follower;
use super::support::*;
use crate::cluster::{Cluster, until};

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
    has_default_settings: bool,
    is_transactional: bool,
    first_leader: i32,
}

impl History {
    fn draw(seed: u64) -> Self {
        let mut random = SmallRng::seed_from_u64(seed);
        Self {
            lone_terms: seed % 4,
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
    let records = (0..RECORDS).map(|index| ((index % KEYS).to_string(), "x".repeat(RECORD_BYTES)));
    librdkafka::produce(cluster.address(1), "t", id, records).await;
    // A marker follows its commit's response, and an unclean election could lose it.
    until("the records are readable", async || last_offsets(&cluster).await.len() == KEYS).await;
    cluster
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

/// Saturates the replica in the last of its terms. The other replica's log then grows past its end.
async fn diverge_and_saturate(cluster: &mut Cluster, lone_terms: u64) {
    let mut leader = if lone_terms.is_multiple_of(2) { OTHER } else { FULL };
    cluster.stop_member(other_than(leader)).await;
    write_alone(cluster, leader, 2).await;
    for _ in 1..lone_terms {
        leader = other_than(leader);
        hand_over_to(cluster, leader).await;
        write_alone(cluster, leader, 2).await;
    }
    saturate_follower(cluster).await;

    hand_over_to(cluster, OTHER).await;
    write_alone(cluster, OTHER, 20).await;
    cluster.start_member(FULL).await;
}

async fn last_offsets(cluster: &Cluster) -> BTreeMap<String, i64> {
    let records = librdkafka::consume(cluster.address(1), "t", 0).await;
    records.into_iter().map(|record| (record.key, record.offset)).collect()
}

async fn check(seed: u64) {
    let history = History::draw(seed);
    println!("seed {seed}: {history:?}");
    let mut cluster = start_with_committed_records(&history).await;
    if history.lone_terms == 0 {
        saturate_follower(&cluster).await;
    } else {
        diverge_and_saturate(&mut cluster, history.lone_terms).await;
    }
    until_led_by(&cluster, OTHER).await;
    restart_without_high_watermarks(&mut cluster, FULL).await;
    until_directory(&cluster, FULL, 0, "state", "saturated").await;
    let committed = last_offsets(&cluster).await;
    assert!((0..KEYS).all(|key| committed.contains_key(&key.to_string())), "{committed:?}");

    cluster.configure(TOPIC, "min.compaction.lag.ms", "0").await;
    until_directory(&cluster, FULL, 0, "state", "online").await;
    cluster
        .until_partition("the replica has rejoined", "t", |partition| partition.isr_nodes.len() == 2)
        .await;

    cluster.stop_member(OTHER).await;
    until_led_by(&cluster, FULL).await;
    assert_eq!(last_offsets(&cluster).await, committed);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_withdrawn_replica_compacts_without_its_high_watermark() {
    check(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_withdrawn_replica_compacts_only_what_its_leader_has() {
    check(3).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_a_withdrawn_replica_compacts_after_other_histories() {
    for seed in [1, 2, 4] {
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
