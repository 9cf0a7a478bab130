use std::path::PathBuf;

use quotafs::QuotaDir;
use wire::ids::{ProducerEpoch, ProducerId};

use super::*;
use crate::log::names::Kind;

fn config() -> LogConfig {
    LogConfig { segment_bytes: 400, index_interval_bytes: 100, ..LogConfig::default() }
}

/// Writes several segments, keeps their files open, and returns the records.
fn write(log: &mut Log) -> Vec<String> {
    for i in 0..40 {
        append(log, &[&format!("value {i}")]);
    }
    log.hold_records(usize::MAX).unwrap();
    records(log, 0)
}

fn segments(log: &Log) -> Vec<PathBuf> {
    let mut names: Vec<_> = io::list(log.folder()).unwrap();
    names.retain(|name| name.ends_with(".log"));
    names.sort();
    names.into_iter().map(|name| log.folder().join(name)).collect()
}

/// Checks that all records are present, also after a restart.
fn check(mut log: Log, mut expected: Vec<String>) {
    assert_eq!(log.missing().unwrap(), Default::default());
    assert_eq!(records(&log, 0), expected);
    expected.push(format!("{}=later", log.reader().end_offset()));
    append(&mut log, &["later"]);
    for clean in [false, true] {
        log = reopen(log, clean);
        assert_eq!(records(&log, log.reader().start_offset().0), expected);
    }
}

#[test]
fn a_deleted_directory_is_restored_from_open_files() {
    let dir = in_memory();
    let mut log = create(&dir, config());
    let expected = write(&mut log);
    std::fs::remove_dir_all(log.folder()).unwrap();
    assert!(log.missing().unwrap().records.len() > 3);
    let restored = log.restore(NOW_MS).unwrap();
    assert!(restored.bytes > 0 && restored.lost.is_empty() && restored.put_aside.is_empty(), "{restored:?}");
    check(log, expected);
}

#[test]
fn a_retry_is_deduplicated_after_a_restore() {
    let dir = in_memory();
    let mut log = create(&dir, config());
    let send = |log: &mut Log, sequence| {
        let mut builder = BatchBuilder::new(Offset(0)).producer(ProducerId(7), ProducerEpoch(0), sequence);
        builder.append(NOW_MS, None, Some(b"value"));
        log.append_leader(builder.build(), EPOCH, Origin::Client, NOW_MS)
            .map(|appended| appended.first_offset)
    };
    for sequence in 0..20 {
        assert_eq!(send(&mut log, sequence).unwrap(), Offset(sequence.into()));
    }
    log.hold_records(usize::MAX).unwrap();
    for name in io::list(log.folder()).unwrap().iter().filter(|name| !name.ends_with(".log")) {
        std::fs::remove_file(log.folder().join(name)).unwrap();
    }
    let missing = log.missing().unwrap();
    log.repair_files(&missing).unwrap();
    std::fs::remove_dir_all(log.folder()).unwrap();
    log.restore(NOW_MS).unwrap();
    for sequence in 15..22 {
        assert_eq!(send(&mut log, sequence).unwrap(), Offset(sequence.into()));
    }
}

#[test]
fn a_file_that_was_moved_away_is_linked() {
    let dir = in_memory();
    let mut log = create(&dir, config());
    let expected = write(&mut log);
    let first = segments(&log).remove(0);
    let elsewhere = dir.path().join("elsewhere");
    std::fs::rename(&first, &elsewhere).unwrap();
    assert_eq!(log.missing().unwrap().records, std::slice::from_ref(&first));
    log.restore(NOW_MS).unwrap();
    assert_eq!(Identity::named(&first).unwrap(), Identity::named(&elsewhere).unwrap());
    check(log, expected);
}

#[test]
fn foreign_files_with_segment_names_are_moved_aside() {
    let dir = in_memory();
    let mut log = create(&dir, config());
    let expected = write(&mut log);
    let names = segments(&log);
    let backup: Vec<_> = names.iter().map(|name| std::fs::read(name).unwrap()).collect();
    std::fs::remove_dir_all(log.folder()).unwrap();
    std::fs::create_dir(log.folder()).unwrap();
    // Plant four segment files: an exact copy, an outdated copy, an unrelated file, and one at an offset where the
    // log has no segment.
    std::fs::write(&names[0], &backup[0]).unwrap();
    std::fs::write(&names[1], &backup[1][..backup[1].len() / 2]).unwrap();
    std::fs::write(&names[2], "no records").unwrap();
    std::fs::write(log.folder().join("00000000000000009999.log"), "another log").unwrap();
    let restored = log.restore(NOW_MS).unwrap();
    let mut kept: Vec<_> = restored.put_aside.iter().map(|path| std::fs::read(path).unwrap()).collect();
    kept.sort_by_key(Vec::len);
    assert_eq!(
        kept,
        [b"no records".to_vec(), b"another log".to_vec(), backup[1][..backup[1].len() / 2].to_vec()]
    );
    check(log, expected);
}

