//! Tests what happens when the process that serves a mount is killed.

use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use rustix::fs::{FallocateFlags, fallocate};

use super::daemon::Fixture;

#[test]
fn synced_data_and_exact_accounting_survive_a_kill() {
    let fixture = Fixture::new();
    let mut serving = fixture.serve(&["--quota", "16MiB"]);
    let write = |name: &str, bytes: usize| {
        let file = std::fs::File::create_new(fixture.mountpoint().join(name)).unwrap();
        file.write_all_at(&vec![1; bytes], 0).unwrap();
        file.sync_all().unwrap();
        file
    };
    write("whole", 1_000_000);
    let holes = write("holes", 300_000);
    fallocate(&holes, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, 8192, 100_000).unwrap();
    let allocated = write("allocated", 1);
    fallocate(&allocated, FallocateFlags::KEEP_SIZE, 50_000, 400_000).unwrap();
    std::fs::hard_link(fixture.mountpoint().join("whole"), fixture.mountpoint().join("again")).unwrap();
    drop((holes, allocated));
    let before = fixture.json("status", &[])["mount"].clone();

    serving.kill().unwrap();
    serving.wait().unwrap();
    if fixture.is_mounted() {
        // Ignore the exit status, because `fusermount3`'s auto-unmount may already have removed the mount.
        super::daemon::quotafs(["unmount", fixture.mountpoint().to_str().unwrap()]);
    }
    until("nothing is mounted", || !fixture.is_mounted());
    assert_eq!(std::fs::read(fixture.backing().join("whole")).unwrap(), vec![1; 1_000_000]);

    fixture.mount(&["--quota", "16MiB"]);
    let after = fixture.json("status", &[])["mount"].clone();
    assert_eq!(after["used_bytes"], before["used_bytes"]);
    assert_eq!(after["used_inodes"], before["used_inodes"]);
    assert_eq!(fixture.json("verify", &[])["drifts"], serde_json::json!([]));
    fixture.run("unmount", &[]);
}

fn until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !condition() {
        assert!(Instant::now() < deadline, "waited in vain until {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}
