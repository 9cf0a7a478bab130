//! An open that races with a rename finds the old file or the new one.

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
