//! The advice offers a move only if its target has room, after what has just arrived there and what is on its way.

use std::path::Path;

use quotafs::QuotaDir;
use quotafs::fault::{Effect, Operation, Rule};
use serde_json::Value;

use super::support::*;
use crate::cluster::{Cluster, until};
use crate::commands::shell::Shell;

fn has_move(options: &Value) -> bool {
    options.as_array().unwrap().iter().any(|it| it["risk"] == "lossless" && it["topic"] == "t")
}

async fn is_move_advised(shell: &Shell) -> bool {
    has_move(&shell.json("plimsoll log-dirs --advise").await["directories"][0]["options"])
}

/// Whether the advice and `free` offer to move the topic `t`. The two must agree.
async fn is_move_offered(shell: &Shell) -> bool {
    let is_advised = is_move_advised(shell).await;
    assert_eq!(is_advised, has_move(&shell.json("plimsoll free --dry-run").await["options"]));
    is_advised
}

/// Leaves room below the high watermark, which is at 24 MiB.
fn leave_room(disk: &QuotaDir, bytes: u64) {
    leave_free(disk, 24 * MIB + bytes);
}

/// `t` has 8 MiB, and `slow` 12.
async fn assert_needs_room_for_both_topics(shell: &Shell, target: &QuotaDir) {
    leave_room(target, 21 * MIB);
    assert!(is_move_offered(shell).await);
    leave_room(target, 14 * MIB);
    assert!(!is_move_offered(shell).await);
}

/// Broker 1 with one log directory, and broker 2 with the two given ones.
async fn start_with_target(directories: [&Path; 2]) -> Cluster {
    let mut cluster = start(1).await;
    let id = cluster.id();
    add_with_directories(&mut cluster, 2, &id, directories).await;
    cluster
}

