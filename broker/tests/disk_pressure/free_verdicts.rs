//! The dry run of `plimsoll free` agrees with the real one, and both succeed only if the directories stay online.

use quotafs::fault::{Effect, ErrorNumber, Operation, Rule};
use rustix::io::Errno;
use serde_json::json;

use super::free_limits::{REFILLS, start_with_throttled_backlog};
use super::support::*;
use crate::cluster::{Cluster, until};
use crate::commands::shell::{Shell, column};

async fn start_with_a_target() -> (Cluster, Shell) {
    let cluster = start(2).await;
    let shell = Shell::new(cluster.address(1));
    (cluster, shell)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_has_just_started_knows_what_it_needs() {
    let mut cluster = start(1).await;
    write(&cluster, "t", &[1], 8).await;
    saturate(&cluster, 1, "t").await;
    cluster.stop_member(1).await;
    cluster.start_member(1).await;

    let report = Shell::new(cluster.address(1)).json("plimsoll free --dry-run").await;
    assert_eq!(column(&report["directories"], "state"), json!(["saturated"]));
    assert!(report["directories"][0]["needed_bytes"].as_u64() > Some(MIB), "{report}");
    cluster.stop().await;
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
async fn a_dry_run_says_that_it_has_not_seen_every_topic() {
    let (cluster, shell) = start_with_a_target().await;
    for topic in (0..51).map(|number| format!("t{number}")) {
        cluster.create_topic_on(&topic, &[1]).await;
        cluster.produce_until_accepted(&topic, "0", 100).await;
    }
    leave_free(disk(&cluster, 1), HIGH);
    until_directory(&cluster, 1, 0, "watermark_level", "high").await;
    shell.fails("plimsoll free --lossless --dry-run", "only a real run goes on").await;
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

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_sees_a_backlog_before_picking_and_learns_that_it_does_not_fit() {
    let (cluster, shell) = start_with_throttled_backlog().await;
    let options = shell.json("plimsoll free --dry-run").await["options"].take();
    assert_eq!(options[0]["risk"], "oldest_records");
    let (is_done, shown) = shell.on_terminal("plimsoll free --wait 5s", "1\ny\nq\n").await;
    let (before, after) = shown.split_once("Pick an option").unwrap();
    assert!(before.contains("MiB more as its replicas catch up"), "{shown}");
    assert!(!is_done && after.contains("as its replicas catch up"), "{shown}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_counts_below_the_watermark_and_if_producers_need_the_follower() {
    let (cluster, shell) = start_with_throttled_backlog().await;
    for _ in 0..140 {
        cluster.produce_until_accepted("t", "backlog", RECORD_BYTES).await;
    }
    leave_free(disk(&cluster, 2), 48 * MIB);
    until_directory(&cluster, 2, 0, "state", "online").await;
    until_directory(&cluster, 2, 0, "watermark_level", "normal").await;
    for min_isr in [1, 2] {
        shell.ok(&format!("plimsoll config set topic/t min.insync.replicas={min_isr} --yes")).await;
        for mode in ["--lossless --dry-run", "--lossless", ""] {
            shell.fails(&format!("plimsoll free --wait 1s {mode}"), REFILLS).await;
        }
    }
    leave_free(disk(&cluster, 2), 100 * MIB);
    shell.ok("plimsoll free --lossless --dry-run && plimsoll free --lossless").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_directory_that_fails_is_not_freed() {
    let (cluster, disks) = start_with_two_disks().await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[1], 16).await;
    shell.ok(&format!("plimsoll partition move t-0 --directory=1={}", disks[1].path().display())).await;
    until("the log has moved", async || disks[1].path().join("t-0").exists()).await;
    cluster.produce_until_accepted("t", "moved", 100).await;
    leave_free(&disks[1], 0);
    cluster.produce("t", "refused", RECORD_BYTES).await.unwrap_err();
    until_directory(&cluster, 1, 1, "state", "saturated").await;

    // It fails when it has space again, and writes its ballast.
    let broken = Rule::new("broken", Effect::Errno(ErrorNumber(Errno::IO))).on([Operation::Write]);
    disks[1].faults().add(broken.at("**/*ballast*")).unwrap();
    shell.fails("plimsoll free --up-to oldest-records --yes", "it is offline now").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_needs_nothing_while_it_writes_its_ballast() {
    let cluster = Cluster::start_with(1, |_| vec![("log.dir.ballast.bytes", (40 * MIB).to_string())]).await;
    write(&cluster, "t", &[1], 1).await;
    saturate(&cluster, 1, "t").await;
    let disk = disk(&cluster, 1);
    let slow = Rule::new("slow", Effect::DelayMs(1000)).on([Operation::Write]).at(".plimsoll_ballast");
    disk.faults().add(slow).unwrap();
    leave_free(disk, 50 * MIB + MIB / 4);
    until("a part is written", async || disk.status().unwrap().mount.free_bytes < 50 * MIB - MIB / 2).await;

    let directory = json(cluster.address(1), &["--advise"]).await["directories"][0].take();
    assert!(directory["state"] == "saturated" && directory["needed_bytes"] == 0, "{directory}");
    until("the advice says so", async || {
        let output = log_dirs(cluster.address(1), &["--advise"]).await;
        String::from_utf8(output.stdout).unwrap().contains("reports room to come back online.")
    })
    .await;
    disk.faults().clear();
    until_directory(&cluster, 1, 0, "state", "online").await;
    cluster.stop().await;
}
