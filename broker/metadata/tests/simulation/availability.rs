//! Checks that a reachable leader accepts writes whenever a majority of voters is running and reachable. The
//! simulation starts voters late, crashes them and blocks their incoming connections, both in new quorums and in
//! quorums imported from Kafka.
//!
//! To rerun a failing seed, use `SEED=n cargo nextest run -p metadata a_reachable_majority_has_a_leader`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::time::Duration;

use metadata::quorum::migration::{Handover, SavedLog};
use metadata::quorum::{StorageState, Voter};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, sleep};
use wire::batch::BatchBuilder;
use wire::ids::{BrokerId, DirectoryId, LeaderEpoch, Offset};
use wire::records::metadata::{FeatureLevelRecord, MetadataRecord};

use crate::cluster::{Cluster, FILE_BYTES};
use crate::damage::FILES;
use crate::disk::Files;
use crate::seeds;

const TEST: &str = "availability::a_reachable_majority_has_a_leader";
const CI_SEEDS: Range<u64> = 0..6;
const SOAK_SEEDS: Range<u64> = 0..60;
const STEPS: usize = 10;
/// A span of simulated time that is long enough for many election rounds.
const ELECTION_TIME: Duration = Duration::from_secs(15);

#[derive(Debug)]
enum Step {
    Start(i32),
    Crash(i32),
    Firewall(i32),
    RemoveFirewalls,
}

/// Builds the Raft files that `plimsoll migrate import` would create from a Kafka quorum's log.
fn imported_files(voters: i32) -> Files {
    let directory = tempfile::tempdir().unwrap();
    let kafkas = directory.path().join("__cluster_metadata-0");
    let record =
        MetadataRecord::from(FeatureLevelRecord { name: "metadata.version".into(), feature_level: 25 });
    let mut batch = BatchBuilder::new(Offset(0)).leader_epoch(LeaderEpoch(1));
    batch.append(0, None, Some(&record.encode()));
    fs::create_dir(&kafkas).unwrap();
    fs::write(kafkas.join(format!("{:020}.log", 0)), batch.build()).unwrap();

    let voters: BTreeMap<_, _> = (1..=voters).map(|id| (BrokerId(id), Voter::default())).collect();
    let read =
        |id: &BrokerId| SavedLog::read(&kafkas, ("cluster", *id, DirectoryId::UNASSIGNED), &voters).unwrap();
    let logs: Vec<_> = voters.keys().map(read).collect();
    let lock = directory_lock::DirectoryLock::acquire(directory.path()).unwrap();
    let folder = metadata::quorum::Folder::locked(lock).unwrap();
    Handover::choose(&logs, &BTreeSet::new()).unwrap().import(&folder, FILE_BYTES).unwrap();
    FILES.iter().map(|name| ((*name).to_owned(), fs::read(kafkas.join(name)).unwrap())).collect()
}

/// Retries a write until a reachable leader commits it. Returns false on timeout.
async fn await_leader(cluster: &mut Cluster, firewalled: &BTreeSet<i32>) -> bool {
    let deadline = Instant::now() + ELECTION_TIME;
    while Instant::now() < deadline {
        let is_reachable = cluster.leader().is_some_and(|(id, _)| !firewalled.contains(&id));
        if is_reachable && cluster.write("available".to_owned()).await {
            return true;
        }
        sleep(Duration::from_millis(200)).await;
    }
    false
}

/// Runs the simulation for one seed, and prints each step to stderr.
async fn run(seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let voters = if random.random_bool(0.75) { 3 } else { 5 };
    let is_imported = random.random_bool(0.5);
    let mut cluster = Cluster::stopped(random.random(), voters);
    if is_imported {
        let files = imported_files(voters);
        (1..=voters).for_each(|id| cluster.disks[&id].restore(files.clone()));
    }
    eprintln!("{voters} voters, imported: {is_imported}");

    let mut firewalled = BTreeSet::new();
    for _ in 0..STEPS {
        let id = random.random_range(1..=voters);
        let step = match random.random_range(0..8) {
            _ if cluster.storage_state(id).is_none() => Step::Start(id),
            0..4 => Step::Crash(id),
            4..6 => Step::Firewall(id),
            _ => Step::RemoveFirewalls,
        };
        eprintln!("{cluster}  {step:?}");
        match step {
            Step::Start(id) => cluster.revive(id).await,
            Step::Crash(id) => cluster.crash(id).await,
            Step::Firewall(id) => drop(firewalled.insert(id)),
            Step::RemoveFirewalls => firewalled.clear(),
        }
        cluster.network.set_firewalled(firewalled.clone());
        sleep(Duration::from_millis(random.random_range(0..2_000))).await;

        // Decide which voters count towards the majority that must be able to elect a leader. A voter that starts
        // with an empty disk counts only once it is online: it cannot tell whether it is new or has lost its files,
        // so it may not vote before it has heard from the others. A voter with imported files counts from the start.
        let counts = |id: &i32| {
            let state = cluster.storage_state(*id).filter(|_| !firewalled.contains(id));
            state.is_some_and(|state| is_imported || state == StorageState::Online)
        };
        if 2 * (1..=voters).filter(counts).count() > voters as usize {
            assert!(await_leader(&mut cluster, &firewalled).await, "{cluster}: no reachable leader");
        }
        cluster.check();
    }
    cluster.heal().await;
    cluster.agree().await;
    eprintln!("{cluster}  all agree");
}

#[tokio::test(start_paused = true)]
async fn a_majority_whose_links_work_has_a_leader_whichever_links_the_old_one_loses() {
    for voters in [3, 4, 5] {
        let mut cluster = Cluster::start(voters as u64, voters).await;
        for (kept, is_one_down) in (0..voters - 1).flat_map(|kept| [(kept, false), (kept, true)]) {
            cluster.heal().await;
            cluster.agree().await;
            let leader = cluster.leader().unwrap().0;
            let mut others = Vec::from_iter((1..=voters).filter(|id| *id != leader));
            if is_one_down && voters == 5 {
                cluster.crash(others.remove(0)).await;
            }
            cluster.network.set_cut(others.iter().skip(kept as usize).map(|id| (leader, *id)).collect());
            let has_leader = await_leader(&mut cluster, &BTreeSet::new()).await;
            assert!(has_leader, "{voters} voters, {kept} links: {cluster}");
        }
        cluster.stop().await;
    }
}

#[test]
fn a_reachable_majority_has_a_leader() {
    match std::env::var("SEED") {
        Ok(seed) => seeds::block_on(run(seed.parse().unwrap())),
        Err(_) => CI_SEEDS.for_each(|seed| drop(seeds::play_in(TEST, seed))),
    }
}

#[test]
#[ignore = "long"]
fn soak_a_reachable_majority_has_a_leader() {
    SOAK_SEEDS.for_each(|seed| drop(seeds::play_in(TEST, seed)));
}
