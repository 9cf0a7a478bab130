//! Changing a mount while programs run on it.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};

use super::daemon::{Fixture, quotafs};

#[test]
fn a_quota_applies_as_soon_as_its_command_returns() {
    let fixture = Fixture::new();
    fixture.mount(&["--quota", "64KiB"]);
    let path = fixture.mountpoint().join("file");
    let mut file = std::fs::File::create(path).unwrap();
    file.write_all(&[1; 64 << 10]).unwrap();
    assert_eq!(file.write_all(&[1]).unwrap_err().raw_os_error(), Some(libc::ENOSPC));
    for _ in 0..20 {
        fixture.run("quota", &["68KiB"]);
        file.write_all(&[1; 4 << 10]).unwrap();
        fixture.run("quota", &["4KiB"]);
        assert_eq!(file.write_all(&[1]).unwrap_err().raw_os_error(), Some(libc::ENOSPC));
        file.set_len(64 << 10).unwrap();
        std::io::Seek::seek(&mut file, std::io::SeekFrom::End(0)).unwrap();
    }
    drop(file);
    fixture.run("unmount", &[]);
}

#[test]
fn the_socket_is_owner_only_and_removed_at_unmount() {
    let fixture = Fixture::new();
    fixture.mount(&["--quota", "1MiB"]);
    let socket = fixture.path().join(".mount.quotafs");
    assert_eq!(std::fs::metadata(&socket).unwrap().permissions().mode() & 0o777, 0o600);
    fixture.run("unmount", &[]);
    assert!(!fixture.is_mounted());
    assert!(!socket.exists());
}

#[test]
fn a_mount_in_use_stays_unless_forced() {
    let fixture = Fixture::new();
    fixture.mount(&["--quota", "1MiB"]);
    let file = std::fs::File::create(fixture.mountpoint().join("file")).unwrap();
    let output = quotafs(["unmount", fixture.mountpoint().to_str().unwrap()]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("is in use"));
    assert!(fixture.is_mounted());
    drop(file);
    fixture.run("unmount", &[]);
    assert!(!fixture.is_mounted());
}

#[test]
fn a_client_waiting_for_events_does_not_delay_the_unmount() {
    let fixture = Fixture::new();
    let mut serving = fixture.serve(&["--quota", "1MiB"]);
    let mut client = UnixStream::connect(fixture.path().join(".mount.quotafs")).unwrap();
    client.write_all(b"{\"command\": \"events\", \"after\": 0, \"wait_ms\": 100000000}\n").unwrap();
    fixture.run("unmount", &[]);
    assert!(serving.wait().unwrap().success());
}

#[test]
fn a_mount_on_which_a_call_hangs_is_in_use_and_keeps_its_faults() {
    let fixture = Fixture::new();
    fixture.mount(&["--quota", "1MiB"]);
    fixture.run("fault", &["add", "hang", "--hang", "--on", "mkdir"]);
    let directory = fixture.mountpoint().join("directory");
    let hanging = std::thread::spawn(move || std::fs::create_dir(directory));
    while fixture.json("fault", &["list"])[0]["hits"] != 1 {}
    let output = quotafs(["unmount", fixture.mountpoint().to_str().unwrap()]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("is in use"));
    assert_eq!(fixture.json("fault", &["list"])[0]["hits"], 1);
    fixture.run("unmount", &["--force"]);
    // Ignore the hung call's result: it may either resume or fail because the mount is gone.
    let _ = hanging.join().unwrap();
    assert!(!fixture.is_mounted());
}

#[test]
fn sigterm_unmounts_a_mount_in_the_foreground() {
    let fixture = Fixture::new();
    let mut serving = fixture.serve(&["--quota", "1MiB"]);
    std::fs::write(fixture.mountpoint().join("file"), "data").unwrap();
    let process = rustix::process::Pid::from_child(&serving);
    rustix::process::kill_process(process, rustix::process::Signal::TERM).unwrap();
    assert!(serving.wait().unwrap().success());
    assert!(!fixture.is_mounted());
    assert_eq!(std::fs::read(fixture.backing().join("file")).unwrap(), b"data");
}

#[test]
fn status_reports_usage_and_refusals() {
    let fixture = Fixture::new();
    fixture.mount(&["--quota", "1MiB", "--inodes", "4", "--reserve", "256KiB"]);
    let kept = fixture.mountpoint().join("kept");
    std::fs::write(&kept, vec![1; 100 << 10]).unwrap();
    let deleted = std::fs::File::create(fixture.mountpoint().join("deleted")).unwrap();
    deleted.set_len(8 << 10).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&deleted, &[1], 0).unwrap();
    std::fs::remove_file(fixture.mountpoint().join("deleted")).unwrap();
    std::fs::write(fixture.mountpoint().join("fourth"), "").unwrap();
    std::fs::write(fixture.mountpoint().join("fifth"), "").unwrap_err();

    let status = fixture.json("status", &[]);
    assert_eq!(status["mount"]["used_bytes"], 104 << 10);
    assert_eq!(status["mount"]["free_bytes"], 920 << 10);
    assert_eq!(status["mount"]["available_bytes"], 664 << 10);
    assert_eq!(status["mount"]["free_inodes"], 0);
    assert_eq!(status["mount"]["refusals"], 1);
    assert_eq!(status["unlinked_bytes"], 4 << 10);
    assert!(status["operations"].as_u64().unwrap() > 10);
    assert!(fixture.run("status", &[]).contains("/  "), "there is a table too");
    drop(deleted);
    assert_eq!(fixture.json("status", &[])["mount"]["used_bytes"], 100 << 10);
    fixture.run("unmount", &[]);
}

#[test]
fn the_fault_command_adds_and_removes_rules() {
    let fixture = Fixture::new();
    fixture.mount(&["--quota", "1MiB"]);
    let file = fixture.mountpoint().join("file");
    fixture.run("fault", &["add", "broken", "--on", "write,create", "--at", "fi*", "--errno", "EIO"]);
    assert_eq!(std::fs::write(&file, "data").unwrap_err().raw_os_error(), Some(libc::EIO));
    assert_eq!(fixture.json("fault", &["list"])[0]["hits"], 1);
    let event = fixture.json("events", &[]);
    assert_eq!(
        (&event["rule"], &event["operation"], &event["path"]),
        (&"broken".into(), &"create".into(), &"file".into())
    );
    fixture.run("fault", &["remove", "broken"]);
    std::fs::write(&file, "data").unwrap();
    fixture.run("unmount", &[]);
}

#[test]
fn events_are_followed_until_nobody_reads_them() {
    let fixture = Fixture::new();
    fixture.mount(&["--quota", "1MiB"]);
    fixture.run("fault", &["add", "broken", "--on", "mkdir", "--errno", "EIO"]);
    let mut following = Command::new(env!("CARGO_BIN_EXE_quotafs"))
        .arg("events")
        .arg(fixture.mountpoint())
        .args(["--follow", "--json"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(following.stdout.take().unwrap()).lines();
    for name in ["first", "second"] {
        std::fs::create_dir(fixture.mountpoint().join(name)).unwrap_err();
        let event: serde_json::Value = serde_json::from_str(&lines.next().unwrap().unwrap()).unwrap();
        assert_eq!(event["path"], name);
    }
    drop(lines);
    assert!(following.wait().unwrap().success());
    fixture.run("unmount", &[]);
}
