//! Logs whose oldest records are only in remote storage.

use rustix::io::Errno;

use super::*;
use crate::log::io::fault::{self, Fault};
use crate::log::offline::{CheckReport, check_partition};

/// Creates a log with four segments of two records each, in leader epochs 1 to 4. The last segment is active.
fn written(dir: &TempDir) -> Log {
    let mut log = create(dir, LogConfig { retention_ms: Some(1000), ..LogConfig::default() });
    for epoch in 1..=4 {
        log.roll(NOW_MS).unwrap();
        for value in ["a", "b"] {
            log.append_leader(batch(&[value]), LeaderEpoch(epoch), Origin::Client, NOW_MS).unwrap();
        }
    }
    log.reader().set_high_watermark(Offset(8));
    log.flush().unwrap();
    log
}

fn offload(log: &mut Log, offset: i64, delete_first: bool) -> Result<(), FileError> {
    log.offload(Offset(offset), log.reader().epoch_at(Offset(offset - 1)).unwrap())?;
    log.reclaim(NOW_MS, delete_first)?;
    log.remove_deleted(NOW_MS)
}

fn offloaded(dir: &TempDir, offset: i64) -> Log {
    let mut log = written(dir);
    offload(&mut log, offset, false).unwrap();
    log
}

/// Reopens the log as if the broker had been killed, with the stale checkpointed `offsets`.
fn recover(log: Log, offsets: Offsets) -> Log {
    let dir = log.folder().to_owned();
    let config = log.config().clone();
    drop(log);
    Log::open_replica(&dir, config, LastStop { clean: false, offsets }, NOW_MS).unwrap()
}

fn starts(log: &Log) -> (i64, i64) {
    let history = log.reader().history();
    (history.start.0, history.local_start.0)
}

#[test]
fn the_start_and_the_epochs_stay_whichever_call_of_an_offload_fails() {
    for (offset, delete_first) in [(4, false), (5, false), (8, false), (8, true)] {
        for kind in [Fault::Full, Fault::Once(Errno::IO)] {
            for fail_at in 0.. {
                let dir = in_memory();
                let mut log = written(&dir);
                let before = log.reader().history();
                let offsets = log.reader().offsets();
                fault::inject(fail_at, kind);
                let result = offload(&mut log, offset, delete_first);
                let calls = fault::clear();
                let log = recover(log, offsets);
                let after = log.reader().history();
                let case = format!("{offset}, {kind:?} at {fail_at}");
                assert_eq!(
                    (after.start, after.end, &after.epochs),
                    (before.start, before.end, &before.epochs),
                    "{case}"
                );
                assert!(
                    after.local_start.0 == offset || after.local_start.0 == 0 && result.is_err(),
                    "{case}"
                );
                assert_eq!(
                    records(&log, after.local_start.0).len() as i64,
                    8 - after.local_start.0,
                    "{case}"
                );
                assert_eq!(log.reader().damage(), [], "{case}");
                if fail_at >= calls {
                    break;
                }
            }
        }
    }
}

#[test]
fn records_of_another_epoch_than_the_copied_ones_stay() {
    let dir = in_memory();
    let mut log = written(&dir);
    log.offload(Offset(4), LeaderEpoch(1)).unwrap();
    log.offload(Offset(9), LeaderEpoch(4)).unwrap();
    assert_eq!(starts(&log), (0, 0));
}

#[test]
fn the_start_moves_through_the_remote_records_and_then_the_local_ones() {
    let dir = in_memory();
    let mut log = offloaded(&dir, 4);
    assert_eq!(log.reclaim(NOW_MS + 5000, false).unwrap().segments, 0, "remote records may be younger");
    for (offset, expected) in [(3, (3, 4)), (1, (3, 4)), (4, (4, 4)), (7, (7, 7))] {
        log.save_start_offset(Offset(offset)).unwrap();
        log.reclaim(NOW_MS, false).unwrap();
        log = reopen(log, offset != 1);
        assert_eq!(starts(&log), expected);
    }
    assert!(!io::list(log.folder()).unwrap().iter().any(|name| name.starts_with(names::LOCAL_START)));
}

