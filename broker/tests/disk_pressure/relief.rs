//! Draws the backlog of a saturated follower, and the space that is left once it has copied that. `plimsoll free` must
//! delete for its watermark only after half of that space is used.

use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::free_limits::{add_backlog, throttle_follower};
use super::support::*;
use crate::cluster::until;
use crate::commands::shell::Shell;

const FREE: &str = "plimsoll free --up-to all-records --yes";
/// Longer than a broker waits before it takes the free space as what a catch-up has left.
const BETWEEN_RUNS: Duration = Duration::from_secs(3);

async fn check(seed: u64) {
    let mut random = SmallRng::seed_from_u64(seed);
    // With the larger backlogs, the directory comes back below its watermarks.
    let backlog: u64 = random.random_range(if seed.is_multiple_of(2) { 100..160 } else { 0..40 });
    let left_bytes = random.random_range(10 * MIB..15 * MIB);
    let is_throttled = seed % 4 < 2;
    let is_leader_away = seed % 8 >= 4;
    println!("seed {seed}: {backlog} records, {left_bytes} bytes left, throttled: {is_throttled}");

    // Broker 1 is also the controller, and must stay.
    let leader = if is_leader_away { 3 } else { 1 };
    let mut cluster = start(leader.max(2)).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[leader, 2], 32).await;
    add_backlog(&cluster, backlog).await;
    if is_throttled {
        throttle_follower(&shell).await;
    }
    if is_leader_away {
        // Otherwise `free` would move the replica there.
        leave_free(disk(&cluster, 1), LOW);
        cluster.stop_member(leader).await;
    }
    leave_free(disk(&cluster, 2), left_bytes + backlog * RECORD_BYTES as u64);
    until_directory(&cluster, 2, 0, "state", "online").await;
    if is_leader_away {
        tokio::time::sleep(2 * BETWEEN_RUNS).await;
        cluster.start_member(leader).await;
    }
    if is_throttled {
        tokio::time::sleep(BETWEEN_RUNS).await;
        shell.ok("plimsoll config set broker/2 follower.replication.throttled.rate=1000000000").await;
    }
    until("the follower is in sync", async || cluster.partition("t", 2).await.unwrap().isr_nodes.len() == 2)
        .await;
    until_directory(&cluster, 2, 0, "watermark_level", "critical").await;

    shell.ok(FREE).await;
    tokio::time::sleep(BETWEEN_RUNS).await;
    shell.ok(FREE).await;
    assert_eq!(shell.start_offset("t").await, 0);

    leave_free(disk(&cluster, 2), 3 * MIB);
    until("the space is measured", async || {
        json(cluster.address(2), &[]).await["directories"][0]["usable_bytes"].as_u64() <= Some(3 * MIB)
    })
    .await;
    shell.ok(FREE).await;
    assert!(shell.start_offset("t").await > 0);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_space_that_a_backlog_takes_costs_no_records() {
    check(0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_the_space_that_any_backlog_takes_costs_no_records() {
    for seed in 1..4 {
        check(seed).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_a_backlog_that_waits_for_its_leader_costs_no_records() {
    for seed in [4, 6] {
        check(seed).await;
    }
}
