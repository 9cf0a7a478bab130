//! Tests that reads skip the CRC check while appended batches stay in the page cache, and check it once the
//! batches may have changed.

use std::fs::File;
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileExt as _;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use nix::sys::statfs::{TMPFS_MAGIC, fstatfs};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate};

use super::*;
use crate::log::io::page_cache::is_observable;
use crate::log::read::cached;
use crate::log::read::recent_appends::TRUSTED;

const READ_BYTES: usize = 350_000;

fn backlog(dir: &TempDir) -> Log {
    let mut log = create(dir, LogConfig::default());
    extend(&mut log);
    log
}

fn extend(log: &mut Log) {
    (0..12).for_each(|_| _ = append(log, &[&"a".repeat(100_000)]));
}

/// Whether the `cachestat` system call works (Linux 6.5 and later). Without it, every read checks CRCs.
fn has_cachestat(log: &Log) -> bool {
    is_observable(log.shared.read().active.log.get().unwrap().as_fd())
}

fn find_cached(log: &Log, from: i64, max_bytes: usize, upto: i64) -> Option<Slice> {
    let view = log.shared.read().view_at(Offset(from));
    cached::find(&view, Offset(from), max_bytes, Offset(upto)).unwrap()
}

fn is_cached(log: &Log, from: i64) -> bool {
    find_cached(log, from, READ_BYTES, log.reader().end_offset().0).is_some()
}

fn assert_second_batch_is_damaged(log: &Log) {
    let slice = log.reader().read_as_of(Offset(0), READ_BYTES, Offset(12), Instant::now() + TRUSTED).unwrap();
    assert_eq!(slice.next_offset, Some(Offset(1)));
    assert_eq!(log.reader().damage()[0].offsets, Offset(1)..Offset(2));
}

#[test]
fn a_cached_read_has_the_whole_batches_that_fit() {
    let dir = in_memory();
    let mut log = create(&dir, LogConfig::default());
    let mut random = StdRng::seed_from_u64(0);
    let mut positions = vec![0];
    for number in 0..300 {
        let value_bytes = if number % 50 == 0 { 200_000 } else { 1 << random.random_range(0..15) };
        append(&mut log, &[&"a".repeat(value_bytes)]);
        positions.push(log.reader().size_bytes() as usize);
    }

    for _ in 0..500 {
        let from = random.random_range(0..250);
        let upto = random.random_range(from + 1..=300);
        let max_bytes = random.random_range(70_000..400_000);
        let fits = |next: &usize| positions[*next] - positions[from] <= max_bytes;
        let next = (from + 1..=upto).rev().find(fits).unwrap_or(from + 1);
        let expected = (positions[from] as u64, positions[next] - positions[from], Some(Offset(next as i64)));

        let found = find_cached(&log, from as i64, max_bytes, upto as i64);
        let found = found.map(|slice| (slice.position, slice.size_bytes, slice.next_offset));
        assert_eq!(found, has_cachestat(&log).then_some(expected), "{from}..{upto} in {max_bytes} bytes");
    }
}

#[test]
fn another_programs_write_is_found_despite_later_appends() {
    let dir = in_memory();
    let mut log = backlog(&dir);
    assert_eq!(is_cached(&log, 0), has_cachestat(&log));

    let other = File::options().write(true).open(Kind::Log.path(log.folder(), Offset(0))).unwrap();
    other.write_all_at(b"b", 150_000).unwrap();
    extend(&mut log);
    assert!(!is_cached(&log, 15), "the other program can still write");
    assert_second_batch_is_damaged(&log);
}

#[test]
fn another_programs_read_may_have_loaded_pages() {
    let dir = in_memory();
    let log = backlog(&dir);
    File::open(Kind::Log.path(log.folder(), Offset(0))).unwrap();
    assert!(!is_cached(&log, 0));
}

