//! A restored log beside a store from a later time, for every combination of a small history.

use std::fs;
use std::path::{Path, PathBuf};

use futures::FutureExt as _;
use tiered::{Policy, RemoteLog, Situation};
use wire::batch::Batches;
use wire::ids::{LeaderEpoch, Offset};

use crate::machine::Machine;
use crate::remote_log::{OFFLOADING, connect, find, open_store};
use crate::replica::*;

/// The end of the original's uploads. A segment has two records.
const UPLOADED: i64 = 8;

pub(crate) async fn lead(remote: &RemoteLog, policy: &Policy, epoch: i32) {
    let situation = Situation { is_leader: true, leader_epoch: LeaderEpoch(epoch), ..Situation::default() };
    // A round fails if it finds that a copy has no data, and the next one uploads it again.
    let _ = remote.maintain(policy, &situation, &|_| async {}.boxed()).await;
    assert!(remote.maintain(policy, &situation, &|_| async {}.boxed()).await);
}

/// The directory with the data of the segment that ends at `end`.
fn data_of(store: &Path, end: i64) -> Option<PathBuf> {
    let manifest = find(store, &format!("{end:020}_"))?;
    find(store, manifest.file_name()?.to_str()?.splitn(6, '_').last()?)
}

/// The offsets of all remote and local records.
async fn offsets(replica: &Replica, remote: &RemoteLog) -> Vec<i64> {
    let mut found = Vec::new();
    let mut from = replica.log.start_offset();
    while from < replica.log.local_start_offset() {
        let records = remote.read(from, 1000).await.unwrap();
        found.extend(Batches::new(records.batches).map(|batch| batch.unwrap().header.base_offset.0));
        from = records.next_offset;
    }
    found.extend(replica.visible(i64::MAX));
    found
}

async fn restore(snapshot_end: i64, trim: i64, lost_end: Option<i64>, room_bytes: u64, trims_first: bool) {
    let (machine, _entered) = Machine::enter();
    let (home, tier) = open_store();
    let mut replica = Replica::new(&machine, config(SMALL, false));
    replica.put(&[0; UPLOADED as usize + 1]);
    let copying = Policy { local_retention_bytes: None, ..OFFLOADING };
    if !trims_first {
        lead(&tier.log(replica.log.clone()), &copying, 0).await;
    }

    let snapshot = tempfile::tempdir().unwrap();
    let copy = |from: &Path, to: &Path| {
        fs::read_dir(to).unwrap().for_each(|entry| fs::remove_file(entry.unwrap().path()).unwrap());
        for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
            fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    };
    replica.restart(|folder| copy(folder, snapshot.path()));
    replica.log.set_start_offset(Offset(trim)).await.unwrap();
    lead(&tier.log(replica.log.clone()), &copying, 0).await;
    if let Some(data) = lost_end.and_then(|end| data_of(home.path(), end)) {
        fs::remove_dir_all(data).unwrap();
    }
    replica.restart(|folder| copy(snapshot.path(), folder));
    replica.log.truncate_to(Offset(snapshot_end)).await.unwrap();
    let case = format!(
        "snapshot to {snapshot_end}, trim to {trim} (first: {trims_first}), no data before {lost_end:?}, room {room_bytes}"
    );
    assert_eq!(replica.log.start_offset(), Offset(0), "{case}");

    let tier = connect(&home);
    let remote = tier.log(replica.log.clone());
    let caught_up = remote.catch_up(LeaderEpoch(1), room_bytes).await;
    let from = snapshot_end.max(trim);
    let end = match lost_end {
        Some(lost_end) if lost_end > from => (lost_end - 2).max(from),
        _ => UPLOADED,
    };
    let must_append = end > from && room_bytes == 0;
    let lacks_a_copy = lost_end.is_some_and(|lost_end| lost_end > trim && lost_end - 2 < snapshot_end);
    let is_unknown = trims_first && (1..=trim).contains(&snapshot_end);
    if must_append && (is_unknown || lacks_a_copy && trim < snapshot_end) {
        assert!(caught_up.unwrap_err().to_string().contains("do not fit"), "{case}");
        return assert_eq!(offsets(&replica, &remote).await, Vec::from_iter(0..snapshot_end), "{case}");
    }
    if let Some(restart) = caught_up.expect(&case) {
        replica.log.continue_after(restart.history, restart.producers).await.unwrap();
    }
    let first = if must_append { trim } else { 0 };
    let expected = Vec::from_iter((first..snapshot_end).chain(from..end));
    assert_eq!(offsets(&replica, &remote).await, expected, "{case}");

    lead(&remote, &OFFLOADING, 1).await;
    assert_eq!(offsets(&replica, &remote).await, expected, "{case}, after offloading");
    let stored = tier.inspect(replica.log.topic_id(), 0).await.unwrap();
    if replica.log.start_offset() < replica.log.local_start_offset() {
        assert_eq!(stored.unwrap().history.start, replica.log.start_offset(), "{case}, in a rebuild");
    }
}