#[test]
fn a_truncation_keeps_the_remote_records_before_it_and_later_appends_are_local() {
    for (local_start, cut, expected) in [(6, 3, (0, 3)), (5, 4, (0, 4)), (4, 6, (0, 4)), (6, 0, (0, 0))] {
        let dir = in_memory();
        let mut log = offloaded(&dir, local_start);
        let offsets = log.reader().offsets();
        log.truncate_to(Offset(cut), NOW_MS).unwrap();
        log.append_leader(batch(&["x", "y", "z", "z"]), LeaderEpoch(5), Origin::Client, NOW_MS).unwrap();
        let log = recover(log, offsets);
        assert_eq!((starts(&log), records(&log, cut).len()), (expected, 4));
        assert_eq!(log.reader().epoch_at(Offset(0)), Some(LeaderEpoch(if cut == 0 { 5 } else { 1 })));
    }
}

#[test]
fn the_start_never_rises_whichever_call_of_a_truncation_to_it_fails() {
    for (local_start, is_trimmed) in [(4, false), (8, false), (4, true), (8, true)] {
        for fail_at in 0.. {
            let dir = in_memory();
            let mut log = offloaded(&dir, local_start);
            let start = log.save_start_offset(Offset(is_trimmed.into())).unwrap();
            let offsets = log.reader().offsets();
            fault::inject(fail_at, Fault::Once(Errno::IO));
            let result = log.truncate_fully_and_start_at(start, NOW_MS);
            let calls = fault::clear();
            assert!(result.is_err() || starts(&log) == (start.0, start.0), "{local_start}, {fail_at}");
            let after = recover(log, offsets).reader().history();
            assert_eq!(after.start, start, "{local_start}, {fail_at}: {after:?}");
            if fail_at >= calls {
                break;
            }
        }
    }
}

#[test]
fn a_follower_has_all_remote_records_or_none_whichever_call_of_its_restart_fails() {
    let epochs = vec![(LeaderEpoch(1), Offset(0)), (LeaderEpoch(7), Offset(50))];
    let history = History { start: Offset(1), local_start: Offset(90), end: Offset(90), epochs };
    for fail_at in 0.. {
        let dir = in_memory();
        let mut log = offloaded(&dir, 4);
        let offsets = log.reader().offsets();
        fault::inject(fail_at, Fault::Once(Errno::IO));
        let result = log.continue_after(&history, &Producers::default(), NOW_MS);
        let calls = fault::clear();
        let after = recover(log, offsets).reader().history();
        assert!(after.end == history.end || result.is_err(), "{fail_at}: {after:?}");
        if after.end == history.end {
            assert!(
                after.start <= history.start && after.ends_with(history.end, LeaderEpoch(7)),
                "{fail_at}: {after:?}"
            );
        }
        if fail_at >= calls {
            break;
        }
    }
}

/// The leader's start is the lower one if an unclean election has undone a trim.
#[test]
fn a_restarted_follower_has_the_leaders_epochs_from_the_leaders_start() {
    let epochs = vec![(LeaderEpoch(1), Offset(0)), (LeaderEpoch(6), Offset(2)), (LeaderEpoch(7), Offset(50))];
    for local_start in [0, 4, 8] {
        for (own_start, start) in (0..=8).flat_map(|own| [0, 1, 3, 60].map(|start| (own, Offset(start)))) {
            let history = History { start, local_start: Offset(90), end: Offset(90), epochs: epochs.clone() };
            let dir = in_memory();
            let mut log = written(&dir);
            log.offload(Offset(local_start), LeaderEpoch(local_start as i32 / 2)).unwrap();
            log.save_start_offset(Offset(own_start)).unwrap();
            log.continue_after(&history, &Producers::default(), NOW_MS).unwrap();

            let described =
                |it: &History| (it.start, Vec::from_iter((start.0..90).map(|at| it.epoch_at(Offset(at)))));
            let case = format!("offloaded to {local_start}, trimmed to {own_start}, restarted at {start}");
            assert_eq!(described(&log.reader().history()), described(&history), "{case}");
            let offsets = log.reader().offsets();
            assert_eq!(described(&recover(log, offsets).reader().history()), described(&history), "{case}");
        }
    }
}

