//! What a call that failed on a full disk leaves: one refusal in the status, and no data, even in the page cache.

use std::fs::File;
use std::os::unix::fs::FileExt;

use quotafs::{KIB, QuotaDir};
use rustix::fs::{FallocateFlags, fallocate};

#[test]
fn refused_data_is_not_readable_from_the_page_cache() {
    let disk = QuotaDir::builder().quota(16 * KIB).build().unwrap();
    let path = disk.path().join("sparse");
    let file = File::create_new(&path).unwrap();
    file.set_len(64 * KIB).unwrap();
    let ones = || std::fs::read(&path).unwrap().into_iter().filter(|byte| *byte == 1).count();

    assert_eq!(file.write_at(&[1; 30_000], 0).unwrap(), 16_384);
    assert_eq!(ones(), 16_384);
    // Try writes of whole pages and of parts of cached pages. Each must fail and leave the content unchanged.
    for (offset, length) in [(32_768, 8_192), (33_000, 100), (33_000, 10_000)] {
        file.write_at(&vec![1; length], offset).unwrap_err();
        assert_eq!(ones(), 16_384, "{length} bytes at {offset}");
    }
}

#[test]
fn a_call_that_waits_for_a_deleted_file_is_refused_once() {
    let calls: [fn(&QuotaDir, &File) -> bool; 3] = [
        |_, file| file.write_at(&[1], 0).is_err(),
        |_, file| fallocate(file, FallocateFlags::empty(), 0, 1).is_err(),
        |disk, _| File::create_new(disk.path().join("new")).is_err(),
    ];
    for is_refused in calls {
        // The root directory takes the third inode.
        let disk = QuotaDir::builder().quota(4 * KIB).inodes(3).build().unwrap();
        let file = File::create_new(disk.path().join("file")).unwrap();
        let deleted = File::create_new(disk.path().join("deleted")).unwrap();
        deleted.write_all_at(&[1], 0).unwrap();
        std::fs::remove_file(disk.path().join("deleted")).unwrap();
        // Closing a duplicate looks like the last close, so the next call waits for the file's space.
        drop(deleted.try_clone().unwrap());

        assert!(is_refused(&disk, &file));
        assert_eq!(disk.status().unwrap().mount.refusals, 1);
    }
}