#[test]
fn a_longer_file_does_not_replace_the_segment_before_an_empty_active_one() {
    let other_dir = in_memory();
    let mut other = create(&other_dir, config());
    append(&mut other, &["foreign"]);
    append(&mut other, &["foreign"]);

    let dir = in_memory();
    let mut log = create(&dir, config());
    append(&mut log, &["own"]);
    log.roll(NOW_MS).unwrap();
    log.hold_records(usize::MAX).unwrap();
    let expected = records(&log, 0);
    std::fs::rename(&segments(&other)[0], &segments(&log)[0]).unwrap();

    assert_eq!(log.restore(NOW_MS).unwrap().put_aside.len(), 1);
    check(log, expected);
}

#[test]
fn unopened_segments_are_reported_lost_and_the_rest_is_served() {
    let dir = in_memory();
    let mut log = create(&dir, config());
    let expected = write(&mut log);
    let end_offset = log.reader().end_offset();
    let names = segments(&log);
    let base = |at: usize| Kind::parse(names[at].file_name().unwrap().to_str().unwrap()).unwrap().0;
    for last_too in [false, true] {
        // Reopen the log so that it holds no segment file open.
        log = reopen(log, true);
        let victim = if last_too { names.len() - 1 } else { 2 };
        std::fs::remove_file(&names[victim]).unwrap();
        let restored = log.restore(NOW_MS).unwrap();
        let next = if last_too { end_offset } else { base(victim + 1) };
        assert_eq!(restored.lost, [base(victim)..next]);
    }
    assert_eq!(log.reader().end_offset(), end_offset, "no offset is given twice");
    let gone = [base(2).0..base(3).0, base(names.len() - 1).0..end_offset.0];
    let is_left = |record: &&String| {
        let offset: i64 = record.split('=').next().unwrap().parse().unwrap();
        !gone.iter().any(|gone| gone.contains(&offset))
    };
    let left: Vec<_> = expected.iter().filter(is_left).cloned().collect();
    let damaged: Vec<_> =
        log.reader().damage().iter().map(|it| it.offsets.start.0..it.offsets.end.0).collect();
    assert_eq!(damaged, gone);
    super::repair::drop_damaged(&mut log);
    check(log, left);
}

#[test]
fn deleted_indexes_and_checkpoints_are_rebuilt_during_reads() {
    let dir = in_memory();
    let mut log = create(&dir, config());
    let expected = write(&mut log);
    log.save_epochs().unwrap();
    for name in io::list(log.folder()).unwrap().iter().filter(|name| !name.ends_with(".log")) {
        std::fs::remove_file(log.folder().join(name)).unwrap();
    }
    let missing = log.missing().unwrap();
    assert!(missing.records.is_empty() && missing.others.len() > 6, "{missing:?}");
    log.repair_files(&missing).unwrap();
    check(log, expected);
}

#[test]
fn a_restore_needs_no_space_for_a_second_copy() {
    const MIB: u64 = 1 << 20;
    let disk = QuotaDir::builder().quota(32 * MIB).build().unwrap();
    let mut log =
        Log::create(&disk.path().join("t-0"), TOPIC, Offset(0), LogConfig::default(), NOW_MS).unwrap();
    let value = "x".repeat(MIB as usize / 2);
    for _ in 0..44 {
        append(&mut log, &[&value]);
    }
    std::fs::remove_dir_all(log.folder()).unwrap();
    // Fill the disk, so that the restore cannot copy anything and fails. It must not lose records: a retry must
    // restore them all, even though the free space is less than half the log's size.
    std::fs::write(disk.path().join("filler"), vec![1; 32 * MIB as usize]).unwrap_err();
    log.restore(NOW_MS).unwrap_err();
    std::fs::remove_file(disk.path().join("filler")).unwrap();
    assert!(disk.status().unwrap().mount.free_bytes < 11 * MIB);
    log.restore(NOW_MS).unwrap();
    let log = reopen(log, false);
    assert_eq!(records(&log, 0).len(), 44);
}