#[tokio::test]
async fn a_log_that_is_discarded_first_uploads_what_the_store_has_lost() {
    // Each bit of `lost` stands for one segment.
    for lost in [0b0000, 0b0110, 0b1001, 0b1111] {
        for (trim, loses_manifests) in [(0, false), (0, true), (3, false), (4, true)] {
            let case = format!("lost {lost:04b}, trim to {trim}, manifests: {loses_manifests}");
            let (machine, _entered) = Machine::enter();
            let (home, tier) = open_store();
            let leader = Replica::new(&machine, config(SMALL, false));
            leader.put(&[0; UPLOADED as usize + 1]);
            let follower = leader.copy();
            let remote = connect(&home).log(follower.log.clone());
            remote.refresh().await.unwrap();
            lead(&tier.log(leader.log.clone()), &OFFLOADING, 0).await;
            leader.log.set_start_offset(Offset(trim)).await.unwrap();
            lead(&tier.log(leader.log.clone()), &OFFLOADING, 0).await;
            for end in (2..=UPLOADED).step_by(2).filter(|end| *end > trim && lost & 1 << (end / 2 - 1) != 0) {
                fs::remove_dir_all(data_of(home.path(), end).unwrap()).unwrap();
                if loses_manifests {
                    fs::remove_file(find(home.path(), &format!("{end:020}_")).unwrap()).unwrap();
                }
            }

            // The follower has not learned of the trim.
            remote.replace_lost_copies(Offset(0), LeaderEpoch(0)).await.expect(&case);
            assert_eq!(find(home.path(), &format!("{:020}_", 2)).is_some(), trim == 0, "{case}");
            let stored = tier.inspect(leader.log.topic_id(), 0).await.unwrap().unwrap();
            assert_eq!(stored.history.start, Offset(trim), "{case}, in a rebuild");
            let remote = connect(&home).log(leader.log.clone());
            assert_eq!(offsets(&leader, &remote).await, Vec::from_iter(trim..=UPLOADED), "{case}");
        }
    }
}

#[tokio::test]
async fn records_that_neither_the_log_nor_the_store_has_do_not_stop_the_other_uploads() {
    let (machine, _entered) = Machine::enter();
    let (home, tier) = open_store();
    let mut replica = Replica::new(&machine, config(SMALL, false));
    replica.put(&[0; 7]);
    replica.lose(&[(2, "log")]);
    replica.log.set_high_watermark(Offset(7));
    tier.log(replica.log.clone()).replace_lost_copies(Offset(0), LeaderEpoch(0)).await.unwrap();
    let is_uploaded = |end: i64| find(home.path(), &format!("{end:020}_")).is_some();
    assert_eq!([2, 4, 6, 7].map(is_uploaded), [true, false, true, true]);
}