#[test]
fn a_local_start_file_that_is_deleted_from_an_open_log_is_written_again() {
    let dir = in_memory();
    let mut log = offloaded(&dir, 4);
    assert_eq!(log.missing().unwrap().others.len(), 0);
    std::fs::remove_file(log.folder().join("plimsoll.local-start.4")).unwrap();
    let missing = log.missing().unwrap();
    log.repair_files(&missing).unwrap();

    let offsets = log.reader().offsets();
    let log = recover(log, offsets);
    assert_eq!((starts(&log), log.reader().damage().len()), ((0, 4), 0));
}

#[test]
fn a_lost_file_is_damage_and_never_moves_the_start() {
    let files = ["plimsoll.local-start.4", "00000000000000000004.log"];
    for (lost, is_delayed) in files.into_iter().flat_map(|lost| [(lost, false), (lost, true)]) {
        let dir = in_memory();
        let mut log = written(&dir);
        log.offload(Offset(4), LeaderEpoch(2)).unwrap();
        log.reclaim(NOW_MS, false).unwrap();
        log.remove_deleted(NOW_MS - i64::from(is_delayed)).unwrap();
        assert_eq!(log.folder().join("00000000000000000000.log.deleted").exists(), is_delayed);
        let offsets = log.reader().offsets();
        let path = log.folder().to_owned();
        let damage_count = || {
            let mut report = CheckReport::default();
            check_partition(&path, LastStop { clean: false, offsets }, &mut report).unwrap();
            report.damage.len()
        };
        assert_eq!(damage_count(), 0);
        std::fs::remove_file(path.join(lost)).unwrap();
        assert_eq!(damage_count(), 1, "{lost}");
        let log = recover(log, offsets);
        assert_eq!((starts(&log).0, log.reader().damage().len()), (0, 1), "{lost}");
    }
}

fn recover_without_empty_files(log: Log) -> Log {
    for entry in std::fs::read_dir(log.folder()).unwrap().map(Result::unwrap) {
        if entry.metadata().unwrap().len() == 0 {
            std::fs::remove_file(entry.path()).unwrap();
        }
    }
    let offsets = log.reader().offsets();
    recover(log, offsets)
}

#[test]
fn a_restarted_follower_and_an_earlier_releases_log_survive_the_removal_of_empty_files() {
    let dir = in_memory();
    let mut log = written(&dir);
    let epochs = vec![(LeaderEpoch(1), Offset(0))];
    let history = History { start: Offset(0), local_start: Offset(90), end: Offset(90), epochs };
    log.continue_after(&history, &Producers::default(), NOW_MS).unwrap();
    let log = recover_without_empty_files(log);
    assert_eq!(starts(&log), (0, 90));

    std::fs::write(log.folder().join("plimsoll.local-start.90"), "").unwrap();
    let offsets = log.reader().offsets();
    assert_eq!(starts(&recover_without_empty_files(recover(log, offsets))), (0, 90));
}

#[test]
fn removing_the_empty_files_after_a_crash_never_moves_the_start() {
    for offsets in [&[2][..], &[4], &[8], &[2, 4], &[2, 6, 8]] {
        for (delete_first, is_delayed) in [(false, false), (false, true), (true, false), (true, true)] {
            let dir = in_memory();
            let mut log = written(&dir);
            for &offset in offsets {
                log.offload(Offset(offset), log.reader().epoch_at(Offset(offset - 1)).unwrap()).unwrap();
                log.reclaim(NOW_MS, delete_first).unwrap();
                log.remove_deleted(NOW_MS - i64::from(is_delayed)).unwrap();
            }
            let log = recover_without_empty_files(log);
            let case = format!("{offsets:?}, {delete_first}, {is_delayed}");
            assert_eq!(starts(&log), (0, *offsets.last().unwrap()), "{case}");
            assert_eq!(log.reader().damage().len(), 0, "{case}");
        }
    }
}
