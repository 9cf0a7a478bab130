//! Fills a log directory in random ways. Following `plimsoll log-dirs --advise` must bring it back online, and
//! lose only the records that the advice predicted. `ADVICE_SEED` replays one seed.

use std::collections::BTreeSet;

use quotafs::QuotaDir;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use regex::Regex;
use serde_json::Value;

use super::remedies::execute;
use super::support::*;
use crate::cluster::{Cluster, until};

/// With so small a ballast, the larger segments cannot be split.
const BALLAST_BYTES: u64 = MIB;
/// The free space that the directory needs to come back online: the ballast plus a margin.
const RETURN_BYTES: u64 = BALLAST_BYTES + 4 * MIB;
const RETURN_INODES: u64 = 96;
const COMPACTED_KEYS: i64 = 3;
/// One step of a split takes two records of the first size, one of the second, and none of the third.
const VALUE_BYTES: [usize; 3] = [100_000, 120_000, 250_000];

#[derive(Debug, Default)]
struct Topic {
    name: String,
    records: i64,
    is_compacted: bool,
    committed: Option<i64>,
    damaged: Option<i64>,
    /// The offsets that the advice said would be lost.
    given_up: BTreeSet<i64>,
    /// The maximum number of unread records that the advice predicted the group would lose.
    unread_max: i64,
    may_lose_oldest: bool,
    may_lose_consumed: bool,
    is_deleted: bool,
}

async fn write_topic(cluster: &Cluster, random: &mut SmallRng, name: String, value_bytes: usize) -> Topic {
    let is_compacted = random.random_bool(0.5);
    let configs = [
        ("cleanup.policy", if is_compacted { "compact" } else { "delete" }),
        ("segment.bytes", *["1048576", "1073741824"].choose(random).unwrap()),
        ("min.compaction.lag.ms", *["0", "3600000"].choose(random).unwrap()),
        ("min.cleanable.dirty.ratio", "1"),
    ];
    cluster.create_topic_with(&name, &configs).await;
    let records = random.random_range(60..90);
    for offset in 0..records {
        let key = if is_compacted { offset % COMPACTED_KEYS } else { offset };
        cluster.produce_until_accepted(&name, &key.to_string(), value_bytes).await;
    }

    let committed = random.random_bool(0.6).then(|| random.random_range(0..=records));
    if let Some(offset) = committed {
        commit(cluster, &name, &name, offset).await;
    }
    let damaged = random.random_bool(0.4).then(|| random.random_range(0..(800_000 / value_bytes) as i64));
    if let Some(offset) = damaged {
        damage_first_segment(cluster, &name, offset as u64 * value_bytes as u64 + 50_000).await;
    }
    Topic { name, records, is_compacted, committed, damaged, ..Topic::default() }
}

async fn reach_full_state(random: &mut SmallRng, value_bytes: usize) -> (Cluster, Vec<Topic>) {
    let builder = QuotaDir::builder().quota(512 * MIB);
    let builder = if random.random_bool(0.5) { builder.copy_on_write() } else { builder };
    let own = [("log.scrub.interval.ms", 500), ("log.dir.ballast.bytes", BALLAST_BYTES)];
    let settings = [settings(), own.map(|(key, value)| (key, value.to_string())).into()].concat();
    let mut cluster = Cluster::start_on(builder.build().unwrap(), settings).await;
    let mut topics = Vec::new();
    for number in 0..random.random_range(1..=3) {
        topics.push(write_topic(&cluster, random, format!("t{number}"), value_bytes).await);
    }
    if random.random_bool(0.3) {
        cluster.configure(ALL_BROKERS, "movements.held", "return").await;
    }

    if random.random_bool(0.25) {
        write_small_segments(&cluster, "small", 40).await;
        topics.push(Topic { name: "small".to_owned(), records: 40, ..Topic::default() });
        use_up_inodes(&cluster, "small").await;
    } else {
        saturate(&cluster, 1, "t0").await;
    }
    if random.random_bool(0.3) {
        cluster.stop_member(1).await;
        cluster.start_member(1).await;
    }
    if random.random_bool(0.5) {
        cluster.configure((2, "t0"), "max.message.bytes", "1000").await;
    }
    if random.random_bool(0.25) {
        // Another program takes most of the reserve.
        leave_free(disk(&cluster, 1), random.random_range(BALLAST_BYTES / 4..BALLAST_BYTES * 3 / 4));
    }
    (cluster, topics)
}

