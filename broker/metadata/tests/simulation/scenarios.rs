//! Scripted runs on the simulated cluster: damage, lost disks, old RPCs and a slow link.

use std::time::Duration;

use metadata::quorum::StorageState;
use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::damage::{Damage, FILES};
use crate::disk::Files;

/// A span of simulated time that is long enough for many election rounds.
const LONG: Duration = Duration::from_secs(30);
/// Enough writes for a snapshot to replace the log.
const PAST_SNAPSHOT: usize = 12;

async fn write(cluster: &mut Cluster, prefix: &str, count: usize) {
    cluster.agree().await;
    for number in 0..count {
        assert!(cluster.write(format!("{prefix}{number}")).await, "{cluster}");
    }
}

/// A quorum whose disks each have a backup, and whose files have all changed since that backup.
async fn aged(voters: i32) -> Cluster {
    let mut cluster = Cluster::start(1, voters).await;
    write(&mut cluster, "old", PAST_SNAPSHOT).await;
    for id in 1..=voters {
        cluster.crash(id).await;
        cluster.disks[&id].keep_older_copy();
    }
    cluster.heal().await;
    write(&mut cluster, "new", PAST_SNAPSHOT).await;
    cluster.agree().await;
    cluster
}

/// The node ids of a three-voter quorum, with the leader first.
fn roles(cluster: &Cluster) -> [i32; 3] {
    let leader = cluster.leader().unwrap().0;
    [leader, leader % 3 + 1, (leader + 1) % 3 + 1]
}

