//! Segment files that an operator removed under the running broker.

use std::fs;
use std::ops::Range;

use super::support::*;
use crate::cluster::{Cluster, until};
use crate::deleted_files::delete_at_once;

/// Removes segments of `t` with their indexes, and waits until the broker has noticed.
async fn remove(cluster: &Cluster, id: i32, numbers: Range<usize>) {
    for segment in &segments(disk(cluster, id).path(), "t")[numbers] {
        ["log", "index", "timeindex"]
            .iter()
            .for_each(|kind| fs::remove_file(segment.with_extension(kind)).unwrap());
    }
    until("the log is detached", async || is_detached(cluster, id).await).await;
}

async fn is_detached(cluster: &Cluster, id: i32) -> bool {
    json(cluster.address(id), &[]).await["directories"][0]["detached"][0]["partition"] == "t-0"
}

async fn restart(cluster: &mut Cluster) {
    cluster.stop_member(1).await;
    cluster.start_member(1).await;
    assert_eq!(json(cluster.address(1), &[]).await["damaged"], serde_json::json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_frees_removed_segments_on_a_full_disk() {
    let mut cluster = start(1).await;
    write(&cluster, "t", &[1], 12).await;
    saturate(&cluster, 1, "t").await;
    remove(&cluster, 1, 0..8).await;
    cluster.configure((2, "t"), "retention.bytes", "1900000").await;
    until_directory(&cluster, 1, 0, "state", "online").await;
    cluster.produce_until_accepted("t", "48", 1).await;
    restart(&mut cluster).await;
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(40..49));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_segments_that_retention_keeps_stay_restorable() {
    let cluster = start(1).await;
    write(&cluster, "t", &[1], 6).await;
    let used = used_bytes(disk(&cluster, 1));
    remove(&cluster, 1, 0..5).await;
    cluster.configure((2, "t"), "retention.bytes", "3900000").await;
    until("two segments are freed", async || used_bytes(disk(&cluster, 1)) < used - 1_900_000).await;
    assert!(is_detached(&cluster, 1).await);
    stdout(log_dirs(cluster.address(1), &["--restore"]).await);
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(8..24));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_confirmed_removal_releases_exactly_the_removed_segments() {
    for removed in [0..2, 1..3, 3..4, 0..4] {
        let mut cluster = start(1).await;
        write(&cluster, "t", &[1], 4).await;
        remove(&cluster, 1, removed.clone()).await;
        let used = used_bytes(disk(&cluster, 1));
        let result = &json(cluster.address(1), &["--confirm-removal", "t-0"]).await[0];
        let released = result["released_bytes"].as_u64().unwrap();
        assert_eq!(released / 1_000_000, removed.len() as u64, "{result}");
        assert!(used_bytes(disk(&cluster, 1)) < used - released * 9 / 10);
        cluster.produce_until_accepted("t", "16", 1).await;
        let kept: Vec<_> = (0..17).filter(|offset| !removed.contains(&(offset / 4))).collect();
        assert_eq!(consume(&cluster, "t").await, kept, "{result}");
        restart(&mut cluster).await;
        assert_eq!(cluster.produce_to_new_leader("t", "17", 1).await.unwrap(), 17, "no offset is used twice");
        assert_eq!(consume(&cluster, "t").await, [kept, vec![17]].concat());
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_partition_directory_can_be_confirmed_on_a_full_disk() {
    let cluster = start(1).await;
    write(&cluster, "t", &[1], 8).await;
    saturate(&cluster, 1, "t").await;
    delete_at_once(&disk(&cluster, 1).path().join("t-0"));
    stdout(log_dirs(cluster.address(1), &["--confirm-removal", "t-0"]).await);
    cluster.produce_until_accepted("t", "32", 1).await;
    assert_eq!(consume(&cluster, "t").await, [32]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_behind_remaining_ones_come_back_from_another_replica() {
    let cluster = start(2).await;
    write(&cluster, "t", &[1, 2], 3).await;
    let removed = segments(disk(&cluster, 2).path(), "t").remove(1);
    let content = fs::read(&removed).unwrap();
    remove(&cluster, 2, 1..2).await;
    let text = stdout(log_dirs(cluster.address(2), &["--confirm-removal", "t-0"]).await);
    assert!(text.contains("offsets 4 to 7") && text.contains("another replica"), "{text}");
    until("the segment is repaired", async || fs::read(&removed).is_ok_and(|it| it == content)).await;
    cluster.until_partition("both are in sync", "t", |it| it.isr_nodes.len() == 2).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_removal_can_be_confirmed() {
    let cluster = start(1).await;
    write(&cluster, "t", &[1], 2).await;
    let refusal = async |partition: &str| {
        let output = log_dirs(cluster.address(1), &["--confirm-removal", partition]).await;
        assert!(!output.status.success());
        String::from_utf8(output.stderr).unwrap()
    };
    assert!(refusal("t").await.contains("TOPIC-PARTITION"));
    assert!(refusal("../t-0").await.contains("no open log"));
    assert!(refusal("t-0").await.contains("no segment file of t-0 was removed"));
    let first = segments(disk(&cluster, 1).path(), "t").remove(0);
    remove(&cluster, 1, 0..1).await;
    fs::write(&first, "another file").unwrap();
    assert!(refusal("t-0").await.contains("was replaced"));
    stdout(log_dirs(cluster.address(1), &["--restore"]).await);
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..8));
    cluster.stop().await;
}
