//! Tests a log with so few descriptors that opening one file closes the others.

use std::io::Read as _;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustix::io::Errno;

use super::*;
use crate::log::Budgets;
use crate::log::io::fault::{self, Fault};
use crate::simulation::{self, Change, Entered, Environment};

struct OneFile;

impl Environment for OneFile {
    fn now_ms(&self) -> i64 {
        NOW_MS
    }

    fn free_space(&self, _: &Path) -> (u64, u64) {
        (u64::MAX, u64::MAX)
    }

    fn admit(&self, _: &Path, _: Change<'_>) -> std::io::Result<()> {
        Ok(())
    }

    fn spawn(&self, _: Box<dyn FnOnce() + Send>) {
        unreachable!("a log alone has no background work");
    }

    fn pause(&self) {}

    fn closable_files_max(&self) -> Option<usize> {
        Some(1)
    }
}

pub(super) fn one_file() -> Entered {
    simulation::enter(Arc::new(OneFile))
}

/// A log with one segment for each value.
fn write(dir: &TempDir, values: &[&str]) -> Log {
    let mut log = create(dir, LogConfig::default());
    for value in values {
        append(&mut log, &[value]);
        log.roll(NOW_MS).unwrap();
    }
    log
}

fn open_segments(log: &Log) -> Vec<i64> {
    let view = log.shared.read();
    view.segments().filter(|segment| segment.log.opened().is_some()).map(|it| it.base_offset.0).collect()
}

fn first_slice(log: &Log) -> Slice {
    log.reader().read(Offset(0), 1 << 20, Offset(1)).unwrap()
}

#[test]
fn closed_files_are_opened_again_and_retained_ones_stay_open() {
    let _entered = one_file();
    let dir = in_memory();
    let log = write(&dir, &["a", "b", "c", "d"]);
    assert_eq!(records(&log, 0), ["0=a", "1=b", "2=c", "3=d"]);
    assert_eq!(open_segments(&log), [3]);

    log.hold_records(2).unwrap();
    let slice = first_slice(&log);
    assert_eq!(open_segments(&log), [0, 3, 4]);

    log.hold_records(0).unwrap();
    assert_eq!(records(&log, 2), ["2=c", "3=d"]);
    assert!(!open_segments(&log).contains(&0));
    assert_eq!(slice.read().unwrap().len(), slice.size_bytes());
}

#[test]
fn a_deleted_file_is_not_closed() {
    let _entered = one_file();
    let dir = in_memory();
    let mut log = write(&dir, &["a", "b", "c"]);
    first_slice(&log);
    std::fs::remove_file(Kind::Log.path(log.folder(), Offset(0))).unwrap();
    assert_eq!(records(&log, 1), ["1=b", "2=c"]);

    assert_eq!(log.restore(NOW_MS).unwrap().lost, []);
    assert_eq!(records(&reopen(log, false), 0), ["0=a", "1=b", "2=c"]);
}

#[test]
fn a_slice_is_not_read_from_a_later_log_of_the_same_name() {
    let _entered = one_file();
    let dir = in_memory();
    let old = write(&dir, &["a", "b"]);
    let slice = first_slice(&old);
    records(&old, 1);
    assert_eq!(open_segments(&old), [1]);

    std::fs::rename(old.folder(), dir.path().join("deleted")).unwrap();
    let _new = write(&dir, &["x"]);
    assert_eq!(slice.read().unwrap(), Bytes::new());
}

/// Discards a segment, and returns a slice of it.
fn discard_while_read(log: &mut Log, offset: i64) -> Slice {
    let slice = log.reader().read(Offset(offset), 1 << 20, Offset(offset + 1)).unwrap();
    log.discard(slice.segment.as_ref().unwrap(), NOW_MS).unwrap();
    slice
}

#[test]
fn a_removed_file_stays_open_until_its_slices_are_sent() {
    let _entered = one_file();
    let dir = in_memory();
    let mut log = write(&dir, &["a", "b", "c"]);
    let slice = discard_while_read(&mut log, 0);
    assert_eq!(records(&log, 1), ["1=b", "2=c"]);
    assert_eq!(slice.read().unwrap().len(), slice.size_bytes());

    drop(slice);
    assert_eq!(records(&log, 1), ["1=b", "2=c"]);
    assert_eq!(open_segments(&log), [2]);
}

#[test]
fn a_slice_is_not_read_from_the_segment_that_took_its_name() {
    let _entered = one_file();
    let dir = in_memory();
    let mut log = write(&dir, &["a"; 100]);
    let slice = discard_while_read(&mut log, 0);
    let first = log.shared.read().older[0].clone();
    std::fs::write(first.log.path(), batch(&["x"])).unwrap();
    assert_eq!(slice.read().unwrap().len(), slice.size_bytes(), "it is still open");

    // Slices keep only a few files open beyond the limit.
    let _others = Vec::from_iter((1..100).map(|offset| discard_while_read(&mut log, offset)));
    assert!(open_segments(&log).len() < 40);
    assert_eq!(slice.read().unwrap_err().source.raw_os_error(), Some(Errno::MFILE.raw_os_error()));
}

