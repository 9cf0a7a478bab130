//! The advice offers `--drop-damaged` where the broker has room for it, and nowhere else.

use std::ops::Range;

use quotafs::QuotaDir;

use super::support::*;
use crate::cluster::{Cluster, until};

/// Writes one segment of 8 MB to a compacted topic, and damages its second record.
async fn start_damaged(ballast_bytes: u64) -> Cluster {
    let own = [("log.dir.ballast.bytes", ballast_bytes), ("log.scrub.interval.ms", 500)];
    let settings = [settings(), own.map(|(key, value)| (key, value.to_string())).into()].concat();
    let cluster = Cluster::start_on(QuotaDir::builder().quota(512 * MIB).build().unwrap(), settings).await;
    cluster.create_topic_with("t", &[("cleanup.policy", "compact"), ("segment.bytes", "1073741824")]).await;
    for _ in 0..200 {
        cluster.produce_until_accepted("t", "key", 40_000).await;
    }
    damage_first_segment(&cluster, "t", 50_000).await;
    cluster
}

async fn start_saturated(ballast_bytes: u64) -> Cluster {
    let cluster = start_damaged(ballast_bytes).await;
    saturate(&cluster, 1, "t").await;
    // The temporary files of the checkpoints that follow saturation would change the room under the tests.
    let path = disk(&cluster, 1).path();
    until("the checkpoints are written", async || {
        std::fs::read_to_string(path.join("replication-offset-checkpoint"))
            .is_ok_and(|it| it.contains("t 0 200"))
            && std::fs::read_dir(path)
                .unwrap()
                .all(|it| it.unwrap().path().extension() != Some("tmp".as_ref()))
    })
    .await;
    cluster
}

async fn is_advised(cluster: &Cluster) -> bool {
    let options = json(cluster.address(1), &["--advise"]).await["directories"][0]["options"].take();
    options.as_array().unwrap().iter().any(|option| option["risk"] == "damaged_records")
}

async fn is_dropped(cluster: &Cluster) -> bool {
    let output = log_dirs(cluster.address(1), &["--drop-damaged", "t-0"]).await;
    println!("{}", String::from_utf8_lossy(&output.stderr));
    output.status.success()
}

/// Finds the least of `amounts` that `leave` must leave free for the advice to offer the drop.
async fn least_advised(cluster: &Cluster, amounts: Range<u64>, leave: impl Fn(&QuotaDir, u64)) -> u64 {
    let Range { start: mut low, end: mut high } = amounts;
    while high - low > 1 {
        let amount = low.midpoint(high);
        leave(disk(cluster, 1), amount);
        if is_advised(cluster).await {
            high = amount;
        } else {
            low = amount;
        }
    }
    assert!(amounts.start < low && high < amounts.end, "the limit is not within {amounts:?}");
    high
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_the_advice_and_the_drop_need_the_same_inodes() {
    let cluster = start_saturated(2 * MIB).await;
    let inodes = least_advised(&cluster, 60..188, leave_free_inodes).await;
    leave_free_inodes(disk(&cluster, 1), inodes - 1);
    assert!(!is_dropped(&cluster).await, "it works with fewer than {inodes} inodes");
    leave_free_inodes(disk(&cluster, 1), inodes);
    assert!(is_dropped(&cluster).await, "it is refused with {inodes} inodes");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_an_advised_drop_works_after_another_program_took_most_of_the_reserve() {
    let cluster = start_saturated(16 * MIB).await;
    let leave = |disk: &QuotaDir, kib: u64| leave_free(disk, kib << 10);
    let kib = least_advised(&cluster, 2048..6144, leave).await;
    leave(disk(&cluster, 1), kib);
    assert!(is_dropped(&cluster).await, "it is refused with {kib} KiB");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_a_drop_that_must_split_a_linked_segment_is_not_advised() {
    let cluster = start_saturated(2 * MIB).await;
    let backup = disk(&cluster, 1).path().join("backup.log");
    std::fs::hard_link(&segments(disk(&cluster, 1).path(), "t")[0], &backup).unwrap();
    assert!(!is_advised(&cluster).await);
    assert!(!is_dropped(&cluster).await);

    std::fs::remove_file(backup).unwrap();
    assert!(is_advised(&cluster).await);
    assert!(is_dropped(&cluster).await);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_a_drop_is_advised_if_a_copy_fits_but_no_split() {
    let cluster = start_damaged(MIB).await;
    leave_free(disk(&cluster, 1), 18 * MIB);
    // These suffice for one new segment, and a split needs two.
    leave_free_inodes(disk(&cluster, 1), 23);
    until("the directory is past a watermark", async || {
        !json(cluster.address(1), &["--advise"]).await["directories"][0].is_null()
    })
    .await;
    assert!(is_advised(&cluster).await);
    assert!(is_dropped(&cluster).await);
    cluster.stop().await;
}