#[tokio::test(start_paused = true)]
async fn a_sole_voter_has_everything_or_names_the_damaged_file() {
    // Damage each file on its own, then both log files, both vote files and both snapshot files.
    for files in FILES.chunks(1).chain(FILES.chunks(2)) {
        for damage in Damage::matrix() {
            let mut cluster = aged(1).await;
            cluster.disks[&1].write_back();
            cluster.crash(1).await;
            files.iter().for_each(|file| cluster.disks[&1].damage(file, damage));
            let before = cluster.disks[&1].files();
            eprintln!("{files:?} {damage:?}");
            let Err(error) = cluster.try_revive(1).await else {
                cluster.agree().await;
                cluster.stop().await;
                continue;
            };
            assert!(files.iter().any(|file| error.to_string().contains(file)), "{error}");
            assert!(cluster.disks[&1].files() == before, "a refusal changes nothing");
            cluster.stop().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn one_of_three_voters_repairs_any_damage() {
    let mut cluster = aged(3).await;
    for file in FILES {
        for (number, damage) in Damage::matrix().enumerate() {
            let victim = roles(&cluster)[number % 3];
            eprintln!("{victim} {file} {damage:?}");
            cluster.disks[&victim].keep_older_copy();
            write(&mut cluster, file, 2).await;
            cluster.crash(victim).await;
            cluster.disks[&victim].damage(file, damage);
            cluster.revive(victim).await;
            cluster.agree().await;
            assert_eq!(cluster.storage_state(victim), Some(StorageState::Online));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_reformatted_voter_elects_nobody_who_lacks_what_it_acknowledged() {
    let mut cluster = aged(3).await;
    let [leader, victim, behind] = roles(&cluster);
    cluster.crash(behind).await;
    assert!(cluster.write("on two disks".to_owned()).await);
    cluster.crash(leader).await;
    cluster.crash(victim).await;
    cluster.disks[&victim].restore(Files::new());
    cluster.revive(behind).await;
    cluster.revive(victim).await;
    sleep(LONG).await;
    assert!(cluster.leader().is_none(), "{cluster}");

    // Bring the leader back with only status requests allowed, so that the wiped voter learns the leader's log end
    // but gets no entries. Once the leader is down again, the wiped voter must still refuse to elect the lagging
    // voter, even after a restart.
    cluster.network.set_status_only(true);
    cluster.revive(leader).await;
    sleep(LONG).await;
    cluster.crash(leader).await;
    cluster.crash(victim).await;
    cluster.revive(victim).await;
    cluster.network.set_status_only(false);
    sleep(LONG).await;
    assert!(cluster.leader().is_none(), "{cluster}");
    assert_eq!(cluster.storage_state(victim), Some(StorageState::Repairing));

    cluster.revive(leader).await;
    cluster.agree().await;
}

#[tokio::test(start_paused = true)]
async fn two_reformatted_voters_do_not_outvote_the_third() {
    let mut cluster = aged(3).await;
    for id in [1, 2] {
        cluster.crash(id).await;
        cluster.disks[&id].restore(Files::new());
    }
    cluster.heal().await;
    sleep(LONG).await;
    assert!(cluster.leader().is_none(), "{cluster}");

    // The documented remedy: copy the survivor's files to the others.
    cluster.stop().await;
    [1, 2].iter().for_each(|id| cluster.disks[id].restore(cluster.disks[&3].files()));
    cluster.heal().await;
    cluster.agree().await;
}

#[tokio::test(start_paused = true)]
async fn either_of_two_voters_repairs_itself() {
    let mut cluster = aged(2).await;
    for id in [1, 2, 2] {
        cluster.crash(id).await;
        cluster.disks[&id].restore(Files::new());
        cluster.revive(id).await;
        cluster.agree().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_whose_whole_disk_went_back_catches_up() {
    let mut cluster = aged(3).await;
    for role in [1, 0] {
        let victim = roles(&cluster)[role];
        let older = cluster.disks[&victim].files();
        write(&mut cluster, &format!("after copy {role}"), 2).await;
        cluster.agree().await;
        cluster.crash(victim).await;
        cluster.disks[&victim].restore(older);
        cluster.revive(victim).await;
        cluster.agree().await;
    }
}

#[tokio::test(start_paused = true)]
async fn elections_snapshots_and_repair_work_with_version_1_rpcs() {
    let mut cluster = aged(3).await;
    cluster.network.set_version(1);
    for role in [1, 0] {
        let victim = roles(&cluster)[role];
        cluster.crash(victim).await;
        cluster.disks[&victim].restore(Files::new());
        cluster.revive(victim).await;
        cluster.agree().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_returns_does_not_depose_the_leader() {
    let mut cluster = aged(3).await;
    let leadership = cluster.leader().unwrap().1.leadership();
    cluster.network.split([roles(&cluster)[1]].into());
    sleep(LONG).await;
    cluster.heal().await;
    cluster.agree().await;
    assert!(!leadership.has_changed().unwrap());
}

#[tokio::test(start_paused = true)]
async fn the_quorum_works_at_a_round_trip_of_300_ms() {
    for seed in 0..10 {
        let mut cluster = Cluster::start(seed, 3).await;
        cluster.network.set_round_trip(Duration::from_millis(300));
        cluster.agree().await;
        let [leader, behind, _] = roles(&cluster);
        let leadership = cluster.leader().unwrap().1.leadership();
        cluster.crash(behind).await;
        for number in 0..2 * PAST_SNAPSHOT {
            assert!(cluster.write(number.to_string()).await, "{cluster}");
        }
        cluster.revive(behind).await;
        cluster.agree().await;
        assert!(cluster.has_loaded_snapshot(behind));
        sleep(LONG).await;
        assert!(!leadership.has_changed().unwrap(), "the leader is stable");
        cluster.crash(leader).await;
        sleep(LONG).await;
        assert!(cluster.write("after failover".to_owned()).await, "{cluster}");
        cluster.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_takes_seconds_to_send_commits_without_an_election() {
    for (voters, copies) in [(3, 100), (3, 300), (3, 2400), (5, 1000)] {
        let mut cluster = Cluster::start(1, voters).await;
        cluster.agree().await;
        let epoch = |cluster: &Cluster| cluster.leader().unwrap().1.leadership().borrow().epoch;
        let before = epoch(&cluster);
        cluster.network.set_rate(100_000.0);
        cluster.network.set_round_trip(Duration::from_millis(100));
        assert!(cluster.write_copies("large".to_owned(), copies, LONG).await, "{copies} kB: {cluster}");
        cluster.agree().await;
        assert_eq!(epoch(&cluster), before, "{copies} kB");
        cluster.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_bare_majority_returns_through_a_snapshot_that_takes_seconds_to_send() {
    for voters in [3, 4, 5] {
        let mut cluster = Cluster::start(1, voters).await;
        cluster.agree().await;
        let leader = cluster.leader().unwrap().0;
        let others = Vec::from_iter((1..=voters).filter(|id| *id != leader));
        cluster.crash(others[0]).await;
        for number in 0..80 {
            assert!(cluster.write(format!("key{number}")).await, "{cluster}");
        }
        for id in &others[voters as usize / 2..] {
            cluster.crash(*id).await;
        }

        cluster.network.set_rate(10_000.0);
        cluster.revive(others[0]).await;
        sleep(LONG).await;
        assert!(cluster.has_loaded_snapshot(others[0]), "{voters} voters: {cluster}");
        // The low rate stood for a large snapshot. Appends need 64 KiB/s.
        cluster.network.set_rate(65_536.0);
        sleep(LONG).await;
        assert!(cluster.write("later".to_owned()).await, "{voters} voters: {cluster}");
        cluster.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_entries_reach_only_a_minority_is_replaced() {
    let mut cluster = Cluster::start(1, 5).await;
    cluster.agree().await;
    let leader = cluster.leader().unwrap().0;
    let others = Vec::from_iter((1..=5).filter(|id| *id != leader));
    cluster.crash(others[0]).await;
    cluster.network.set_narrow([(leader, others[1]), (leader, others[2])].into());
    assert!(!cluster.write("large".to_owned()).await);

    sleep(LONG).await;
    assert!(cluster.write("later".to_owned()).await, "{cluster}");
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_snapshot_does_not_reach_its_last_voter_is_replaced() {
    let mut cluster = Cluster::start(1, 5).await;
    cluster.agree().await;
    let leader = cluster.leader().unwrap().0;
    let others = Vec::from_iter((1..=5).filter(|id| *id != leader));
    cluster.crash(others[0]).await;
    for number in 0..80 {
        assert!(cluster.write(format!("key{number}")).await, "{cluster}");
    }
    cluster.network.set_narrow([(leader, others[0])].into());
    cluster.revive(others[0]).await;
    cluster.crash(others[1]).await;
    cluster.crash(others[2]).await;

    sleep(LONG).await;
    assert!(cluster.write("later".to_owned()).await, "{cluster}");
    cluster.stop().await;
}