#[tokio::test]
async fn a_transaction_with_a_damaged_or_missing_marker_does_not_stop_the_upload_of_earlier_records() {
    for has_marker in [false, true] {
        let (machine, _entered) = Machine::enter();
        let (home, tier) = open_store();
        let mut replica = Replica::new(&machine, config(1 << 20, false));
        replica.put(&[0]);
        replica.send(2, 0, &[0]);
        replica.put(&[0]);
        if has_marker {
            replica.end(2, true);
            replica.put(&[0]);
            replica.zero(&[3]);
            replica.restart(|_| {});
        }
        replica.log.set_high_watermark(replica.log.end_offset());
        tier.log(replica.log.clone()).replace_lost_copies(Offset(0), LeaderEpoch(0)).await.unwrap();
        assert!(find(home.path(), &format!("{:020}_", 1)).is_some(), "{has_marker}");
    }
}

#[tokio::test]
async fn a_restored_log_keeps_its_records_and_gains_the_intact_later_ones() {
    for snapshot_end in [0, 3, 4, UPLOADED] {
        for trim in [0, 1, 4, 6, UPLOADED] {
            for lost_end in [None, Some(2), Some(4), Some(6), Some(UPLOADED)] {
                for room_bytes in [0, u64::MAX] {
                    restore(snapshot_end, trim, lost_end, room_bytes, false).await;
                    if trim < UPLOADED {
                        restore(snapshot_end, trim, lost_end, room_bytes, true).await;
                    }
                }
            }
        }
    }
}

/// A store with the records of `original` from `trim` on.
async fn trimmed_store(original: &Replica, trim: i64) -> tempfile::TempDir {
    let (home, tier) = open_store();
    original.log.set_start_offset(Offset(trim)).await.unwrap();
    let copying = Policy { local_retention_bytes: None, ..OFFLOADING };
    lead(&tier.log(original.log.clone()), &copying, original.epoch.0).await;
    home
}

async fn catch_up_after_trim(restored: &Replica, original: &Replica, trim: i64) {
    let home = trimmed_store(original, trim).await;
    let remote = connect(&home).log(restored.log.clone());
    assert!(remote.catch_up(LeaderEpoch(1), u64::MAX).await.unwrap().is_none());
    restored.log.set_high_watermark(restored.log.end_offset());
}

/// The offsets of all remote and local records that a `read_committed` consumer gets.
pub(crate) async fn committed_offsets(replica: &Replica, remote: &RemoteLog) -> Vec<i64> {
    let mut found = Vec::new();
    let mut from = replica.log.start_offset();
    while from < replica.log.local_start_offset() {
        let records = remote.read(from, 1).await.unwrap();
        for header in Batches::new(records.batches).map(|batch| batch.unwrap().header) {
            let is_hidden = records.aborted.iter().any(|it| it.producer_id == header.producer_id);
            if !is_hidden && !header.attributes.is_control() {
                found.push(header.base_offset.0);
            }
        }
        from = records.next_offset;
    }
    found.extend(replica.visible(i64::MAX));
    found
}

