//! The dry run of `plimsoll free` agrees with the real one, and both succeed only if the directories stay online.

use serde_json::json;

use super::support::*;
use crate::cluster::{Cluster, until};
use crate::commands::shell::{Shell, column};

/// Waits until broker 2 has measured its directory, which makes it a target for moves.
async fn start_with_a_target() -> (Cluster, Shell) {
    let cluster = start(2).await;
    until_directory(&cluster, 2, 0, "watermark_level", "normal").await;
    let shell = Shell::new(cluster.address(1));
    (cluster, shell)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_moves_of_other_topics_do_not_hide_that_of_a_named_one() {
    let (cluster, shell) = start_with_a_target().await;
    for (topic, segments) in [("larger", 12), ("smaller", 7), ("t", 10)] {
        write(&cluster, topic, &[1], segments).await;
    }
    // This is room for the other two, which are the usual suggestions.
    leave_free(disk(&cluster, 2), 46 * MIB);
    until("the room is measured", async || {
        json(cluster.address(2), &[]).await["directories"][0]["usable_bytes"].as_u64() < Some(47 * MIB)
    })
    .await;
    saturate(&cluster, 1, "t").await;

    let report = shell.json("plimsoll free --up-to oldest-records --topic t --yes").await;
    assert_eq!(column(&report["applied"], "risk"), json!(["lossless"]));
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..40));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_plans_as_many_moves_as_are_needed() {
    let (cluster, shell) = start_with_a_target().await;
    for number in 0..10 {
        write(&cluster, &format!("t{number}"), &[1], 1).await;
    }
    leave_free(disk(&cluster, 1), HIGH);
    until_directory(&cluster, 1, 0, "watermark_level", "high").await;

    // It lacks 6.8 MiB, and each replica has a little less than 1.
    let report = shell.json("plimsoll free --lossless --dry-run").await;
    assert!((7..=8).contains(&report["planned"].as_array().unwrap().len()), "{report}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trim_gains_nothing_from_segments_that_have_expired() {
    let mut settings = settings();
    settings.retain(|(key, _)| *key != "log.retention.check.interval.ms");
    let cluster = Cluster::start_with(1, |_| settings.clone()).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[1], 24).await;
    leave_free(disk(&cluster, 1), HIGH);
    until_directory(&cluster, 1, 0, "watermark_level", "high").await;
    shell.ok("plimsoll config set topic/t retention.bytes=19500000 --yes").await;

    let report = shell.json("plimsoll free --up-to oldest-records --yes").await;
    assert_eq!(report["directories"][0]["needed_bytes"], 0);
    // Four segments expire, and the 3 MiB that it then lacks cost five more.
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(36..96));
    cluster.stop().await;
}
