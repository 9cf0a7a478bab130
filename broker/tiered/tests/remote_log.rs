//! One replica and a store in a directory.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use storage::{ProducerSnapshot, Repairer, Sources, Supply, Unsupplied};
use tempfile::TempDir;
use tiered::{Mode, Policy, RemoteLog, Situation, StoreConfig, Tier};
use wire::ids::{BrokerId, Offset};

use crate::machine::Machine;
use crate::replica::*;

pub(crate) const OFFLOADING: Policy = Policy {
    mode: Mode::Copy,
    local_retention_ms: None,
    local_retention_bytes: Some(0),
    copy_lag_ms: Some(0),
    copy_lag_bytes: None,
};

pub(crate) fn connect(home: &TempDir) -> Arc<Tier> {
    let url = home.path().to_str().unwrap().to_owned();
    let config = StoreConfig { url, timeout: Duration::from_secs(3600), ..StoreConfig::default() };
    Tier::open(&config, "cluster", 8).unwrap()
}

pub(crate) fn open_store() -> (TempDir, Arc<Tier>) {
    let home = TempDir::new().unwrap();
    let tier = connect(&home);
    (home, tier)
}

/// Runs a round of the leader's work, and calls `before_part` before each part is uploaded.
async fn maintain(remote: &RemoteLog, before_part: impl Fn() + Sync) -> bool {
    let pace = |_| {
        before_part();
        async {}.boxed()
    };
    remote.maintain(&OFFLOADING, &Situation { is_leader: true, ..Situation::default() }, &pace).await
}

/// A replica whose first segment, with a batch of the idempotent producer, is only in the store.
async fn offloaded(machine: &Arc<Machine>, tier: &Arc<Tier>) -> Replica {
    let replica = Replica::new(machine, config(SMALL, false));
    replica.send(1, 0, &[0]);
    replica.put(&[1, 2]);
    assert!(maintain(&tier.log(replica.log.clone()), || {}).await);
    assert_eq!(replica.log.local_start_offset(), Offset(2));
    replica
}

/// A file or a directory below `directory` whose name begins with `name`.
pub(crate) fn find(directory: &Path, name: &str) -> Option<PathBuf> {
    let mut entries = fs::read_dir(directory).ok()?.map(|entry| entry.unwrap().path());
    entries.find_map(|path| {
        if path.file_name()?.to_str()?.starts_with(name) { Some(path) } else { find(&path, name) }
    })
}

struct Store(Arc<RemoteLog>);

impl Sources for Store {
    fn count(&self) -> usize {
        1
    }

    async fn fetch(&mut self, _: usize, from: Offset, max_bytes: usize) -> Supply {
        self.0.supply(from, max_bytes).await
    }

    async fn producers_at(&mut self, offset: Offset) -> Option<ProducerSnapshot> {
        self.0.producers_at(offset).await
    }
}

#[tokio::test]
async fn an_upload_is_repeated_if_its_segment_was_compacted_meanwhile() {
    let (machine, _entered) = Machine::enter();
    let (_home, tier) = open_store();
    let replica = Replica::new(&machine, config(SMALL, true));
    replica.put(&[0, 0, 1]);
    let remote = tier.log(replica.log.clone());
    let is_first = AtomicBool::new(true);
    let compact = || {
        if is_first.swap(false, Ordering::Relaxed) {
            replica.compact();
            assert_eq!(replica.visible(3), [1, 2]);
        }
    };
    assert!(!maintain(&remote, compact).await);
    assert_eq!((replica.log.local_start_offset(), tier.failure()), (Offset(0), None));
    assert!(maintain(&remote, compact).await);
    assert_eq!(replica.log.local_start_offset(), Offset(2));
}

#[tokio::test]
async fn an_emptied_object_is_damage_and_no_outage() {
    let (machine, _entered) = Machine::enter();
    let (home, tier) = open_store();
    let replica = offloaded(&machine, &tier).await;
    fs::write(find(home.path(), "000000.log").unwrap(), "").unwrap();
    let error = tier.log(replica.log.clone()).read(Offset(0), 1000).await.unwrap_err();
    assert!(error.is_loss(), "{error}");
}

#[tokio::test]
async fn lost_epochs_are_restored_although_the_last_manifest_is_lost_too() {
    for is_removed in [false, true] {
        let (machine, _entered) = Machine::enter();
        let (home, tier) = open_store();
        let mut replica = offloaded(&machine, &tier).await;
        replica.put(&[3, 4]);
        assert!(maintain(&tier.log(replica.log.clone()), || {}).await);
        let manifest = find(home.path(), &format!("{:020}_", 4)).unwrap();
        if is_removed { fs::remove_file(manifest) } else { fs::write(manifest, "") }.unwrap();
        replica.restart(|folder| fs::remove_file(folder.join("leader-epoch-checkpoint")).unwrap());
        assert_eq!(replica.log.epoch_at(Offset(0)), None);

        let records = connect(&home).log(replica.log.clone()).read(Offset(0), 1000).await.unwrap();
        assert_eq!(records.next_offset, Offset(2));
    }
}