/// A trim leaves the segment that it ends in, and its deletions may be unfinished.
#[tokio::test]
async fn offloading_changes_no_record_of_a_log_that_ended_among_deleted_ones() {
    // Each bit of `left` stands for one segment that is not deleted yet.
    for (trim, left) in (3..=8).flat_map(|trim| (0..1 << (trim / 2 - 1)).map(move |left| (trim, left << 1))) {
        for (snapshot_end, marker, committed) in [(3, 3, true), (3, 6, false), (3, 9, true), (4, 12, true)] {
            for trims_first in [false, true] {
                let case = format!(
                    "snapshot to {snapshot_end}, marker {marker}, trim to {trim} (first: {trims_first}), left {left:05b}"
                );
                let (machine, _entered) = Machine::enter();
                let (home, tier) = open_store();
                let original = Replica::new(&machine, config(SMALL, false));
                let mut restored = original.copy();
                let copying = Policy { local_retention_bytes: None, ..OFFLOADING };
                for offset in 0..13 {
                    match offset {
                        2 => drop(original.send(2, 0, &[0])),
                        _ if offset == marker => original.end(2, committed),
                        _ => original.put(&[0]),
                    }
                    if offset + 1 == snapshot_end {
                        restored = original.copy();
                    }
                }
                let kept = tempfile::tempdir().unwrap();
                lead(&tier.log(original.log.clone()), &copying, 0).await;
                let ends = (2..=trim).step_by(2).filter(|end| left & 1 << (end / 2 - 1) != 0);
                let objects = ends
                    .flat_map(|end| [data_of(home.path(), end), find(home.path(), &format!("{end:020}_"))]);
                let objects = Vec::from_iter(objects.map(Option::unwrap).enumerate());
                objects
                    .iter()
                    .for_each(|(index, path)| fs::rename(path, kept.path().join(index.to_string())).unwrap());
                original.log.set_start_offset(Offset(trim)).await.unwrap();
                let remote = tier.log(original.log.clone());
                lead(&remote, &copying, 0).await;
                if trims_first {
                    // The next manifest has no epochs before the trim.
                    original.put(&[0, 0]);
                    lead(&remote, &copying, 0).await;
                }
                objects
                    .iter()
                    .for_each(|(index, path)| fs::rename(kept.path().join(index.to_string()), path).unwrap());

                let remote = connect(&home).log(restored.log.clone());
                assert!(remote.catch_up(LeaderEpoch(1), u64::MAX).await.expect(&case).is_none(), "{case}");
                restored.epoch = LeaderEpoch(1);
                restored.put(&[0, 0]);
                let local = restored.visible(i64::MAX);
                assert!(local.starts_with(&[0, 1]) && local.contains(&11), "{case}: {local:?}");
                lead(&remote, &OFFLOADING, 1).await;
                assert!(restored.log.local_start_offset() >= Offset(trim), "{case}");
                assert_eq!(committed_offsets(&restored, &remote).await, local, "{case}");
            }
        }
    }
}

/// A store that has the records of `original`, and was then trimmed. Its last manifest has no epoch before `trim`.
pub(crate) async fn store_trimmed_later(original: &Replica, trim: i64) -> tempfile::TempDir {
    let (home, tier) = open_store();
    let remote = tier.log(original.log.clone());
    lead(&remote, &OFFLOADING, original.epoch.0).await;
    original.log.set_start_offset(Offset(trim)).await.unwrap();
    original.put(&[0, 0]);
    lead(&remote, &OFFLOADING, original.epoch.0).await;
    home
}

#[tokio::test]
async fn deleted_records_of_an_earlier_epoch_than_the_logs_are_not_appended() {
    let (machine, _entered) = Machine::enter();
    let mut original = Replica::new(&machine, config(SMALL, false));
    original.put(&[0, 1]);
    let mut restored = original.copy();
    restored.epoch = LeaderEpoch(1);
    restored.put(&[2]);
    original.put(&[2, 3, 4]);
    original.epoch = LeaderEpoch(2);
    original.put(&[5, 6]);
    // No manifest then has the epoch of the restored log's last offset.
    original.log.set_start_offset(Offset(4)).await.unwrap();
    let home = store_trimmed_later(&original, 5).await;

    let remote = connect(&home).log(restored.log.clone());
    assert!(remote.catch_up(LeaderEpoch(3), u64::MAX).await.unwrap().is_none());
    assert_eq!(restored.visible(i64::MAX), [0, 1, 2, 5, 6, 7]);
    assert_eq!(restored.log.epoch_at(Offset(2)), Some(LeaderEpoch(1)));
}

/// The tail may be uncommitted records that a later leader replaced, or committed ones from after a restore.
#[tokio::test]
async fn a_log_that_differs_from_the_trimmed_records_keeps_its_own() {
    for tail_epoch in [0, 2] {
        for committed in [false, true] {
            for tail_length in 1..=3 {
                for trim in 5..=7 {
                    catch_up_with_tail(LeaderEpoch(tail_epoch), tail_length, committed, trim).await;
                }
            }
        }
    }
}