#[test]
fn a_page_that_an_own_read_has_loaded_again_is_verified() {
    const PAGE: u64 = 64 << 10;
    let reloads: [fn(&Log, Slice); 3] = [
        |log, _| assert!(!is_cached(log, 0)),
        |_, slice| drop(slice.read_part(2 * PAGE as usize, 1).unwrap()),
        |_, slice| drop(slice.send(File::create("/dev/null").unwrap(), 0).unwrap()),
    ];
    for reload in reloads {
        let dir = in_memory();
        let mut log = backlog(&dir);
        let slice = log.reader().read(Offset(0), READ_BYTES, Offset(12)).unwrap();
        // On tmpfs, simulate page eviction by punching a hole, and a corrupt page from disk by writing to it.
        let file = log.shared.read().active.log.get().unwrap();
        fallocate(&file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, 2 * PAGE, PAGE).unwrap();
        reload(&log, slice);
        rustix::io::pwrite(&file, &[b'b'; PAGE as usize], 2 * PAGE).unwrap();

        extend(&mut log);
        assert_eq!(is_cached(&log, 15), has_cachestat(&log));
        assert_second_batch_is_damaged(&log);
    }
}

#[test]
fn the_appends_before_a_truncation_or_a_restart_do_not_count() {
    let dir = in_memory();
    let mut log = backlog(&dir);
    log.truncate_to(Offset(6), NOW_MS).unwrap();
    extend(&mut log);
    log.roll(NOW_MS).unwrap();
    assert_eq!([0, 5, 7].map(|from| is_cached(&log, from)), [false, false, has_cachestat(&log)]);
    assert!(!is_cached(&reopen(log, true), 7));
}

#[test]
fn another_programs_write_is_found_after_the_pool_has_reopened_the_file() {
    let _pool = descriptors::one_file();
    let dir = in_memory();
    let mut log = backlog(&dir);
    let other = File::options().write(true).open(Kind::Log.path(log.folder(), Offset(0))).unwrap();

    let mut neighbor =
        Log::create(&dir.path().join("t-1"), TOPIC, Offset(0), LogConfig::default(), NOW_MS).unwrap();
    extend(&mut neighbor);
    let segment = log.shared.read().active.clone();
    assert!(segment.log.opened().is_none());
    let _reopened = segment.log.get().unwrap();
    extend(&mut log);

    other.write_all_at(b"b", 1_650_000).unwrap();
    let slice =
        log.reader().read_as_of(Offset(15), READ_BYTES, Offset(24), Instant::now() + TRUSTED).unwrap();
    assert_eq!(slice.next_offset, Some(Offset(16)));
    assert_eq!(log.reader().damage()[0].offsets, Offset(16)..Offset(17));
}

#[test]
fn pages_that_were_evicted_and_read_again_are_verified() {
    let dir = tempfile::tempdir().unwrap();
    let log = backlog(&dir);
    let file = log.shared.read().active.log.get().unwrap();
    if fstatfs(&file).unwrap().filesystem_type() == TMPFS_MAGIC {
        // Skip the test: this filesystem has no disk to evict pages to.
        return;
    }

    file.sync().unwrap();
    fadvise(&file, 0, None, Advice::DontNeed).unwrap();
    assert_eq!(records(&log, 0).len(), 12);
    assert!(!is_cached(&log, 0) && !is_cached(&log, 6));
}

#[test]
fn a_compacted_segment_is_verified() {
    let dir = in_memory();
    let mut log = create(&dir, LogConfig { compact: true, ..LogConfig::default() });
    for letter in 'a'..='l' {
        append(&mut log, &[&letter.to_string().repeat(100_000)]);
    }
    compaction::settle(&mut log);
    assert_eq!(is_cached(&log, 0), has_cachestat(&log));

    let plan = log.plan_compaction(NOW_MS).unwrap().unwrap();
    assert!(log.install(plan.run(1 << 20, &AtomicBool::new(false)).unwrap(), NOW_MS).unwrap());
    let file = log.shared.read().view_at(Offset(0)).segment.log.get().unwrap();
    rustix::io::pwrite(&file, b"!", 150_000).unwrap();
    assert_second_batch_is_damaged(&log);
}
