//! Restores all voters from backups that were taken at different times.

use std::time::Duration;

use metadata::quorum::StorageState;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, TIMEOUT};

const BACKOFF_MAX: Duration = Duration::from_secs(30);
const CI_SEEDS: u64 = 12;
const ELECTION: Duration = Duration::from_secs(5);

async fn write_some(cluster: &mut Cluster, random: &mut StdRng) {
    // Make a random number of writes. Fourteen are enough to trigger a snapshot, so some runs cover backups whose log
    // has been replaced by a snapshot.
    for _ in 0..[0, 1, 3, 14][random.random_range(0..4)] {
        assert!(cluster.write(random.random::<u64>().to_string()).await, "{cluster}");
    }
}

/// Causes an election by disconnecting the leader or by restarting it.
async fn depose_leader(cluster: &mut Cluster, random: &mut StdRng) {
    let leader = cluster.leader().unwrap().0;
    if random.random() {
        cluster.network.split([leader].into());
        sleep(ELECTION).await;
    } else {
        cluster.crash(leader).await;
    }
    cluster.heal().await;
    cluster.agree().await;
}

async fn restore(seed: u64) {
    eprintln!("seed {seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let voters = [3, 3, 5][random.random_range(0..3)];
    let mut original = Cluster::start(seed, voters).await;
    original.agree().await;
    write_some(&mut original, &mut random).await;
    original.agree().await;

    let mut restored = original.successor();
    for id in 1..=voters {
        restored.restore_from(&original, id, random.random());
        for _ in 0..random.random_range(0..3) {
            depose_leader(&mut original, &mut random).await;
        }
        write_some(&mut original, &mut random).await;
    }
    original.stop().await;

    // The voters with the oldest backups start first, and commit entries of their own.
    for id in 1..=voters / 2 + 1 {
        restored.revive(id).await;
    }
    sleep(2 * ELECTION).await;
    write_some(&mut restored, &mut random).await;
    for _ in 0..2 {
        restored.heal().await;
        sleep(2 * ELECTION).await;
        restored.agree().await;
        assert!((1..=voters).all(|id| restored.storage_state(id) == Some(StorageState::Online)));
        restored.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn voters_agree_although_elections_and_snapshots_fell_between_their_backups() {
    for seed in 0..CI_SEEDS {
        restore(seed).await;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "long"]
async fn soak_restored_voters_agree() {
    for seed in CI_SEEDS..100 {
        restore(seed).await;
    }
}

/// Restores two voters from older backups, lets them commit a write, and checks that the write survives when the
/// third voter starts from a newer backup. A restarted quorum jumps ahead by many terms, which normally puts it above
/// every backup. Here the original quorum also restarted between the backups, so the third voter can have the higher
/// term.
#[tokio::test(start_paused = true)]
async fn a_late_voter_with_a_higher_term_does_not_undo_new_writes() {
    for seed in 0..10 {
        eprintln!("seed {seed}");
        let mut original = Cluster::start(seed, 3).await;
        original.agree().await;
        let mut restored = original.successor();
        restored.restore_from(&original, 1, true);
        restored.restore_from(&original, 2, true);
        for number in 0..seed % 2 * 4 {
            assert!(original.write(number.to_string()).await);
        }
        original.stop().await;
        original.heal().await;
        original.agree().await;
        restored.restore_from(&original, 3, true);
        original.stop().await;

        restored.revive(1).await;
        restored.revive(2).await;
        sleep(2 * ELECTION).await;
        assert!(restored.write("after the restore".to_owned()).await, "{restored}");
        restored.heal().await;
        sleep(2 * ELECTION).await;
        restored.agree().await;
        restored.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_with_a_newer_backup_needs_only_the_leader_and_space_for_a_copy() {
    let mut original = Cluster::start(1, 3).await;
    original.agree().await;
    let mut restored = original.successor();
    for id in 1..=3 {
        restored.restore_from(&original, id, true);
        original.agree().await;
    }
    original.stop().await;

    restored.revive(1).await;
    restored.revive(2).await;
    sleep(2 * ELECTION).await;
    assert!(restored.write("with 1".to_owned()).await, "{restored}");

    restored.crash(1).await;
    restored.disks[&3].set_full(true);
    restored.revive(3).await;
    sleep(2 * ELECTION).await;
    assert!(!restored.write("without a copy".to_owned()).await, "{restored}");

    restored.disks[&3].set_full(false);
    sleep(BACKOFF_MAX + 2 * ELECTION).await;
    assert!(restored.write("with 3".to_owned()).await, "{restored}");
}

#[tokio::test(start_paused = true)]
async fn a_running_voter_keeps_its_entries_against_a_restored_majority_until_it_is_restarted() {
    const KEY: &str = "after the backups";
    for has_disk_failure in [false, true] {
        let mut cluster = Cluster::start(1, 3).await;
        cluster.agree().await;
        let backups = [1, 2].map(|id| (id, cluster.disks[&id].files()));
        assert!(cluster.write(KEY.to_owned()).await);
        cluster.agree().await;

        // A disk failure makes the member start a new Raft instance within the same process.
        cluster.disks[&3].set_broken(has_disk_failure);
        cluster.write("another".to_owned()).await;
        sleep(ELECTION).await;
        assert_eq!(cluster.storage_state(3) == Some(StorageState::Failed), has_disk_failure);

        cluster.network.split([3].into());
        cluster.disks[&3].set_broken(false);
        for (id, files) in backups {
            cluster.crash(id).await;
            cluster.disks[&id].restore(files);
        }
        cluster.revive(1).await;
        cluster.revive(2).await;
        sleep(BACKOFF_MAX + 2 * ELECTION).await;

        let has_entry = |cluster: &Cluster| {
            cluster.disks[&3].files().values().any(|bytes| String::from_utf8_lossy(bytes).contains(KEY))
        };
        cluster.heal().await;
        sleep(2 * ELECTION).await;
        assert!(has_entry(&cluster), "{has_disk_failure}:{cluster}");

        cluster.crash(3).await;
        cluster.revive(3).await;
        sleep(2 * ELECTION).await;
        cluster.wait_for_voters(Instant::now() + TIMEOUT).await;
        cluster.stop().await;
    }
}