fn close_all(log: &Log) {
    let other = log.shared.read().older[0].clone();
    let _open = (other.offsets.file().get().unwrap(), other.times.file().get().unwrap());
    assert_eq!(open_segments(log), [0; 0]);
}

#[test]
fn a_sync_that_fails_before_a_close_fails_the_next_flush() {
    let dir = in_memory();
    let mut log = write(&dir, &["a"]);
    append(&mut log, &["b"]);
    let file = log.shared.read().active.log.get().unwrap();
    fault::inject(0, Fault::Once(Errno::IO));
    assert!(!file.sync_before_close());
    fault::clear();
    assert!(!file.sync_before_close());
    assert_eq!(log.flush().unwrap_err().operation, "sync");
}

#[test]
fn nothing_is_appended_to_an_older_copy_of_a_closed_segment() {
    let _entered = one_file();
    let dir = in_memory();
    let mut log = write(&dir, &["a"]);
    let path = Kind::Log.path(log.folder(), Offset(1));
    append(&mut log, &["b"]);
    let copy = std::fs::read(&path).unwrap();
    append(&mut log, &["c"]);
    close_all(&log);
    std::fs::write(&path, &copy).unwrap();

    log.append_leader(batch(&["d"]), LeaderEpoch(0), Origin::Client, NOW_MS).unwrap_err();
    assert_eq!(std::fs::read(&path).unwrap(), copy);
    assert_eq!(log.missing().unwrap().records, [path]);
}

#[test]
fn a_restore_leaves_the_files_of_closed_segments_in_place() {
    let _entered = one_file();
    let dir = in_memory();
    let mut log = write(&dir, &["a", "b"]);
    append(&mut log, &["c"]);
    assert_eq!(open_segments(&log), [2]);
    std::fs::remove_file(Kind::Log.path(log.folder(), Offset(2))).unwrap();

    assert!(log.restore(NOW_MS).unwrap().put_aside.is_empty());
    assert_eq!(records(&log, 0), ["0=a", "1=b", "2=c"]);
}

#[test]
fn a_slice_keeps_an_unlinked_file_only_for_the_delay_however_its_segment_left() {
    let leave: [fn(&mut Log); 3] = [
        |_| {},
        |log| log.reopen(NOW_MS).unwrap(),
        |log| {
            std::fs::remove_file(Kind::OffsetIndex.path(log.folder(), Offset(0))).unwrap();
            log.restore(NOW_MS).unwrap();
        },
    ];
    for (way, leave) in leave.into_iter().enumerate() {
        let dir = in_memory();
        let mut log = write(&dir, &["a", "b"]);
        let budgets = Budgets::of_log(log.folder());
        let slice = first_slice(&log);
        let is_open = || slice.segment.as_ref().unwrap().log.opened().is_some();
        leave(&mut log);
        let first = log.shared.read().older[0].clone();
        log.discard(&first, NOW_MS).unwrap();
        budgets.close_unlinked_files(Duration::ZERO);
        assert!(is_open(), "{way}");

        log.remove_deleted(NOW_MS).unwrap();
        budgets.close_unlinked_files(Duration::MAX);
        assert!(is_open(), "{way}");
        budgets.close_unlinked_files(Duration::ZERO);
        assert!(!is_open(), "{way}");
    }
}

#[test]
fn a_slice_keeps_no_unlinked_file_of_a_deleted_log() {
    let dir = in_memory();
    let log = write(&dir, &["a", "b"]);
    let slice = first_slice(&log);
    std::fs::remove_file(Kind::Log.path(log.folder(), Offset(0))).unwrap();
    let is_kept = || {
        Budgets::of_log(log.folder()).close_unlinked_files(Duration::ZERO);
        slice.segment.as_ref().unwrap().log.opened().is_some()
    };
    assert!(is_kept(), "the log may yet restore it");
    log.reader().retire();
    assert!(!is_kept());
}

#[test]
fn a_restore_sends_no_zeros_in_place_of_records() {
    for before in ["nothing", "reopened", "linked again"] {
        let dir = in_memory();
        let mut log = write(&dir, &["a", "b"]);
        let slice = first_slice(&log);
        let records = slice.read().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut consumer = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (socket, _) = listener.accept().unwrap();
        assert_eq!(slice.send(&socket, 0).unwrap().unwrap(), records.len());

        let path = Kind::Log.path(log.folder(), Offset(0));
        if before == "reopened" {
            log.reopen(NOW_MS).unwrap();
        } else if before == "linked again" {
            let aside = dir.path().join("aside");
            std::fs::rename(&path, &aside).unwrap();
            log.restore(NOW_MS).unwrap();
            std::fs::remove_file(aside).unwrap();
        }
        first_slice(&log);
        std::fs::remove_file(path).unwrap();
        assert_eq!(log.restore(NOW_MS).unwrap().lost, []);

        assert!(slice.send(&socket, 0).unwrap().is_err(), "{before}");
        let mut queued = vec![0; records.len()];
        consumer.read_exact(&mut queued).unwrap();
        assert_eq!(queued, records);
    }
}