async fn catch_up_with_tail(tail_epoch: LeaderEpoch, tail_length: usize, committed: bool, trim: i64) {
    let case = format!("{tail_length} records in epoch {tail_epoch}, committed: {committed}, trim: {trim}");
    let (machine, _entered) = Machine::enter();
    let mut original = Replica::new(&machine, config(SMALL, false));
    original.put(&[0]);
    original.send(2, 0, &[1]);
    let mut restored = original.copy();
    restored.epoch = tail_epoch;
    restored.put(&vec![0; tail_length]);
    let own_end = restored.log.end_offset().0;
    original.epoch = LeaderEpoch(1);
    original.end(2, committed);
    original.put(&[3]);
    original.send(2, 1, &[4]);
    original.epoch = LeaderEpoch(3);
    original.end(2, !committed);
    original.put(&[6, 7, 8]);
    let home = store_trimmed_later(&original, trim).await;

    let remote = connect(&home).log(restored.log.clone());
    let caught_up = remote.catch_up(LeaderEpoch(4), u64::MAX).await;
    if own_end == trim {
        let error = caught_up.unwrap_err();
        assert!(!error.is_loss() && error.to_string().contains("other records"), "{case}: {error}");
        return assert_eq!(restored.log.end_offset().0, own_end, "{case}");
    }
    assert!(caught_up.unwrap().is_none(), "{case}");
    restored.log.set_high_watermark(restored.log.end_offset());
    // The store has no record of the first transaction, which therefore counts as aborted.
    let expected = Vec::from_iter((0..1).chain(2..own_end).chain(trim.max(6)..10));
    assert_eq!(restored.visible(i64::MAX), expected, "{case}");

    lead(&remote, &OFFLOADING, 4).await;
    let mut offloaded = committed_offsets(&restored, &remote).await;
    // The segment that the trim ends in now counts as a copy of the gap, so its committed records may return.
    offloaded.retain(|offset| {
        let is_committed = *offset == 6 || (*offset == 4 && !committed);
        !(is_committed && (own_end..trim).contains(offset))
    });
    assert_eq!(offloaded, expected, "{case}, after offloading");
}

/// The coordinator may still commit a transaction that began after a restore.
#[tokio::test]
async fn an_open_transaction_of_another_history_is_not_aborted() {
    let (machine, _entered) = Machine::enter();
    let mut original = Replica::new(&machine, config(SMALL, false));
    original.put(&[0, 1]);
    let mut restored = original.copy();
    restored.epoch = LeaderEpoch(1);
    restored.send(2, 0, &[2]);
    original.epoch = LeaderEpoch(2);
    original.put(&[2, 3, 4, 5, 6, 7, 8]);
    let home = store_trimmed_later(&original, 6).await;

    let error =
        connect(&home).log(restored.log.clone()).catch_up(LeaderEpoch(3), u64::MAX).await.unwrap_err();
    assert!(!error.is_loss() && error.to_string().contains("other records"), "{error}");
    restored.end(2, true);
    restored.log.set_high_watermark(restored.log.end_offset());
    assert_eq!(restored.visible(i64::MAX), [0, 1, 2]);
}

/// The first restore uploads a segment with a gap, which may hide the marker of the second one's open transaction.
#[tokio::test]
async fn a_second_restore_shows_no_aborted_record() {
    for (older_end, newer_end) in [(1, 3), (3, 3), (4, 3), (5, 4), (1, 5)] {
        let case = format!("backups to {older_end} and {newer_end}");
        let (machine, _entered) = Machine::enter();
        let original = Replica::new(&machine, config(LARGE, false));
        let (mut older, mut newer) = (original.copy(), original.copy());
        for offset in 0..13 {
            match offset {
                2 => drop(original.send(2, 0, &[0])),
                6 => original.end(2, false),
                11 => drop(original.send(2, 1, &[0])),
                12 => original.end(2, true),
                _ => original.put(&[0]),
            }
            if offset + 1 == older_end {
                older = original.copy();
            }
            if offset + 1 == newer_end {
                newer = original.copy();
            }
        }
        original.put(&[0; 150]);
        catch_up_after_trim(&older, &original, 10).await;
        older.epoch = LeaderEpoch(1);
        older.put(&[0; 150]);
        let home = store_trimmed_later(&older, 10).await;

        let remote = connect(&home).log(newer.log.clone());
        assert!(remote.catch_up(LeaderEpoch(2), u64::MAX).await.expect(&case).is_none(), "{case}");
        newer.log.set_high_watermark(newer.log.end_offset());
        let visible = newer.visible(14);
        assert!(!visible.contains(&2) && visible.ends_with(&[10, 11, 13]), "{case}: {visible:?}");
    }
}

