//! `quotafs crash`.

use std::os::unix::fs::FileExt;

use serde_json::json;

use super::daemon::{Fixture, quotafs};

#[test]
fn crash_reports_and_discards_unsynced_changes() {
    let fixture = Fixture::new();
    fixture.mount(&["--power-loss"]);
    let path = fixture.mountpoint().join("file");
    let file = std::fs::File::create(&path).unwrap();
    file.write_all_at(b"durable", 0).unwrap();
    file.sync_all().unwrap();
    std::fs::File::open(fixture.mountpoint()).unwrap().sync_all().unwrap();
    file.write_all_at(b"lost", 7).unwrap();
    std::fs::write(fixture.mountpoint().join("new"), "").unwrap();

    let loss = json!({ "files": [["file", 4]], "names": ["new"] });
    let before = fixture.json("crash", &["--dry-run"]);
    assert_eq!(before["names"], loss["names"]);
    assert_eq!(std::fs::read(&path).unwrap(), b"durablelost");
    assert_eq!(fixture.json("crash", &[]), before);
    assert_eq!(std::fs::read(&path).unwrap(), b"durable");
    assert!(!fixture.mountpoint().join("new").exists());
    drop(file);
    assert_eq!(fixture.run("crash", &[]), "nothing is lost\n");
    fixture.run("unmount", &[]);
}

#[test]
fn the_crash_command_requires_durability_tracking() {
    let fixture = Fixture::new();
    fixture.mount(&[]);
    let output = quotafs(["crash", fixture.mountpoint().to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("mount with --power-loss"));
    fixture.run("unmount", &[]);
}
