//! Power loss by command.

use std::os::unix::fs::FileExt;

use serde_json::json;

use super::daemon::{Place, quotafs};

#[test]
fn a_crash_says_what_it_takes_and_takes_it() {
    let place = Place::new();
    place.mount(&["--power-loss"]);
    let path = place.mountpoint().join("file");
    let file = std::fs::File::create(&path).unwrap();
    file.write_all_at(b"durable", 0).unwrap();
    file.sync_all().unwrap();
    std::fs::File::open(place.mountpoint()).unwrap().sync_all().unwrap();
    file.write_all_at(b"lost", 7).unwrap();
    std::fs::write(place.mountpoint().join("new"), "").unwrap();

    let loss = json!({ "files": [["file", 4]], "names": ["new"] });
    let before = place.json("crash", &["--dry-run"]);
    assert_eq!(before["names"], loss["names"]);
    assert_eq!(std::fs::read(&path).unwrap(), b"durablelost");
    assert_eq!(place.json("crash", &[]), before);
    assert_eq!(std::fs::read(&path).unwrap(), b"durable");
    assert!(!place.mountpoint().join("new").exists());
    drop(file);
    assert_eq!(place.ask("crash", &[]), "nothing is lost\n");
    place.ask("unmount", &[]);
}

#[test]
fn a_mount_without_a_record_refuses_to_crash() {
    let place = Place::new();
    place.mount(&[]);
    let output = quotafs(["crash", place.mountpoint().to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("mount with --power-loss"));
    place.ask("unmount", &[]);
}