/// Keeps the followers of the topic `slow` from catching up with a leader on `broker`.
async fn throttle(shell: &Shell, broker: i32) {
    shell.ok(&format!("plimsoll config set broker/{broker} leader.replication.throttled.rate=1000")).await;
    shell.ok("plimsoll config set topic/slow 'leader.replication.throttled.replicas=*'").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn space_that_a_target_has_just_lost_is_not_offered() {
    let cluster = start(2).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[1], 12).await;
    saturate(&cluster, 1, "t").await;
    // A periodic measurement could fall between the change and the command, but not each time.
    for _ in 0..3 {
        leave_room(disk(&cluster, 2), 14 * MIB);
        assert!(is_move_offered(&shell).await);
        leave_room(disk(&cluster, 2), 10 * MIB);
        assert!(!is_move_offered(&shell).await);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_to_space_that_a_target_has_just_gained_is_not_cancelled() {
    let cluster = start(2).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "slow", &[1], 12).await;
    throttle(&shell, 1).await;
    saturate(&cluster, 1, "slow").await;
    // This waits for a periodic measurement, so the next one is as far away as it can be.
    leave_free(disk(&cluster, 2), HIGH);
    until_directory(&cluster, 2, 0, "watermark_level", "high").await;
    leave_room(disk(&cluster, 2), 20 * MIB);

    let printed = shell.fails("plimsoll free --lossless --wait 2s", "no permitted option").await;
    assert!(printed.contains("Started 1 move") && !printed.contains("Cancelled"), "{printed}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_target_that_cannot_be_measured_is_not_offered() {
    let stall = || vec![("log.dir.stall.timeout.ms", "10000".to_owned())];
    let cluster = Cluster::start_with(2, |_| [settings(), stall()].concat()).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[1], 12).await;
    saturate(&cluster, 1, "t").await;
    assert!(is_move_offered(&shell).await);

    disk(&cluster, 2).faults().add(Rule::new("hang", Effect::Hang).on([Operation::Statfs])).unwrap();
    assert!(!is_move_advised(&shell).await);
    disk(&cluster, 2).faults().clear();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reassignment_under_way_takes_its_targets_room() {
    let cluster = start(2).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "slow", &[1], 12).await;
    write(&cluster, "t", &[1], 8).await;
    throttle(&shell, 1).await;
    shell.ok("plimsoll partition move slow-0 --replicas 2").await;
    until("the copy has begun", async || disk(&cluster, 2).path().join("slow-0").exists()).await;
    saturate(&cluster, 1, "t").await;

    assert_needs_room_for_both_topics(&shell, disk(&cluster, 2)).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_between_directories_takes_its_targets_room() {
    let (cluster, disks) = start_with_two_disks().await;
    let shell = Shell::new(cluster.address(1));
    let move_to = |topic: &str, disk: &QuotaDir| {
        format!("plimsoll partition move {topic}-0 --directory=1={}", disk.path().display())
    };
    for (topic, segments) in [("slow", 12), ("t", 8)] {
        write(&cluster, topic, &[1], segments).await;
        shell.ok(&move_to(topic, &disks[0])).await;
        until("the log has moved", async || disks[0].path().join(format!("{topic}-0")).exists()).await;
    }
    shell.ok("plimsoll config set broker/1 replica.alter.log.dirs.io.max.bytes.per.second=1000").await;
    shell.ok(&move_to("slow", &disks[1])).await;
    leave_free(&disks[0], HIGH);
    until_directory(&cluster, 1, 0, "watermark_level", "high").await;

    assert_needs_room_for_both_topics(&shell, &disks[1]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_catches_up_takes_its_directorys_room() {
    let mut cluster = start(2).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[1], 8).await;
    // The follower must not have fetched before, because one that kept up a moment ago is not throttled.
    cluster.stop_member(2).await;
    write(&cluster, "slow", &[1, 2], 12).await;
    throttle(&shell, 1).await;
    cluster.start_member(2).await;
    until("the follower has a log", async || disk(&cluster, 2).path().join("slow-0").exists()).await;
    until_directory(&cluster, 2, 0, "watermark_level", "normal").await;
    leave_free(disk(&cluster, 1), HIGH);
    until_directory(&cluster, 1, 0, "watermark_level", "high").await;

    assert_needs_room_for_both_topics(&shell, disk(&cluster, 2)).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_takes_the_room_of_every_directory_on_its_filesystem() {
    let shared = QuotaDir::builder().quota(512 * MIB).build().unwrap();
    let paths = ["a", "b"].map(|name| shared.path().join(name));
    let cluster = start_with_target([&paths[0], &paths[1]]).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "slow", &[1], 12).await;
    write(&cluster, "t", &[1], 8).await;
    throttle(&shell, 1).await;
    shell.ok("plimsoll partition move slow-0 --replicas 2").await;
    until("the copy has begun", async || paths.iter().any(|path| path.join("slow-0").exists())).await;
    saturate(&cluster, 1, "t").await;

    assert_needs_room_for_both_topics(&shell, &shared).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn free_waits_for_a_deleted_topic_to_leave_the_target() {
    let delay = |id| vec![("log.segment.delete.delay.ms", if id == 2 { "15000" } else { "0" }.to_owned())];
    let cluster = Cluster::start_with(2, |id| [settings(), delay(id)].concat()).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[1], 8).await;
    write(&cluster, "old", &[2], 12).await;
    leave_room(disk(&cluster, 2), 4 * MIB);
    saturate(&cluster, 1, "t").await;
    shell.ok("plimsoll topic delete old --yes").await;
    until("the log is deleted", async || !disk(&cluster, 2).path().join("old-0").exists()).await;

    let plan = shell.json("plimsoll free --up-to all-records --dry-run").await;
    assert!(has_move(&plan["planned"]), "{plan}");
    let output = shell.ok("plimsoll free --up-to all-records --yes").await;
    assert_eq!(shell.start_offset("t").await, 0, "{output}");
    assert!(disk(&cluster, 2).path().join("t-0").exists());
    cluster.stop().await;
}

/// The broker would otherwise choose the first directory, which has fewer logs.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_replica_is_created_in_the_directory_that_the_command_chose() {
    for command in [
        "partition move t-0 --replicas 2 --wait --directory=2=LARGE",
        "free --lossless",
        "broker drain 1 --yes",
    ] {
        let disks = [48, 512].map(|mib| QuotaDir::builder().quota(mib * MIB).build().unwrap());
        let [small, large] = disks.each_ref().map(QuotaDir::path);
        let cluster = start_with_target([small, large]).await;
        let shell = Shell::new(cluster.address(1));
        write(&cluster, "other", &[2], 0).await;
        shell.ok(&format!("plimsoll partition move other-0 --wait --directory=2={}", large.display())).await;
        write(&cluster, "t", &[1], 8).await;
        leave_free(&disks[0], 36 * MIB);
        leave_free(disk(&cluster, 1), HIGH);
        until_directory(&cluster, 1, 0, "watermark_level", "high").await;

        // A log that was created there would stay for an hour, whatever happened next.
        shell.ok("plimsoll config set topic/t file.delete.delay.ms=3600000").await;
        shell.ok(&format!("plimsoll {}", command.replace("LARGE", &large.display().to_string()))).await;
        assert!(large.join("t-0").exists(), "{command}");
        let names = small.read_dir().unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
        assert_eq!(Vec::from_iter(names.filter(|name| name.starts_with("t-0"))), [""; 0], "{command}");
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_from_a_stopped_broker_has_an_unknown_size() {
    let mut cluster = start(2).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "slow", &[2], 4).await;
    throttle(&shell, 2).await;
    shell.ok("plimsoll partition move slow-0 --replicas 1").await;
    assert!(shell.json("plimsoll partition moves").await[0]["total_bytes"].as_u64() > Some(3 * MIB));
    cluster.stop_member(2).await;
    let is_listed = async || shell.run("plimsoll partition moves").await.status.success();
    until("the broker is known to be down", is_listed).await;
    assert_eq!(shell.json("plimsoll partition moves").await[0]["total_bytes"], Value::Null);
    cluster.stop().await;
}
