//! An open that races with a rename finds the old file or the new one.

use std::fs::File;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::OpenOptionsExt as _;

use quotafs::QuotaDir;

#[test]
fn a_file_that_renames_keep_replacing_can_always_be_read() {
    let disk = QuotaDir::builder().build().unwrap();
    let [file, temporary] = ["file", "temporary"].map(|name| disk.path().join(name));
    std::fs::write(&file, "content").unwrap();
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for _ in 0..1000 {
                std::fs::write(&temporary, "content").unwrap();
                std::fs::rename(&temporary, &file).unwrap();
            }
        });
        while !writer.is_finished() {
            assert_eq!(std::fs::read(&file).unwrap(), b"content");
        }
    });
}

#[test]
fn a_replaced_file_whose_space_is_free_opens_only_for_reading() {
    let disk = QuotaDir::builder().build().unwrap();
    let [file, temporary] = ["file", "temporary"].map(|name| disk.path().join(name));
    std::fs::write(&file, "old").unwrap();
    let used_bytes = disk.status().unwrap().mount.used_bytes;
    // Like an open that has only looked the name up, this holds the inode without a handle.
    let found = File::options().read(true).custom_flags(libc::O_PATH).open(&file).unwrap();
    std::fs::write(&temporary, "new").unwrap();
    std::fs::rename(&temporary, &file).unwrap();
    assert_eq!(disk.status().unwrap().mount.used_bytes, used_bytes);

    let old = format!("/proc/self/fd/{}", found.as_raw_fd());
    assert_eq!(std::fs::write(&old, "more").unwrap_err().raw_os_error(), Some(libc::ESTALE));
    assert_eq!(std::fs::read(&old).unwrap(), b"old");
    assert_eq!(disk.status().unwrap().mount.used_bytes, used_bytes);
}
