//! The advice offers `--drop-damaged` where the broker has room for it.

use std::ops::Range;

use quotafs::QuotaDir;

use super::support::*;
use crate::cluster::{Cluster, until};

/// Writes one segment of 8 MB to a compacted topic, and damages its second record.
async fn start_damaged() -> Cluster {
    let own = [("log.dir.ballast.bytes", 2 * MIB), ("log.scrub.interval.ms", 500)];
    let settings = [settings(), own.map(|(key, value)| (key, value.to_string())).into()].concat();
    let cluster = Cluster::start_on(QuotaDir::builder().quota(512 * MIB).build().unwrap(), settings).await;
    cluster.create_topic_with("t", &[("cleanup.policy", "compact"), ("segment.bytes", "1073741824")]).await;
    for _ in 0..200 {
        cluster.produce_until_accepted("t", "key", 40_000).await;
    }
    damage_first_segment(&cluster, "t", 50_000).await;
    cluster
}

async fn start_saturated() -> Cluster {
    let cluster = start_damaged().await;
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

/// Finds the least of `amounts` of free inodes with which the advice offers the drop.
async fn least_advised(cluster: &Cluster, amounts: Range<u64>) -> u64 {
    let Range { start: mut low, end: mut high } = amounts;
    while high - low > 1 {
        let amount = low.midpoint(high);
        leave_free_inodes(disk(cluster, 1), amount);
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
    let cluster = start_saturated().await;
    let inodes = least_advised(&cluster, 60..188).await;
    leave_free_inodes(disk(&cluster, 1), inodes - 1);
    assert!(!is_dropped(&cluster).await, "it works with fewer than {inodes} inodes");
    leave_free_inodes(disk(&cluster, 1), inodes);
    assert!(is_dropped(&cluster).await, "it is refused with {inodes} inodes");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_a_drop_is_advised_if_a_copy_fits_but_no_split() {
    let cluster = start_damaged().await;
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
