//! Runs each kind of command that `plimsoll log-dirs --advise` suggests, and compares the bytes freed with the
//! prediction.

use quotafs::QuotaDir;
use serde_json::{Value, json};

use super::remedies::{alter_reassignment, execute};
use super::support::*;
use crate::cluster::{Cluster, until};
use crate::commands::shell::Shell;

const RISKS: [&str; 9] = [
    "lossless",
    "superseded_records",
    "consumed_records",
    "damaged_records",
    "removed_segments",
    "oldest_records",
    "all_records",
    "stray_log",
    "whole_topic",
];

/// Waits until broker 1 suggests a way to free space with this `risk` and `topic`, and checks the order of all
/// suggestions.
async fn option(cluster: &Cluster, risk: &str, topic: &str) -> Value {
    let mut found = None;
    until(&format!("{risk} is advised for {topic}"), async || {
        let advice = json(cluster.address(1), &["--advise"]).await;
        let options = advice["directories"][0]["options"].as_array().cloned().unwrap_or_default();
        assert!(
            options.iter().map(|option| RISKS.iter().position(|risk| option["risk"] == *risk)).is_sorted()
        );
        assert!(!advice.to_string().contains("__consumer_offsets"), "{advice}");
        let is_meant =
            |it: &Value| it["risk"] == risk && it["topic"] == topic && it["is_unread_incomplete"] == false;
        found = options.into_iter().find(is_meant);
        found.is_some()
    })
    .await;
    found.unwrap()
}

/// The disk's used bytes, excluding the ballast file. The broker recreates that file when the log directory comes
/// back online, which would hide the space freed.
fn used_by_logs(disk: &QuotaDir) -> u64 {
    let ballast = std::fs::metadata(disk.path().join(".plimsoll_ballast"));
    used_bytes(disk).saturating_sub(ballast.map_or(0, |file| file.len()))
}

/// Applies one suggestion for freeing space. Returns the groups that were predicted to lose records.
async fn follow(cluster: &Cluster, disk: &QuotaDir, risk: &str, topic: &str) -> Value {
    let mut option = option(cluster, risk, topic).await;
    let (predicted, used) = (option["freed_bytes"].as_u64().unwrap(), used_by_logs(disk));
    assert!(predicted > 900_000, "{option}");
    execute(option["command"].as_str().unwrap()).await;
    let measure = || used.saturating_sub(used_by_logs(disk));
    let mut freed = 0;
    until(&format!("{option} has freed its bytes"), async || {
        freed = measure();
        // Request the advice again as a way to wait for any deletion in progress: the broker cannot measure a log
        // until the deletion has finished.
        json(cluster.address(1), &["--advise"]).await;
        freed >= predicted / 10 * 9 && measure() == freed
    })
    .await;
    assert!(freed.abs_diff(predicted) <= predicted / 10, "{freed} bytes were freed by {option}");
    option["unread"].take()
}

