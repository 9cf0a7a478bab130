//! Data from a write that failed on a full disk must not be readable, even from the page cache.

use std::fs::File;
use std::os::unix::fs::FileExt;

use quotafs::{KIB, QuotaDir};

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
