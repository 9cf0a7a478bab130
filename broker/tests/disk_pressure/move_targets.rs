//! The advice offers a move only if its target has room, after what has just arrived there and what is on its way.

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
    shell.ok("plimsoll config set broker/1 leader.replication.throttled.rate=1000").await;
    shell.ok("plimsoll config set topic/slow 'leader.replication.throttled.replicas=*'").await;
    shell.ok("plimsoll partition move slow-0 --replicas 2").await;
    until("the copy has begun", async || disk(&cluster, 2).path().join("slow-0").exists()).await;
    saturate(&cluster, 1, "t").await;

    leave_room(disk(&cluster, 2), 21 * MIB);
    assert!(is_move_offered(&shell).await);
    leave_room(disk(&cluster, 2), 14 * MIB);
    assert!(!is_move_offered(&shell).await);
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

    leave_room(&disks[1], 21 * MIB);
    assert!(is_move_offered(&shell).await);
    leave_room(&disks[1], 14 * MIB);
    assert!(!is_move_offered(&shell).await);
    cluster.stop().await;
}
