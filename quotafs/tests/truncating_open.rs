//! `open(2)` with `O_TRUNC` is atomic: if it fails, the file is not truncated.

use std::process::{Command, Stdio};

use quotafs::{MIB, QuotaDir};
use rustix::fs::{Mode, OFlags, open};
use rustix::io::Errno;

#[test]
fn an_open_that_is_refused_truncates_nothing() {
    let disk = QuotaDir::builder().quota(64 * MIB).build().unwrap();
    let program = disk.path().join("cat");
    std::fs::copy("/bin/cat", &program).unwrap();
    let used_bytes = || disk.status().unwrap().mount.used_bytes;
    let truncate = || open(&program, OFlags::RDONLY | OFlags::TRUNC, Mode::empty()).map(drop);
    let before = used_bytes();

    let mut running = Command::new(&program).stdin(Stdio::piped()).spawn().unwrap();
    assert_eq!((truncate(), used_bytes()), (Err(Errno::TXTBSY), before));
    assert!(running.wait().unwrap().success());
    assert_eq!((truncate(), used_bytes()), (Ok(()), 0));
}