#[tokio::test]
async fn a_full_store_stays_reported_after_a_probe() {
    let (machine, _entered) = Machine::enter();
    let (_home, tier) = open_store();
    let replica = Replica::new(&machine, config(SMALL, false));
    replica.put(&[0, 1, 2]);
    machine.is_store_full.store(true, Ordering::Relaxed);
    let remote = tier.log(replica.log.clone());
    assert!(!maintain(&remote, || {}).await);
    let _ = tier.probe(BrokerId(1)).await;
    assert!(tier.failure().is_some());
}

#[tokio::test]
async fn a_saturated_follower_keeps_its_turn_while_the_store_is_full() {
    let (machine, _entered) = Machine::enter();
    let (_home, tier) = open_store();
    let replica = Replica::new(&machine, config(SMALL, false));
    replica.put(&[0, 1, 2]);
    machine.is_store_full.store(true, Ordering::Relaxed);
    let remote = tier.log(replica.log.clone());
    let follower = Situation { rank: 1, is_saturated: true, ..Situation::default() };
    let round_after = async |ms| {
        machine.elapsed_ms.fetch_add(ms, Ordering::Relaxed);
        remote.maintain(&OFFLOADING, &follower, &|_| async {}.boxed()).await
    };
    assert!(round_after(0).await && remote.is_awaiting_turn());

    for ms in [3000, 0, 1000, 60_000] {
        assert!(!round_after(ms).await, "after {ms} ms");
        assert!(!remote.is_awaiting_turn() && tier.failure().is_some());
    }
    machine.is_store_full.store(false, Ordering::Relaxed);
    assert!(round_after(60_000).await);
    assert_eq!(replica.log.local_start_offset(), Offset(3));
}

#[tokio::test]
async fn producers_are_restored_from_the_store_if_their_snapshot_is_missing() {
    let (machine, _entered) = Machine::enter();
    let (_home, tier) = open_store();
    let mut replica = offloaded(&machine, &tier).await;
    replica.crash(|folder| remove(folder, &[(2, "snapshot")]));
    assert_eq!(replica.log.active_producers().await.unwrap(), []);
    assert!(maintain(&tier.log(replica.log.clone()), || {}).await);
    assert_eq!(replica.send(1, 0, &[0]), 0, "the retry is not recognized");
}

#[tokio::test]
async fn producers_of_remote_records_are_known_after_all_local_files_were_removed() {
    for is_follower in [false, true] {
        let (machine, _entered) = Machine::enter();
        let (_home, tier) = open_store();
        let mut replica = offloaded(&machine, &tier).await;
        replica.lose(&[(2, "log"), (2, "snapshot"), (3, "snapshot")]);
        assert_eq!(replica.damaged(), [2]);
        if is_follower {
            replica.log.truncate_damaged_tail().await.unwrap();
            assert_eq!(replica.log.end_offset(), Offset(0), "it would not download the producers");
            continue;
        }
        let remote = tier.log(replica.log.clone());
        remote.refresh().await.unwrap();
        let mut repairer = Repairer::new(&replica.log, Store(remote), Unsupplied::Drop);
        repairer.repair(&(Offset(2)..Offset(3))).await.unwrap();
        assert_eq!(replica.send(1, 0, &[0]), 0, "the retry is not recognized");
    }
}

#[tokio::test]
async fn a_damaged_marker_is_repaired_before_it_is_offloaded() {
    let (machine, _entered) = Machine::enter();
    let (_home, tier) = open_store();
    let mut replica = Replica::new(&machine, config(SMALL, false));
    replica.put(&[0]);
    replica.send(2, 0, &[0]);
    replica.end(2, true);
    replica.put(&[1, 2, 3, 4]);
    let (remote, situation) =
        (tier.log(replica.log.clone()), Situation { is_leader: true, ..Situation::default() });
    let copying = Policy { local_retention_bytes: None, ..OFFLOADING };
    assert!(remote.maintain(&copying, &situation, &|_| async {}.boxed()).await);

    replica.lose(&[(2, "log"), (4, "snapshot"), (6, "snapshot"), (7, "snapshot")]);
    assert_eq!(replica.log.last_stable_offset(), Offset(1));
    let remote = tier.log(replica.log.clone());
    assert!(maintain(&remote, || {}).await);
    assert_eq!(replica.damaged(), [2, 3]);
    Repairer::new(&replica.log, Store(remote), Unsupplied::Keep)
        .repair(&(Offset(2)..Offset(4)))
        .await
        .unwrap();
    assert_eq!(replica.log.last_stable_offset(), Offset(7));
}

#[tokio::test]
async fn remote_records_that_are_given_up_are_damage_until_they_are_repaired() {
    for is_restarted in [false, true] {
        let (machine, _entered) = Machine::enter();
        let (_home, tier) = open_store();
        let mut replica = Replica::new(&machine, config(SMALL, false));
        replica.send(2, 0, &[0]);
        replica.end(2, false);
        replica.put(&[1, 2, 3, 4, 5]);
        let leader = replica.copy();
        assert!(maintain(&tier.log(replica.log.clone()), || {}).await);
        let offloaded = Vec::from_iter(0..replica.log.local_start_offset().0);

        replica.log.lose_remote_records().await.unwrap();
        if is_restarted {
            replica.crash(|_| {});
            replica.log.set_high_watermark(replica.log.end_offset());
        }
        assert_eq!((replica.log.local_start_offset(), replica.damaged()), (Offset(0), offloaded));
        replica.repair_from(&leader);
        assert_eq!(replica.visible(7), [2, 3, 4, 5, 6]);
    }
}
