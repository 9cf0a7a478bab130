//! Tests `disk.pressure.retention.ms`, which lets a topic's oldest segments be deleted early when the disk is nearly
//! full.

use super::support::*;
use crate::cluster::until;

const KEY: &str = "disk.pressure.retention.ms";

#[tokio::test(flavor = "multi_thread")]
async fn only_topics_that_allow_it_lose_their_oldest_segments_and_only_as_many_as_needed() {
    let cluster = start(1).await;
    let topics = [("kept", 2), ("young", 2), ("compacted", 2), ("older", 4), ("newer", 12)];
    for (topic, segments) in topics {
        write(&cluster, topic, &[1], segments).await;
    }
    cluster.configure((2, "compacted"), "cleanup.policy", "compact").await;
    for (topic, age_ms) in [("young", "3600000"), ("compacted", "0"), ("older", "0"), ("newer", "1")] {
        cluster.configure((2, topic), KEY, age_ms).await;
    }
    leave_free(disk(&cluster, 1), LOW);
    until_directory(&cluster, 1, 0, "watermark_level", "low").await;
    assert_eq!(consume(&cluster, "older").await.len(), 16);

    // Leave 21.75 MiB free, which crosses the high disk watermark at 24 MiB. That level clears only at 28.8 MiB free,
    // so the broker must delete eight segments of about 1 MB each.
    leave_free(disk(&cluster, 1), HIGH - MIB / 4);
    until("segments are deleted", async || segments(disk(&cluster, 1).path(), "newer").len() < 12).await;
    let is_relieved = async || {
        let directory = json(cluster.address(1), &[]).await["directories"][0].take();
        directory["usable_bytes"].as_u64() > Some(LOW) && directory["watermark_level"] == "low"
    };
    until("the directory is below the high watermark", is_relieved).await;
    for ((topic, segments), first) in topics.into_iter().zip([0, 0, 0, 12, 20]) {
        assert_eq!(consume(&cluster, topic).await, Vec::from_iter(first..segments * 4), "{topic}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_setting_relieves_a_saturated_directory() {
    let cluster = start(1).await;
    write(&cluster, "t", &[1], 8).await;
    saturate(&cluster, 1, "t").await;
    cluster.configure((2, "t"), KEY, "0").await;
    cluster.produce_until_accepted("t", "32", 1).await;
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(28..33), "the active segment stays");
    cluster.stop().await;
}
