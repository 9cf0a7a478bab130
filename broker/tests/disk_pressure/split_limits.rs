//! The advice for segments of which a saturated directory can move only a part.

use quotafs::fault::{Effect, Operation, Rule};
use serde_json::Value;

use super::remedies::execute;
use super::support::*;
use crate::cluster::Cluster;

/// A split can then make about 40 segments of 344 kB.
const BALLAST_BYTES: u64 = 3 * MIB / 2;
/// Two such batches do not fit into one of those segments, so a split moves about 7 MB of them.
const WASTEFUL_BYTES: usize = 180_000;
/// Two of these do, so it moves about 14 MB.
const FITTING_BYTES: usize = 170_000;

async fn start_with_small_ballast() -> Cluster {
    let own = [
        ("log.dir.ballast.bytes", BALLAST_BYTES),
        ("log.scrub.interval.ms", 500),
        ("offsets.topic.replication.factor", 1),
        ("offsets.topic.num.partitions", 1),
    ];
    Cluster::start_with(1, |_| own.map(|(key, value)| (key, value.to_string())).into()).await
}

async fn start_with_topic(configs: &[(&'static str, &'static str)]) -> Cluster {
    let cluster = start_with_small_ballast().await;
    cluster.create_topic_with("t", configs).await;
    cluster
}

async fn start_with_small_segments(count: usize) -> Cluster {
    let cluster = start_with_small_ballast().await;
    write_small_segments(&cluster, "t", count).await;
    cluster.configure((2, "t"), "segment.ms", "3600000").await;
    cluster
}

async fn produce(cluster: &Cluster, count: usize, bytes: usize) {
    for _ in 0..count {
        cluster.produce_until_accepted("t", "key", bytes).await;
    }
}

/// Fills the disk, and runs only the advice's first option that promises enough, which must bring the directory back.
async fn follow_first_option(cluster: Cluster) -> Value {
    saturate(&cluster, 1, "t").await;
    // This setting tells nothing about the batches that were written earlier.
    cluster.configure((2, "t"), "max.message.bytes", "1000").await;
    let directory = json(cluster.address(1), &["--advise"]).await["directories"][0].take();
    let is_enough = |option: &&Value| {
        option["freed_bytes"].as_u64().unwrap() >= directory["needed_bytes"].as_u64().unwrap()
    };
    let option = directory["options"].as_array().unwrap().iter().find(is_enough).unwrap().clone();
    println!("following {option}");
    execute(option["command"].as_str().unwrap()).await;
    until_directory(&cluster, 1, 0, "state", "online").await;
    cluster.stop().await;
    option
}

fn lost_records(option: &Value) -> u64 {
    option["loss"]["records"].as_u64().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_a_trim_allows_for_the_batches_of_a_later_segment() {
    let cluster = start_with_small_segments(6).await;
    produce(&cluster, 100, WASTEFUL_BYTES).await;
    assert!(lost_records(&follow_first_option(cluster).await) < 72);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_a_segment_with_batches_above_a_step_is_not_trimmed_in_part() {
    let cluster = start_with_topic(&[]).await;
    produce(&cluster, 16, 400_000).await;
    commit(&cluster, "group", "t", 15).await;
    assert_eq!(lost_records(&follow_first_option(cluster).await), 16);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_a_linked_segment_is_not_trimmed_in_part() {
    let cluster = start_with_topic(&[("segment.bytes", "13700000")]).await;
    produce(&cluster, 150, FITTING_BYTES).await;
    let path = disk(&cluster, 1).path();
    std::fs::hard_link(&segments(path, "t")[0], path.join("backup.log")).unwrap();
    commit(&cluster, "group", "t", 60).await;
    // Only the second segment, from offset 80 on, frees space.
    assert!((81..150).contains(&lost_records(&follow_first_option(cluster).await)));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_the_batches_of_another_segment_do_not_enlarge_a_trim() {
    let cluster = start_with_topic(&[("segment.bytes", "17100000")]).await;
    produce(&cluster, 100, FITTING_BYTES).await;
    produce(&cluster, 60, WASTEFUL_BYTES).await;
    assert!(lost_records(&follow_first_option(cluster).await) < 45);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_a_trim_leaves_the_inodes_for_a_roll_and_for_the_return() {
    let cluster = start_with_topic(&[]).await;
    produce(&cluster, 100, FITTING_BYTES).await;
    leave_free_inodes(disk(&cluster, 1), 110);
    assert!(lost_records(&follow_first_option(cluster).await) < 75);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_a_trim_counts_the_inodes_of_the_segments_that_it_deletes() {
    let cluster = start_with_small_segments(30).await;
    produce(&cluster, 70, FITTING_BYTES).await;
    leave_free_inodes(disk(&cluster, 1), 50);
    assert!(lost_records(&follow_first_option(cluster).await) < 75);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_dropping_damage_is_offered_only_if_its_split_and_the_compaction_fit() {
    for (records, keys, damaged, is_offered) in [(70, 1, 5, false), (70, 1, 60, true), (130, 95, 120, false)]
    {
        let cluster = start_with_topic(&[("cleanup.policy", "compact")]).await;
        for offset in 0..records {
            cluster.produce_until_accepted("t", &(offset % keys).to_string(), WASTEFUL_BYTES).await;
        }
        damage_first_segment(&cluster, "t", damaged * WASTEFUL_BYTES as u64 + 50_000).await;
        assert_eq!(follow_first_option(cluster).await["risk"] == "damaged_records", is_offered);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_the_compaction_of_a_superseded_segment_is_announced_beside_a_large_live_one() {
    let cluster = start_with_topic(&[
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "1"),
        ("segment.bytes", "34100000"),
    ])
    .await;
    produce(&cluster, 200, FITTING_BYTES).await;
    for key in 0..190 {
        cluster.produce_until_accepted("t", &key.to_string(), FITTING_BYTES).await;
    }
    let faults = disk(&cluster, 1).faults();
    faults.add(Rule::new("compaction", Effect::Hang).on([Operation::Write]).at("t-0/*.cleaned")).unwrap();
    saturate(&cluster, 1, "t").await;
    let notes = json(cluster.address(1), &["--advise"]).await["directories"][0]["notes"].to_string();
    faults.clear();
    assert!(notes.contains("Compaction is freeing"), "{notes}");
    until_directory(&cluster, 1, 0, "state", "online").await;
    cluster.stop().await;
}