#[tokio::test]
async fn a_batch_that_a_trim_has_cut_is_appended_once() {
    let (machine, _entered) = Machine::enter();
    let original = Replica::new(&machine, config(LARGE, false));
    original.put(&[0]);
    let restored = original.copy();
    original.put(&[1]);
    original.send(0, 0, &[2, 3, 4, 5]);
    original.put(&[0; 150]);
    let home = store_trimmed_later(&original, 4).await;

    let remote = connect(&home).log(restored.log.clone());
    assert!(remote.catch_up(LeaderEpoch(1), u64::MAX).await.unwrap().is_none());
    assert_eq!(restored.visible(8), Vec::from_iter(0..8));
}

#[tokio::test]
async fn a_log_that_overlaps_the_first_later_batch_is_refused_unchanged() {
    for uploads_first in [false, true] {
        let (machine, _entered) = Machine::enter();
        let mut original = Replica::new(&machine, config(SMALL, false));
        original.put(&[0]);
        let restored = original.copy();
        restored.send(0, 0, &[1, 2, 3, 4]);
        original.epoch = LeaderEpoch(1);
        original.put(&[1]);
        original.send(0, 0, &[2, 3, 4, 5, 6, 7]);
        original.put(&[8, 9, 10]);
        let home = if uploads_first {
            store_trimmed_later(&original, 6).await
        } else {
            trimmed_store(&original, 6).await
        };
        let remote = connect(&home).log(restored.log.clone());
        let error = remote.catch_up(LeaderEpoch(2), u64::MAX).await.unwrap_err();
        assert!(!error.is_loss() && error.to_string().contains("other records"), "{error}");
        restored.log.set_high_watermark(restored.log.end_offset());
        assert_eq!(restored.visible(i64::MAX), [0, 1, 2, 3, 4], "{uploads_first}");
    }
}

#[tokio::test]
async fn a_trimmed_batch_that_overlaps_the_log_keeps_no_later_one_out() {
    let (machine, _entered) = Machine::enter();
    let mut original = Replica::new(&machine, config(LARGE, false));
    original.put(&[0]);
    let restored = original.copy();
    restored.put(&[1, 2, 3]);
    original.epoch = LeaderEpoch(1);
    original.put(&[1]);
    original.send(0, 0, &[2, 3, 4, 5]);
    original.put(&[0; 150]);
    // No manifest then has the epoch of the restored log's last offset.
    original.log.set_start_offset(Offset(4)).await.unwrap();
    let home = store_trimmed_later(&original, 6).await;
    original.put(&[0; 150]);
    lead(&connect(&home).log(original.log.clone()), &OFFLOADING, 1).await;

    let remote = connect(&home).log(restored.log.clone());
    assert!(remote.catch_up(LeaderEpoch(2), u64::MAX).await.unwrap().is_none());
    restored.log.set_high_watermark(restored.log.end_offset());
    assert_eq!(restored.visible(8), [0, 1, 2, 3, 6, 7]);
}

#[tokio::test]
async fn trimmed_records_that_do_not_fit_keep_no_later_one_out() {
    let (machine, _entered) = Machine::enter();
    let original = Replica::new(&machine, config(LARGE, false));
    original.put(&[0]);
    let restored = original.copy();
    original.put(&[0; 150]);
    let home = store_trimmed_later(&original, 100).await;
    original.put(&[0; 150]);
    lead(&connect(&home).log(original.log.clone()), &OFFLOADING, 0).await;

    let end = connect(&home).inspect(original.log.topic_id(), 0).await.unwrap().unwrap().history.end.0;
    let room_bytes = (end as u64 - 90) * batch(0, 0, &[0], Some(b"8 bytes.")).len() as u64;
    let remote = connect(&home).log(restored.log.clone());
    assert!(remote.catch_up(LeaderEpoch(1), room_bytes).await.unwrap().is_none());
    restored.log.set_high_watermark(restored.log.end_offset());
    assert_eq!(restored.visible(i64::MAX), Vec::from_iter((0..1).chain(100..end)));
}