/// Writes five segments with two alternating keys to a compacted topic. `setting` keeps the cleaner from compacting
/// them yet.
async fn write_compacted(cluster: &Cluster, topic: &str, (key, value): (&str, &str)) {
    write(cluster, topic, &[1], 0).await;
    cluster.configure((2, topic), key, value).await;
    cluster.configure((2, topic), "cleanup.policy", "compact").await;
    for offset in 0..20 {
        cluster.produce_until_accepted(topic, &(offset % 2).to_string(), RECORD_BYTES).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_deletion_frees_the_predicted_bytes_of_a_saturated_directory() {
    let cluster = start(1).await;
    let (disk, hostile) = (disk(&cluster, 1), "$(touch x) 'a'\n\u{1b}[2J");
    for (topic, segments) in [("a.b", 4), ("a-b", 1), ("t", 12)] {
        write(&cluster, topic, &[1], segments).await;
    }
    write_compacted(&cluster, "compacted", ("min.compaction.lag.ms", "3600000")).await;
    for (group, topic, offset) in [("fast", "t", 48), (hostile, "t", 12), ("fast", "a.b", 6)] {
        commit(&cluster, group, topic, offset).await;
    }
    cluster.configure(ALL_BROKERS, "movements.held", "return").await;
    saturate(&cluster, 1, "t").await;

    assert_eq!(follow(&cluster, disk, "consumed_records", "t").await, json!([]));
    let text = stdout(log_dirs(cluster.address(1), &["--advise"]).await);
    assert!(text.contains("A shorter retention frees nothing of compacted"), "{text}");
    assert!(text.contains("touch x") && !text.contains('\u{1b}') && !text.contains("Group $("), "{text}");
    segments(disk.path(), "t")[..2].iter().for_each(|segment| std::fs::remove_file(segment).unwrap());
    let loses = |records: u64| json!([{"group": hostile, "records": records}]);
    assert_eq!(follow(&cluster, disk, "removed_segments", "t").await, loses(8));
    // A trim has the size of the need, so take away what has been freed.
    leave_free(disk, MIB);
    assert_eq!(follow(&cluster, disk, "oldest_records", "t").await, loses(14));
    leave_free(disk, MIB);
    assert_eq!(follow(&cluster, disk, "all_records", "t").await, loses(14));
    assert_eq!(follow(&cluster, disk, "whole_topic", "a.b").await, json!([{"group": "fast", "records": 10}]));
    assert!(disk.path().join("a-b-0").exists(), "a dot in a name matches no other topic");
    leave_free(disk, MIB);
    follow(&cluster, disk, "all_records", "compacted").await;
    let advice = stdout(log_dirs(cluster.address(1), &["--advise"]).await);
    assert!(
        advice.contains("alone for its min.compaction.lag.ms") && !advice.contains("Compact compacted"),
        "{advice}"
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn consumed_records_inside_a_large_segment_are_freed_as_predicted() {
    let cluster = start(1).await;
    write(&cluster, "t", &[1], 0).await;
    cluster.configure((2, "t"), "segment.bytes", "1073741824").await;
    for offset in 0..40 {
        cluster
            .produce_until_accepted("t", &offset.to_string(), if offset < 10 { RECORD_BYTES } else { 10_000 })
            .await;
    }
    commit(&cluster, "group", "t", 10).await;
    saturate(&cluster, 1, "t").await;
    follow(&cluster, disk(&cluster, 1), "consumed_records", "t").await;
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(10..40));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_to_another_broker_frees_the_predicted_bytes_of_a_saturated_directory() {
    let cluster = start(2).await;
    write(&cluster, "t", &[1], 3).await;
    saturate(&cluster, 1, "t").await;
    follow(&cluster, disk(&cluster, 1), "lossless", "t").await;
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..12));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_and_a_move_between_directories_free_the_predicted_bytes_before_it_is_full() {
    let (mut cluster, disks) = start_with_two_disks().await;
    write_compacted(&cluster, "t", ("min.cleanable.dirty.ratio", "1")).await;
    // Restart the broker to begin a second leader epoch. Compaction will remove the first records of both epochs, and
    // the move between directories must handle that.
    cluster.stop_member(1).await;
    cluster.start_member(1).await;
    for key in ["0", "1", "0", "1", "0", "1", "0", "1"] {
        cluster.produce_until_accepted("t", key, RECORD_BYTES).await;
    }
    let source = disks.iter().find(|disk| disk.path().join("t-0").exists()).unwrap();
    cluster.configure(ALL_BROKERS, "log.dir.fill.warning.ms", "0").await;
    leave_free(source, CRITICAL);
    follow(&cluster, source, "superseded_records", "t").await;
    follow(&cluster, source, "lossless", "t").await;
    assert_eq!(consume(&cluster, "t").await, [0, 1, 0, 1, 0, 1]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tiering_frees_the_predicted_bytes_and_loses_nothing() {
    let store = tempfile::tempdir().unwrap();
    let url = ("remote.log.storage.url", store.path().display().to_string());
    let tiering = vec![("remote.log.storage.system.enable", "true".to_owned()), url];
    let cluster = Cluster::start_with(1, |_| [settings(), tiering.clone()].concat()).await;
    write(&cluster, "t", &[1], 8).await;
    saturate(&cluster, 1, "t").await;
    assert_eq!(follow(&cluster, disk(&cluster, 1), "lossless", "t").await, json!([]));
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..32));
    let shell = Shell::new(cluster.address(1));
    let remote_bytes = shell.json("plimsoll topic list").await[0]["remote_bytes"].as_u64().unwrap();
    assert!((7_000_000..8_100_000).contains(&remote_bytes), "{remote_bytes}");
    assert!(
        shell.json("plimsoll topic describe t").await["partitions"][0]["remote_bytes"].as_u64()
            >= Some(remote_bytes)
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_move_is_advised_that_a_hold_forbids() {
    let cluster = start(2).await;
    write(&cluster, "t", &[1], 8).await;
    saturate(&cluster, 1, "t").await;
    for (hold, is_advised) in [("placement:2", false), ("balancing", true), ("reassignment", false)] {
        cluster.configure(ALL_BROKERS, "movements.held", hold).await;
        until(&format!("the advice follows {hold}"), async || {
            json(cluster.address(1), &["--advise"]).await.to_string().contains("partition move") == is_advised
        })
        .await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cancelling_the_reassignment_that_filled_a_directory_comes_first() {
    let cluster = start(2).await;
    write(&cluster, "t", &[2], 12).await;
    leave_free(disk(&cluster, 1), 8 * MIB);
    alter_reassignment(&cluster, "t", Some(&[1])).await;
    until_directory(&cluster, 1, 0, "state", "saturated").await;

    let cancel = option(&cluster, "lossless", "t").await;
    assert_eq!(json(cluster.address(1), &["--advise"]).await["directories"][0]["options"][0], cancel);
    assert!(cancel["description"].as_str().unwrap().starts_with("Cancel"), "{cancel}");
    execute(cancel["command"].as_str().unwrap()).await;
    until_directory(&cluster, 1, 0, "state", "online").await;
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..48));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_programs_files_are_named_and_an_empty_topic_is_left_alone() {
    let cluster = start(1).await;
    write(&cluster, "t", &[1], 1).await;
    write(&cluster, "empty", &[1], 0).await;
    std::fs::write(disk(&cluster, 1).path().join("core"), vec![1; 40 * MIB as usize]).unwrap();
    saturate(&cluster, 1, "t").await;
    until("the files are named", async || {
        stdout(log_dirs(cluster.address(1), &["--advise"]).await).contains("other programs' files")
    })
    .await;
    let advice = stdout(log_dirs(cluster.address(1), &["--advise"]).await);
    assert!(advice.contains("Delete t,") && !advice.contains("Delete empty,"), "{advice}");
    cluster.stop().await;
}
