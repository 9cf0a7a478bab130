//! Tests that concurrent writers never exceed the quota or lose data while the quota is being changed.

use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use quotafs::{KIB, QuotaDir};

const WRITERS: u64 = 8;
const WRITES: u64 = 400;

/// Appends to the writer's own file, truncating it by half on `ENOSPC`. Returns the file's expected length.
fn write(disk: &QuotaDir, writer: u64) -> u64 {
    let file = std::fs::File::create_new(disk.path().join(writer.to_string())).unwrap();
    let mut length = 0;
    for turn in 0..WRITES {
        let data = vec![writer as u8 + 1; (1 + (turn * 7919 + writer * 104_729) % 30_000) as usize];
        match file.write_at(&data, length) {
            Ok(written) => length += written as u64,
            Err(error) => {
                assert_eq!(error.raw_os_error(), Some(libc::ENOSPC));
                if turn + 1 < WRITES {
                    length /= 2;
                    file.set_len(length).unwrap();
                }
            }
        }
    }
    length
}

#[test]
fn the_quota_is_never_exceeded_and_nothing_is_lost() {
    let disk = QuotaDir::builder().quota(256 * KIB).build().unwrap();
    // The test only ever raises the limit, so a usage sample must not exceed the limit that is read after it.
    let (limit, done) = (AtomicU64::new(256 * KIB), AtomicBool::new(false));
    let lengths: Vec<u64> = std::thread::scope(|threads| {
        threads.spawn(|| {
            while !done.load(Ordering::Acquire) {
                let used = disk.volume().status().unwrap().mount.used_bytes;
                let limit = limit.load(Ordering::Acquire);
                assert!(used <= limit, "{used} bytes are used of {limit}");
            }
        });
        threads.spawn(|| {
            while !done.load(Ordering::Acquire) {
                let next = limit.load(Ordering::Acquire) + 4 * KIB;
                if next <= 1024 * KIB {
                    limit.store(next, Ordering::Release);
                    disk.set_quota(next).unwrap();
                }
                std::thread::yield_now();
            }
        });
        let disk = &disk;
        let writers: Vec<_> = (0..WRITERS).map(|writer| threads.spawn(move || write(disk, writer))).collect();
        let lengths = writers.into_iter().map(|writer| writer.join()).collect::<Vec<_>>();
        done.store(true, Ordering::Release);
        lengths.into_iter().map(Result::unwrap).collect()
    });

    for (writer, length) in lengths.into_iter().enumerate() {
        let data = std::fs::read(disk.path().join(writer.to_string())).unwrap();
        assert_eq!(data.len() as u64, length);
        assert!(data.iter().all(|byte| usize::from(*byte) == writer + 1), "writer {writer} finds other data");
    }
    assert_eq!(disk.verify().unwrap().drifts, []);
}
