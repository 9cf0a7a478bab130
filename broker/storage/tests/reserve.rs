//! Tests the space that a full log directory holds in reserve: which writes may use it, and whether its bytes and
//! inodes suffice.

use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;

use quotafs::QuotaDir;
use quotafs::fault::{Effect, ErrorNumber, Only, Operation, Rule};
use quotafs::quota::Limits;
use rustix::io::Errno;
use storage::{
    LogConfig, LogManager, Origin, PartitionLog, Placement, Repairer, Sources, State, Supply, Unsupplied,
};
use wire::batch::BatchBuilder;
use wire::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use crate::support::*;

async fn create_in(manager: &LogManager, index: usize, topic: &str) -> PartitionLog {
    let directory = Placement::Directory(manager.directories()[index].id.unwrap());
    manager.create(&partition(topic), directory, LogConfig::default()).await.unwrap()
}

fn states(manager: &LogManager) -> Vec<State> {
    manager.directories().iter().map(|directory| directory.state).collect()
}

#[tokio::test]
async fn directories_on_one_filesystem_are_saturated_and_return_together() {
    let disk = disk(32 * MIB);
    let paths = ["a", "b"].map(|name| disk.path().join(name));
    let manager = start(&[&paths[0], &paths[1]]).await;
    let offsets = create_in(&manager, 0, "__consumer_offsets").await;
    let near = create_in(&manager, 0, "near").await;
    let far = create_in(&manager, 1, "far").await;

    fill(&near, 0).await;
    assert_eq!(states(&manager), [State::Saturated; 2]);
    append(&far, 0, 1000).await.unwrap_err();
    assert!(commit(&offsets, 1000).await);
    let own = manager.directories()[0].id.unwrap();
    assert_eq!(manager.return_bytes(own), 16 * MIB, "both released ballasts are not room for one");

    manager.stop(None).await;
    let manager = start(&[&paths[0], &paths[1]]).await;
    wait_until("the reserve is counted", || manager.return_bytes(own) == 16 * MIB).await;
    assert_eq!(states(&manager), [State::Saturated; 2]);
    manager.delete(near.topic_partition()).await.unwrap();
    wait_until("both return", || states(&manager) == [State::Online; 2]).await;
    manager.stop(None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_recreates_its_ballast_needs_no_more_of_the_shared_space() {
    let disk = disk(32 * MIB);
    let paths = ["a", "b"].map(|name| disk.path().join(name));
    let manager = start(&[&paths[0], &paths[1]]).await;
    let far = create_in(&manager, 1, "far").await;
    fill(&create_in(&manager, 0, "near").await, 0).await;
    let faults = disk.faults();
    for name in ["a", "b"] {
        let syncs = Rule::new(name, Effect::Hang).on([Operation::Fsync, Operation::Fdatasync]);
        faults.add(syncs.at(format!("{name}/.plimsoll_ballast"))).unwrap();
    }
    faults.add(Rule::new("b is busy", Effect::Hang).on([Operation::Rmdir])).unwrap();
    let deletion = tokio::spawn({
        let (manager, far) = (manager.clone(), far.clone());
        async move { manager.delete(far.topic_partition()).await.unwrap() }
    });
    assert!(faults.wait_for_hits("b is busy", 1, DEADLINE));

    leave_free(&disk, 17 * MIB);
    assert!(faults.wait_for_hits("a", 1, DEADLINE));
    let needed_bytes = manager.return_bytes(far.directory());
    faults.remove("a");
    wait_for(&manager, 0, State::Online).await;

    faults.remove("b is busy");
    deletion.await.unwrap();
    assert!(faults.wait_for_hits("b", 1, DEADLINE));
    leave_free(&disk, 7 * MIB);
    faults.add(Rule::new("a measures", Effect::DelayMs(1)).on([Operation::Statfs]).at("a")).unwrap();
    assert!(faults.wait_for_hits("a measures", 20, DEADLINE));
    let state = states(&manager)[0];
    faults.clear();
    assert_eq!((needed_bytes, state), (8 * MIB, State::Online));
    wait_for(&manager, 1, State::Online).await;
    manager.stop(None).await;
}

#[tokio::test]
async fn an_online_directory_leaves_the_room_for_a_ballast_that_is_not_written_yet() {
    let disk = disk(32 * MIB);
    let paths = ["a", "b"].map(|name| disk.path().join(name));
    let manager = start(&[&paths[0], &paths[1]]).await;
    fill(&create_in(&manager, 0, "near").await, 0).await;
    let faults = disk.faults();
    faults.add(Rule::new("b", Effect::Hang).on([Operation::Create]).at("b/.plimsoll_ballast")).unwrap();
    leave_free(&disk, 17 * MIB);
    assert!(faults.wait_for_hits("b", 1, DEADLINE));
    wait_for(&manager, 0, State::Online).await;

    leave_free(&disk, 7 * MIB);
    wait_for(&manager, 0, State::Saturated).await;
    faults.clear();
    manager.stop(None).await;
}

#[tokio::test]
async fn an_online_directory_follows_one_that_starts_saturated_in_the_same_space() {
    let disk = disk(24 * MIB);
    let paths = ["a", "b"].map(|name| disk.path().join(name));
    start(&[&paths[1]]).await.stop(None).await;
    let manager = start(&[&paths[0]]).await;
    fill(&create(&manager, "near", LogConfig::default()).await, 0).await;
    manager.stop(None).await;

    let manager = start(&[&paths[0], &paths[1]]).await;
    wait_for(&manager, 1, State::Saturated).await;
    assert!(manager.directories()[1].reason.as_ref().unwrap().contains("shares its space"));
    manager.stop(None).await;
}

#[tokio::test]
async fn directories_with_equal_quotas_of_their_own_share_nothing() {
    let disk = disk(256 * MIB);
    let paths = ["a", "b"].map(|name| {
        std::fs::create_dir(disk.path().join(name)).unwrap();
        disk.set_directory_limits(name, Some(Limits { bytes: Some(16 * MIB), ..Limits::default() })).unwrap();
        disk.path().join(name)
    });
    let manager = start(&[&paths[0], &paths[1]]).await;
    let count = fill(&create_in(&manager, 0, "near").await, 0).await;
    assert_eq!(states(&manager), [State::Saturated, State::Online]);
    assert!(fill(&create_in(&manager, 1, "far").await, 0).await >= count - 1);
    manager.stop(None).await;
}

#[tokio::test]
async fn the_ballast_has_inodes_for_a_coordinators_rolls() {
    let disk = QuotaDir::builder().quota(64 * MIB).inodes(200).build().unwrap();
    let manager = start(&[disk.path()]).await;
    let small_segments = LogConfig { segment_bytes: 1500, ..LogConfig::default() };
    let offsets = create(&manager, "__consumer_offsets", small_segments.clone()).await;
    let log = create(&manager, "topic", small_segments).await;
    while append(&log, 0, 1000).await.is_ok() {}

    let status = manager.directories().remove(0);
    assert!(status.reason.unwrap().contains("no free inodes"));
    for _ in 0..8 {
        assert!(commit(&offsets, 1000).await);
    }
    assert!(offsets.segment_count() >= 8);
    let inodes = manager.inodes(status.id.unwrap()).unwrap();
    assert!(inodes.total == 200 && inodes.free < inodes.needed_to_return, "{inodes:?}");

    manager.delete(log.topic_partition()).await.unwrap();
    wait_for(&manager, 0, State::Online).await;
    assert_eq!(manager.inodes(status.id.unwrap()).unwrap().ballast, 64);
    manager.stop(None).await;
}

#[tokio::test]
async fn a_creation_that_runs_out_of_inodes_leaves_no_directory() {
    let mut refusals = 0;
    // Each limit ends the last creation at another of its files.
    for inodes in 200..208 {
        let disk = QuotaDir::builder().quota(64 * MIB).inodes(inodes).build().unwrap();
        let manager = start(&[disk.path()]).await;
        for number in 0.. {
            let partition = partition(&format!("topic{number}"));
            if let Err(error) = manager.create(&partition, Placement::Any, LogConfig::default()).await {
                refusals += u32::from(error.to_string().contains(&format!("topic{number}-0/")));
                assert!(!disk.path().join(partition.topic_partition.to_string()).exists(), "{error}");
                break;
            }
        }
        manager.stop(None).await;
    }
    assert!(refusals > 0, "no creation failed inside its directory");
}

/// The space freed by releasing the ballast file must be usable on a filesystem that reserves blocks for root,
/// whether or not the broker runs as root.
#[tokio::test]
async fn blocks_that_are_reserved_for_root_do_not_hide_the_reserve() {
    let limits = Limits { bytes: Some(32 * MIB), reserved_bytes: 8 * MIB, ..Limits::default() };
    let disk = QuotaDir::builder().limits(limits).build().unwrap();
    let manager = start(&[disk.path()]).await;
    let offsets = create(&manager, "__consumer_offsets", LogConfig::default()).await;
    fill(&create(&manager, "topic", LogConfig::default()).await, 0).await;
    assert_eq!(states(&manager), [State::Saturated]);

    let mut commits = 0;
    while commit(&offsets, 100_000).await {
        commits += 1;
    }
    assert!((20..30).contains(&commits), "{commits}");
    assert_eq!(states(&manager), [State::Saturated]);
    manager.stop(None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn under_a_quota_that_statfs_hides_steps_fit_the_reserve_and_a_return_needs_freed_space() {
    let disk = disk(512 * MIB);
    let manager = start(&[disk.path()]).await;
    let log = create(&manager, "topic", LogConfig::default()).await;
    for number in 0..80 {
        append(&log, number, 100_000).await.unwrap();
    }
    // No file can grow beyond the size of the ballast.
    let beyond_ballast = Only { bytes: Some((4 * MIB, 512 * MIB)), ..Only::default() };
    let quota = Rule::new("quota", Effect::Errno(ErrorNumber(Errno::DQUOT)));
    disk.faults().add(quota.on([Operation::Write]).only(beyond_ballast)).unwrap();
    append(&log, 80, 100_000).await.unwrap_err();
    assert!(disk.faults().wait_for_hits("quota", 2, Duration::from_secs(60)), "a return is tried");

    log.set_start_offset(Offset(20)).await.unwrap();
    wait_until("the segment is split", || log.size_bytes() < 6_100_000).await;
    assert_eq!(manager.directories()[0].relieved_count, 0);
    disk.faults().clear();
    wait_for(&manager, 0, State::Online).await;
    assert_eq!(disk.path().join(".plimsoll_ballast").metadata().unwrap().len(), 4 * MIB);
    manager.stop(None).await;
}

#[tokio::test]
async fn retention_and_deletion_free_space_where_a_rename_needs_some() {
    let disk = disk(32 * MIB);
    let manager = start(&[disk.path()]).await;
    let config = LogConfig { segment_bytes: MIB, ..LogConfig::default() };
    let retained = create(&manager, "retained", config.clone()).await;
    let deleted = create(&manager, "deleted", config.clone()).await;
    manager.hold_return(true);
    for number in 0..40 {
        append(&retained, number, 256 << 10).await.unwrap();
    }
    fill(&deleted, 0).await;
    disk.set_quota(disk.status().unwrap().mount.used_bytes - 20 * MIB).unwrap();
    disk.faults()
        .replace(vec![Rule::new("full", Effect::Errno(ErrorNumber(Errno::NOSPC))).on([Operation::Rename])])
        .unwrap();
    let used_bytes = || disk.status().unwrap().mount.used_bytes;
    let full_bytes = used_bytes();

    retained.configure(LogConfig { retention_bytes: Some(2 * MIB), ..config }).await.unwrap();
    wait_until("retention frees space", || used_bytes() < full_bytes - 6 * MIB).await;
    disk.set_quota(4096).unwrap();
    manager.delete(deleted.topic_partition()).await.unwrap();
    assert!(used_bytes() < 4 * MIB && !disk.path().join("deleted-0").exists());
    assert_eq!(numbers(&retained).await.last(), Some(&39));
    disk.faults().clear();
    disk.set_quota(32 * MIB).unwrap();
    manager.stop(None).await;
}

fn snapshot_bytes(folder: &Path) -> u64 {
    let files = folder.read_dir().unwrap().map(|entry| entry.unwrap());
    let snapshots = files.filter(|file| file.path().extension().is_some_and(|it| it == "snapshot"));
    snapshots.map(|file| file.metadata().unwrap().len()).sum()
}

#[tokio::test]
async fn a_split_with_many_producers_frees_space_and_keeps_their_state() {
    const PRODUCERS: i64 = 5000;
    let first_batch = |producer| {
        let mut batch = BatchBuilder::new(Offset(0)).producer(ProducerId(producer), ProducerEpoch(0), 0);
        batch.append(storage::now_ms(), None, Some(&[0; 8]));
        batch.build()
    };
    let disk = disk(48 * MIB);
    let manager = start(&[disk.path()]).await;
    let log = create(&manager, "topic", LogConfig::default()).await;
    for producer in 0..PRODUCERS {
        log.append_leader(first_batch(producer), LeaderEpoch(0), Origin::Client).await.unwrap();
    }
    assert_eq!(log.producer_count(), PRODUCERS as usize);
    let count = fill(&log, 0).await;

    log.set_start_offset(Offset(PRODUCERS + 40)).await.unwrap();
    wait_for(&manager, 0, State::Online).await;
    assert!(log.segment_count() > 40 && snapshot_bytes(&disk.path().join("topic-0")) < MIB / 2);
    assert_eq!(numbers(&log).await, Vec::from_iter(40..count));

    drop((log, manager));
    let manager = start(&[disk.path()]).await;
    assert_eq!(manager.partitions()[0].producer_count(), PRODUCERS as usize);
    manager.stop(None).await;
}

struct NoCopies;

impl Sources for NoCopies {
    fn count(&self) -> usize {
        0
    }

    async fn fetch(&mut self, _: usize, _: Offset, _: usize) -> Supply {
        Supply::Lacking
    }

    async fn producers_at(&mut self, _: Offset) -> Option<storage::ProducerSnapshot> {
        None
    }
}

#[tokio::test]
async fn damage_in_a_segment_larger_than_the_reserve_can_be_dropped_while_saturated() {
    let disk = disk(24 * MIB);
    let manager = start(&[disk.path()]).await;
    let log = create(&manager, "topic", LogConfig::default()).await;
    let count = fill(&log, 0).await;
    manager.stop(None).await;
    let segment = std::fs::File::options()
        .write(true)
        .open(disk.path().join("topic-0/00000000000000000000.log"))
        .unwrap();
    let batch_bytes = batch(0, 256 << 10).len() as u64;
    for number in [10, 30] {
        segment.write_all_at(b"?", number * batch_bytes + 500).unwrap();
    }

    let manager = start(&[disk.path()]).await;
    let log = manager.partitions().remove(0);
    for offset in [10, 30] {
        log.read(Offset(offset), 1, log.end_offset(), true).await.unwrap_err();
    }
    let mut repairer = Repairer::new(&log, NoCopies, Unsupplied::Drop);
    for damage in log.damage_in_repair_order() {
        repairer.repair(&damage.offsets).await.unwrap();
    }
    let dropped: [Range<Offset>; 2] = [Offset(30)..Offset(31), Offset(10)..Offset(11)];
    assert_eq!(repairer.dropped(), dropped);
    assert_eq!((states(&manager), log.damage()), (vec![State::Saturated], vec![]));
    assert_eq!(numbers(&log).await, Vec::from_iter((0..count).filter(|number| ![10, 30].contains(number))));
    manager.stop(None).await;
}

#[tokio::test]
async fn a_follower_copies_what_its_leader_accepts_last() {
    let disk = disk(32 * MIB);
    let manager = start(&[disk.path()]).await;
    let offsets = create(&manager, "__consumer_offsets", LogConfig::default()).await;
    fill(&create(&manager, "topic", LogConfig::default()).await, 0).await;
    let tombstones = || storage::Incoming::from(batch(0, 4000)).freeing_space();
    while offsets.append_leader(tombstones(), LeaderEpoch(0), Origin::Coordinator).await.is_ok() {}

    let mut copy = BatchBuilder::new(offsets.end_offset()).leader_epoch(LeaderEpoch(0));
    copy.append(storage::now_ms(), Some(b"key"), Some(&[0; 4000]));
    offsets.append_follower_from_reserve(copy.build(), LeaderEpoch(0)).await.unwrap();
    manager.stop(None).await;
}
