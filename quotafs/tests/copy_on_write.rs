//! Tests the copy-on-write mode, in which overwriting data requires free space.

use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::FileExt as _;

use quotafs::QuotaDir;

const BLOCK: usize = 4096;

#[test]
fn an_overwrite_needs_as_many_free_blocks_as_it_changes_and_keeps_none() {
    let disk = QuotaDir::builder().quota(10 * BLOCK as u64).copy_on_write().build().unwrap();
    let file = File::create(disk.path().join("file")).unwrap();
    file.write_all_at(&[1; 8 * BLOCK], 0).unwrap();

    file.write_all_at(&[2; 2 * BLOCK], 0).unwrap();
    assert_eq!(file.write_all_at(&[3; 3 * BLOCK], 0).unwrap_err().kind(), ErrorKind::StorageFull);
    assert_eq!(disk.status().unwrap().mount.free_bytes, 2 * BLOCK as u64);

    file.write_all_at(&[1; 2 * BLOCK], 8 * BLOCK as u64).unwrap();
    assert_eq!(file.write_all_at(&[3], 0).unwrap_err().kind(), ErrorKind::StorageFull);
    assert_eq!(
        std::fs::read(disk.path().join("file")).unwrap(),
        [&[2; 2 * BLOCK][..], &[1; 8 * BLOCK]].concat()
    );
}