fn note_losses(option: &Value, topics: &mut [Topic]) {
    let Some(topic) = topics.iter_mut().find(|topic| option["topic"] == *topic.name) else { return };
    topic.unread_max +=
        option["unread"].as_array().unwrap().iter().map(|it| it["records"].as_i64().unwrap()).sum::<i64>();
    match option["risk"].as_str().unwrap() {
        "lossless" | "superseded_records" => {}
        "consumed_records" => topic.may_lose_consumed = true,
        "damaged_records" => {
            for range in
                Regex::new(r"(\d+) to (\d+)").unwrap().captures_iter(option["description"].as_str().unwrap())
            {
                topic.given_up.extend(range[1].parse::<i64>().unwrap()..=range[2].parse().unwrap());
            }
        }
        "oldest_records" | "all_records" => topic.may_lose_oldest = true,
        "whole_topic" => topic.is_deleted = true,
        other => panic!("nothing in this state calls for {other}"),
    }
}

/// Polls `plimsoll log-dirs --advise` for the next suggested way to free space, and returns `None` once the directory
/// is online. Keeps polling while the advice needs no action, or while the previous suggestion, `last`, is still
/// taking effect.
async fn next_option(cluster: &Cluster, last: &Value) -> Option<Value> {
    let mut next = None;
    until(&format!("the directory is online, or there is other advice than {last}"), async || {
        let directory = json(cluster.address(1), &["--advise"]).await["directories"][0].take();
        if directory["state"] != "saturated" {
            return true;
        }
        // This is null once every topic is empty, until the directory is back online.
        let first = directory["options"][0].clone();
        let space = disk(cluster, 1).status().unwrap().mount;
        let has_room = space.free_bytes >= RETURN_BYTES && space.free_inodes >= RETURN_INODES;
        let is_returning = !disk(cluster, 1).path().join(".plimsoll_saturated").exists()
            || disk(cluster, 1).path().join(".plimsoll_ballast_inode_00").exists();
        let is_needed = !has_room && !is_returning || first["topic"] == "";
        let is_new = first["command"] != last["command"] && first["is_unread_incomplete"] == false;
        next = (is_needed && is_new).then_some(first);
        next.is_some()
    })
    .await;
    next
}

async fn assert_losses_were_announced(cluster: &Cluster, topic: &Topic) {
    // If the record that this test corrupted is still in the log, start reading after it. Only losses caused by the
    // commands that `log-dirs --advise` suggested count here.
    let from = topic.damaged.filter(|offset| !topic.given_up.contains(offset)).map_or(0, |offset| offset + 1);
    let records = librdkafka::consume(cluster.address(1), &topic.name, from).await;
    let read: BTreeSet<i64> = records.iter().map(|record| record.offset).collect();

    let first_kept = read.first().copied().unwrap_or(topic.records);
    let needed = if topic.is_compacted { topic.records - COMPACTED_KEYS } else { from };
    let lost: Vec<_> =
        (needed..topic.records).filter(|it| !read.contains(it) && !topic.given_up.contains(it)).collect();
    let committed = topic.committed.unwrap_or(0);
    let is_announced = |offset: &i64| {
        *offset < first_kept && (topic.may_lose_oldest || topic.may_lose_consumed && *offset < committed)
    };
    assert!(lost.iter().all(is_announced), "{lost:?} are lost: {topic:?}");
    let unread = lost.iter().filter(|offset| **offset >= committed).count() as i64;
    assert!(
        topic.committed.is_none() || unread <= topic.unread_max,
        "{unread} unread records are lost: {topic:?}"
    );
}

async fn check(seed: u64) {
    // The offset gives seed 3,770,240,474 the first size, which its case needs.
    let value_bytes = VALUE_BYTES[(seed + 1) as usize % VALUE_BYTES.len()];
    let (cluster, mut topics) = reach_full_state(&mut SmallRng::seed_from_u64(seed), value_bytes).await;
    println!("seed {seed}: {topics:?}");
    let mut last = Value::Null;
    while let Some(option) = next_option(&cluster, &last).await {
        println!("following {option}");
        note_losses(&option, &mut topics);
        execute(option["command"].as_str().unwrap()).await;
        last = option;
    }

    until_directory(&cluster, 1, 0, "state", "online").await;
    for topic in topics.iter().filter(|topic| !topic.is_deleted) {
        assert_losses_were_announced(&cluster, topic).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn following_the_advice_ends_fixed_full_states() {
    for seed in 0..2 {
        check(seed).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_following_the_advice_ends_more_fixed_full_states() {
    // In the last two, the damaged segment could be split only if its batches filled each new segment exactly, or if
    // the repair wrote no file first.
    for seed in (2..6).chain([3_770_240_474, 2_004_599_981]) {
        check(seed).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn soak_following_the_advice_ends_random_full_states() {
    if let Ok(seed) = std::env::var("ADVICE_SEED") {
        return check(seed.parse().unwrap()).await;
    }
    let first = u64::from(rand::random::<u32>());
    for seed in first..first + 60 {
        check(seed).await;
    }
}
