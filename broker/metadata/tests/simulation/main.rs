//! Simulates quorums of one, three or five controllers, and checks that acknowledged writes survive and that all logs
//! converge. While voters are added and removed, the simulation injects crashes that lose unsynced writes, full and
//! failing disks, damaged files, lost messages and network partitions.
//!
//! To rerun a failing seed, use `SEED=n cargo nextest run -p metadata controllers_agree`.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "a test may panic")]

mod availability;
mod cluster;
mod damage;
mod disk;
mod network;
mod restore;
mod scenarios;
mod seeds;

use std::collections::BTreeSet;
use std::time::Duration;

use cluster::{Cluster, IDS};
use damage::{Damage, FILES};
use disk::{Files, SimDisk};
use metadata::quorum::Voter;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, sleep};
use uuid::Uuid;
use wire::ids::BrokerId;

const STEPS: usize = 40;
const CHANGE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
enum Step {
    Crash(i32),
    Revive(i32),
    Heal,
    Split(BTreeSet<i32>),
    LosePercent(u8),
    BreakDisk(i32),
    TearNextSync(i32, u8),
    /// The disks stay full for the rest of the run, which must not stop the quorum.
    FillDisks,
    /// Adds or removes a voter, concurrently with the next steps.
    ChangeVoter(i32),
    KeepOlderCopies,
    DamageFile(i32, &'static str, Damage),
    WipeDisk(i32),
    Write,
}

impl Step {
    fn draw(random: &mut StdRng, leader: Option<i32>) -> Self {
        let id = leader.filter(|_| random.random_bool(0.3)).unwrap_or_else(|| random.random_range(IDS));
        match random.random_range(0..32) {
            0..2 => Self::Crash(id),
            2..5 => Self::Revive(id),
            5..8 => Self::Heal,
            8 => Self::Split([id, random.random_range(IDS)].into()),
            9 => Self::LosePercent(random.random_range(0..30)),
            10 => Self::BreakDisk(id),
            11..13 => Self::TearNextSync(id, random.random()),
            13 => Self::FillDisks,
            14..17 => Self::ChangeVoter(id),
            17 => Self::KeepOlderCopies,
            18..21 => {
                let damage = Damage::all_at(random.random_range(0..1 << 16))[random.random_range(0..6)];
                Self::DamageFile(id, FILES[random.random_range(0..FILES.len())], damage)
            }
            21 => Self::WipeDisk(id),
            _ => Self::Write,
        }
    }

    async fn take(self, cluster: &mut Cluster, number: usize) {
        match self {
            Self::Crash(id) => cluster.crash(id).await,
            Self::Revive(id) => cluster.revive(id).await,
            Self::Heal => cluster.heal().await,
            Self::Split(isolated) => cluster.network.split(isolated),
            Self::LosePercent(loss) => cluster.network.set_loss(f64::from(loss) / 100.0),
            Self::BreakDisk(id) => cluster.disks[&id].set_broken(true),
            Self::TearNextSync(id, seed) => cluster.disks[&id].set_crash_on_sync(Some(seed.into())),
            Self::FillDisks => cluster.disks.values().for_each(|disk| disk.set_full(true)),
            Self::ChangeVoter(id) => change_voter(cluster, BrokerId(id)),
            Self::KeepOlderCopies => cluster.disks.values().for_each(SimDisk::keep_older_copy),
            Self::DamageFile(id, name, damage) => cluster.damage(id, |disk| disk.damage(name, damage)).await,
            Self::WipeDisk(id) => cluster.damage(id, |disk| disk.restore(Files::new())).await,
            Self::Write => drop(cluster.write(number.to_string()).await),
        }
    }
}

fn change_voter(cluster: &Cluster, id: BrokerId) {
    let Some((_, leader)) = cluster.leader() else { return };
    tokio::spawn(async move {
        let changed = match leader.voters().iter().any(|voter| voter.id == id) {
            true => leader.remove_voter(id, Uuid::nil(), CHANGE_TIMEOUT).await,
            false => leader.add_voter(id, Voter::default(), CHANGE_TIMEOUT).await,
        };
        eprintln!("the change of voter {id}: {changed:?}");
    });
}

/// Runs the simulation for one seed, and prints each step to stderr.
async fn run(seed: u64) {
    let (mut random, began) = (StdRng::seed_from_u64(seed), Instant::now());
    let mut cluster = Cluster::start(random.random(), [1, 3, 3, 5][random.random_range(0..4)]).await;
    for number in 0..STEPS {
        let step = Step::draw(&mut random, cluster.leader().map(|(id, _)| id));
        eprintln!("{:>8.3?}{cluster}  {step:?}", began.elapsed());
        step.take(&mut cluster, number).await;
        // Usually sleep only briefly, so that the next step starts while this one is still taking effect.
        let most_ms =
            if cluster.leader().is_some() { [30, 30, 500][random.random_range(0..3)] } else { 1_500 };
        sleep(Duration::from_millis(random.random_range(0..most_ms))).await;
        cluster.check();
    }
    cluster.heal().await;
    cluster.agree().await;
    eprintln!("{:>8.3?}{cluster}  all agree after {} messages", began.elapsed(), cluster.network.messages());
}

#[test]
fn controllers_agree() {
    let Ok(seed) = std::env::var("SEED") else { return seeds::play_each(0..40) };
    seeds::block_on(run(seed.parse().unwrap()));
}

/// In this seed, a former leader restarts with an uncommitted entry at the last index of the next leader's snapshot.
#[test]
fn a_snapshot_that_conflicts_with_the_log_truncates_no_committed_entry() {
    assert!(seeds::play(1565).contains("all agree"));
}

#[test]
fn a_seed_repeats_its_run_exactly() {
    for seed in 0..10 {
        assert_eq!(seeds::play(seed), seeds::play(seed));
    }
}

/// Declares tests of 60 seeds each, which is about ten seconds of CPU time. nextest limits the time of each test, and
/// one gets a small part of a CPU while whole clusters run beside it.
macro_rules! long_tests {
    ($($name:ident: $first:literal,)*) => {$(
        #[test]
        #[ignore = "long"]
        fn $name() {
            seeds::play_each($first..$first + 60);
        }
    )*};
}

long_tests! {
    long_controllers_agree_1: 40,
    long_controllers_agree_2: 100,
    long_controllers_agree_3: 160,
    long_controllers_agree_4: 220,
    long_controllers_agree_5: 280,
    long_controllers_agree_6: 340,
    long_controllers_agree_7: 400,
    long_controllers_agree_8: 460,
    long_controllers_agree_9: 520,
    long_controllers_agree_10: 580,
    long_controllers_agree_11: 640,
    long_controllers_agree_12: 700,
    long_controllers_agree_13: 760,
    long_controllers_agree_14: 820,
    long_controllers_agree_15: 880,
    long_controllers_agree_16: 940,
}

#[test]
#[ignore = "long"]
fn soak_controllers_agree() {
    seeds::play_all(1_000..10_000);
}
