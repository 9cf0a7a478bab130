//! Tests that readers share the result of a CRC check only while it is recent, and only if they read the same
//! batches.

use std::os::unix::fs::FileExt as _;
use std::time::Instant;

use rustix::io::Errno;

use super::*;
use crate::log::io::fault::{self, Fault};
use crate::log::read::recent_appends::TRUSTED;

/// A read size that fits three of the test's batches.
const READ_BYTES: usize = 350_000;
const END: Offset = Offset(12);

/// A log of twelve batches, and a time late enough that reads must verify their CRCs again.
fn backlog(dir: &TempDir) -> (Log, Instant) {
    let mut log = create(dir, LogConfig::default());
    (0..END.0).for_each(|_| _ = append(&mut log, &[&"a".repeat(100_000)]));
    // Reads skip the CRC check for appended batches that are still in the page cache, unless something other than the
    // log has opened the file. Open it here to force the checks.
    std::fs::File::open(Kind::Log.path(log.folder(), Offset(0))).unwrap();
    (log, Instant::now() + TRUSTED)
}

fn read(log: &Log, from: i64, upto: Offset, now: Instant) -> Slice {
    log.reader().read_as_of(Offset(from), READ_BYTES, upto, now).unwrap()
}

fn offsets(slice: &Slice) -> Vec<i64> {
    Batches::new(slice.read().unwrap()).map(|batch| batch.unwrap().header.base_offset.0).collect()
}

#[test]
fn a_second_reader_does_not_read_the_file_until_the_verification_expires() {
    let dir = in_memory();
    let (log, now) = backlog(&dir);
    assert_eq!(offsets(&read(&log, 0, END, now)), [0, 1, 2]);
    fault::inject(u64::MAX, Fault::Once(Errno::IO));
    let second = read(&log, 0, END, now + TRUSTED / 2);
    assert_eq!(fault::clear(), 0);
    assert_eq!(offsets(&second), [0, 1, 2]);

    let file = std::fs::File::options().write(true).open(log.folder().join("00000000000000000000.log"));
    file.unwrap().write_all_at(b"b", 150_000).unwrap();
    assert_eq!(offsets(&read(&log, 0, END, now + TRUSTED)), [0]);
    assert_eq!(log.reader().damage()[0].offsets, Offset(1)..Offset(2));
}

#[test]
fn each_reader_keeps_its_own_limits() {
    let dir = in_memory();
    let (log, now) = backlog(&dir);
    assert_eq!(offsets(&read(&log, 0, END, now)), [0, 1, 2]);
    assert_eq!(offsets(&read(&log, 0, Offset(2), now)), [0, 1]);
    assert_eq!(offsets(&log.reader().read_as_of(Offset(0), 250_000, END, now).unwrap()), [0, 1]);
    assert_eq!(offsets(&read(&log, 5, Offset(7), now)), [5, 6]);
    assert_eq!(offsets(&read(&log, 5, END, now)), [5, 6, 7]);
}

#[test]
fn a_truncation_ends_the_sharing() {
    let dir = in_memory();
    let (mut log, _) = backlog(&dir);
    let now = Instant::now() + 1000 * TRUSTED;
    assert_eq!(offsets(&read(&log, 0, END, now)), [0, 1, 2]);
    log.truncate_to(Offset(1), NOW_MS).unwrap();
    (1..END.0).for_each(|_| _ = append(&mut log, &[&"a".repeat(60_000)]));
    assert_eq!(offsets(&read(&log, 0, END, now)), [0, 1, 2, 3, 4]);
}

#[test]
fn only_a_consumer_that_returns_in_time_is_read_ahead_of_and_only_once() {
    let dir = in_memory();
    let (log, now) = backlog(&dir);
    assert_eq!(read(&log, 0, END, now).claim_read_ahead(), None);
    assert_eq!(read(&log, 3, END, now).claim_read_ahead(), Some((Offset(6), READ_BYTES, END)));
    assert_eq!(read(&log, 3, END, now).claim_read_ahead(), None);
    assert_eq!(read(&log, 6, END, now + TRUSTED).claim_read_ahead(), None);
}