#[tokio::test]
async fn a_later_commit_does_not_apply_to_a_transaction_whose_marker_is_deleted() {
    let (machine, _entered) = Machine::enter();
    let original = Replica::new(&machine, config(SMALL, false));
    original.put(&[0]);
    original.send(2, 0, &[1]);
    let restored = original.copy();
    original.end(2, false);
    original.put(&[3]);
    original.send(2, 1, &[4]);
    original.end(2, true);
    original.put(&[6, 7]);
    catch_up_after_trim(&restored, &original, 4).await;
    assert_eq!(restored.visible(6), [0, 4]);
}

#[tokio::test]
async fn appended_records_leave_no_transaction_open() {
    for committed in [false, true] {
        let (machine, _entered) = Machine::enter();
        let original = Replica::new(&machine, config(SMALL, false));
        original.put(&[0, 1]);
        let restored = original.copy();
        original.put(&[2]);
        original.send(2, 0, &[3]);
        original.end(2, committed);
        catch_up_after_trim(&restored, &original, 1).await;
        assert_eq!(restored.log.last_stable_offset(), Offset(5));
        assert_eq!(restored.visible(i64::MAX), Vec::from_iter(0..3 + i64::from(committed)));
    }
}

#[tokio::test]
async fn a_store_that_fails_at_any_point_leaves_no_transaction_open() {
    for fails_at in [4, 6, 8] {
        let (machine, _entered) = Machine::enter();
        let original = Replica::new(&machine, config(SMALL, false));
        original.put(&[0, 1]);
        let restored = original.copy();
        original.put(&[2, 3, 4]);
        original.send(2, 0, &[5]);
        original.put(&[6, 7, 8, 9, 10, 11]);
        original.end(2, true);
        let home = trimmed_store(&original, 1).await;

        let away = tempfile::tempdir().unwrap();
        let remote = connect(&home).log(restored.log.clone());
        let mut catching_up = std::pin::pin!(remote.catch_up(LeaderEpoch(1), u64::MAX));
        let interrupted = std::future::poll_fn(|context| {
            if restored.log.end_offset() >= Offset(fails_at) && home.path().exists() {
                fs::rename(home.path(), away.path()).unwrap();
            }
            catching_up.poll_unpin(context)
        });
        assert!(!interrupted.await.unwrap_err().is_loss(), "{fails_at}");
        assert_eq!(restored.log.last_stable_offset(), restored.log.end_offset(), "{fails_at}");

        fs::rename(away.path(), home.path()).unwrap();
        let remote = connect(&home).log(restored.log.clone());
        assert!(remote.catch_up(LeaderEpoch(1), u64::MAX).await.unwrap().is_none());
        restored.log.set_high_watermark(restored.log.end_offset());
        assert_eq!(restored.visible(i64::MAX), Vec::from_iter(0..12), "{fails_at}");
    }
}

/// A crash while catching up leaves such a log too.
#[tokio::test]
async fn a_transaction_that_the_log_already_has_ends_as_in_the_store() {
    // The log is behind the store, level with it, or ahead of it.
    for (own, later) in [(&[][..], &[4, 5][..]), (&[], &[]), (&[4], &[])] {
        for (committed, trim) in [(false, 1), (true, 1), (false, 3), (true, 3)] {
            let case = format!("{own:?}, then {later:?}, committed: {committed}, trim to {trim}");
            let (machine, _entered) = Machine::enter();
            let original = Replica::new(&machine, config(SMALL, false));
            original.put(&[0, 1]);
            original.send(2, 0, &[2]);
            original.send(2, 1, &[3]);
            original.put(own);
            let restored = original.copy();
            original.put(later);
            original.end(2, committed);
            catch_up_after_trim(&restored, &original, trim).await;
            assert_eq!(restored.log.last_stable_offset(), original.log.end_offset(), "{case}");
            assert_eq!(restored.visible(i64::MAX).contains(&3), committed, "{case}");
        }
    }
}

#[tokio::test]
async fn a_transaction_that_was_compacted_away_before_the_upload_is_not_committed() {
    let (machine, _entered) = Machine::enter();
    let original = Replica::new(&machine, config(SMALL, true));
    original.put(&[0, 1]);
    original.send(2, 0, &[2]);
    original.put(&[3]);
    let restored = original.copy();
    original.put(&[4, 5]);
    original.end(2, false);
    // Compaction keeps the header of a producer's last batch.
    original.send(2, 1, &[7]);
    original.compact();
    original.log.configure(config(SMALL, false)).await.unwrap();
    catch_up_after_trim(&restored, &original, 1).await;
    assert_eq!(restored.visible(i64::MAX), [0, 1, 3, 4, 5]);
}

/// The log led without the marker while the store failed, and the producer began its next transaction.
#[tokio::test]
async fn an_outcome_does_not_apply_to_the_records_of_a_later_leader() {
    let (machine, _entered) = Machine::enter();
    let original = Replica::new(&machine, config(SMALL, false));
    original.put(&[0, 1, 2]);
    original.send(2, 0, &[3]);
    let restored = original.copy();
    original.end(2, true);
    let next = batch(2, 1, &[4], Some(b"undecided"));
    restored.log.append_leader(next, LeaderEpoch(1), storage::Origin::Coordinator).await.unwrap();
    catch_up_after_trim(&restored, &original, 1).await;
    assert_eq!((restored.log.last_stable_offset(), restored.log.end_offset()), (Offset(3), Offset(5)));
}

#[tokio::test]
async fn an_outcome_does_not_apply_to_the_records_after_a_lost_marker() {
    let (machine, _entered) = Machine::enter();
    let original = Replica::new(&machine, config(SMALL, false));
    original.put(&[0, 1]);
    original.send(2, 0, &[2]);
    original.end(2, true);
    original.send(2, 1, &[4]);
    original.put(&[5]);
    let mut restored = original.copy();
    original.end(2, false);
    restored.zero(&[3]);
    restored.restart(|folder| {
        let files = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        let snapshots = files.filter(|path| path.extension().is_some_and(|it| it == "snapshot"));
        snapshots.for_each(|path| fs::remove_file(path).unwrap());
    });
    assert_eq!(restored.log.first_open_transaction(), Some(Offset(2)));
    catch_up_after_trim(&restored, &original, 1).await;
    assert_eq!((restored.log.last_stable_offset(), restored.log.end_offset()), (Offset(2), Offset(6)));
}

#[tokio::test]
async fn markers_wait_until_the_leader_epoch_has_passed_that_of_the_appended_records() {
    let (machine, _entered) = Machine::enter();
    let mut original = Replica::new(&machine, config(SMALL, false));
    original.put(&[0, 1]);
    let restored = original.copy();
    original.epoch = LeaderEpoch(7);
    original.put(&[2]);
    original.send(2, 0, &[3]);
    original.end(2, true);
    let home = trimmed_store(&original, 1).await;
    for (epoch, end, latest_epoch) in [(3, 4, 7), (8, 5, 8)] {
        let remote = connect(&home).log(restored.log.clone());
        assert!(remote.catch_up(LeaderEpoch(epoch), u64::MAX).await.unwrap().is_none());
        assert_eq!(restored.log.end_offset(), Offset(end));
        assert_eq!(restored.log.latest_epoch(), Some(LeaderEpoch(latest_epoch)));
    }
    restored.log.set_high_watermark(Offset(5));
    assert_eq!(restored.visible(i64::MAX), [0, 1, 2, 3]);
}
