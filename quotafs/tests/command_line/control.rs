//! Changing a mount while programs run on it.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};

use super::daemon::{Place, quotafs};

#[test]
fn a_quota_holds_when_its_command_has_answered() {
    let place = Place::new();
    place.mount(&["--quota", "64KiB"]);
    let path = place.mountpoint().join("file");
    let mut file = std::fs::File::create(path).unwrap();
    file.write_all(&[1; 64 << 10]).unwrap();
    assert_eq!(file.write_all(&[1]).unwrap_err().raw_os_error(), Some(libc::ENOSPC));
    for _ in 0..20 {
        place.ask("quota", &["68KiB"]);
        file.write_all(&[1; 4 << 10]).unwrap();
        place.ask("quota", &["4KiB"]);
        assert_eq!(file.write_all(&[1]).unwrap_err().raw_os_error(), Some(libc::ENOSPC));
        file.set_len(64 << 10).unwrap();
        std::io::Seek::seek(&mut file, std::io::SeekFrom::End(0)).unwrap();
    }
    drop(file);
    place.ask("unmount", &[]);
}

#[test]
fn the_socket_is_its_owners_alone_and_goes_with_the_mount() {
    let place = Place::new();
    place.mount(&["--quota", "1MiB"]);
    let socket = place.path().join(".mount.quotafs");
    assert_eq!(std::fs::metadata(&socket).unwrap().permissions().mode() & 0o777, 0o600);
    place.ask("unmount", &[]);
    assert!(!place.is_mounted());
    assert!(!socket.exists());
}

#[test]
fn a_mount_in_use_stays_unless_forced() {
    let place = Place::new();
    place.mount(&["--quota", "1MiB"]);
    let file = std::fs::File::create(place.mountpoint().join("file")).unwrap();
    let output = quotafs(["unmount", place.mountpoint().to_str().unwrap()]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("is in use"));
    assert!(place.is_mounted());
    drop(file);
    place.ask("unmount", &[]);
    assert!(!place.is_mounted());
}

#[test]
fn a_client_that_waits_for_events_does_not_hold_up_the_end() {
    let place = Place::new();
    let mut serving = place.serve(&["--quota", "1MiB"]);
    let mut client = UnixStream::connect(place.path().join(".mount.quotafs")).unwrap();
    client.write_all(b"{\"command\": \"events\", \"after\": 0, \"wait_ms\": 100000000}\n").unwrap();
    place.ask("unmount", &[]);
    assert!(serving.wait().unwrap().success());
}

#[test]
fn a_mount_on_which_a_call_hangs_is_in_use_and_keeps_its_faults() {
    let place = Place::new();
    place.mount(&["--quota", "1MiB"]);
    place.ask("fault", &["add", "hang", "--hang", "--on", "mkdir"]);
    let directory = place.mountpoint().join("directory");
    let hanging = std::thread::spawn(move || std::fs::create_dir(directory));
    while place.json("fault", &["list"])[0]["hits"] != 1 {}
    let output = quotafs(["unmount", place.mountpoint().to_str().unwrap()]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("is in use"));
    assert_eq!(place.json("fault", &["list"])[0]["hits"], 1);
    place.ask("unmount", &["--force"]);
    // It resumes, or fails because the mount is gone.
    let _ = hanging.join().unwrap();
    assert!(!place.is_mounted());
}

#[test]
fn sigterm_unmounts_a_mount_in_the_foreground() {
    let place = Place::new();
    let mut serving = place.serve(&["--quota", "1MiB"]);
    std::fs::write(place.mountpoint().join("file"), "data").unwrap();
    let process = rustix::process::Pid::from_child(&serving);
    rustix::process::kill_process(process, rustix::process::Signal::TERM).unwrap();
    assert!(serving.wait().unwrap().success());
    assert!(!place.is_mounted());
    assert_eq!(std::fs::read(place.backing().join("file")).unwrap(), b"data");
}

#[test]
fn status_tells_what_is_used_and_what_was_refused() {
    let place = Place::new();
    place.mount(&["--quota", "1MiB", "--inodes", "4", "--reserve", "256KiB"]);
    let kept = place.mountpoint().join("kept");
    std::fs::write(&kept, vec![1; 100 << 10]).unwrap();
    let deleted = std::fs::File::create(place.mountpoint().join("deleted")).unwrap();
    deleted.set_len(8 << 10).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&deleted, &[1], 0).unwrap();
    std::fs::remove_file(place.mountpoint().join("deleted")).unwrap();
    std::fs::write(place.mountpoint().join("fourth"), "").unwrap();
    std::fs::write(place.mountpoint().join("fifth"), "").unwrap_err();

    let status = place.json("status", &[]);
    assert_eq!(status["mount"]["used_bytes"], 104 << 10);
    assert_eq!(status["mount"]["free_bytes"], 920 << 10);
    assert_eq!(status["mount"]["available_bytes"], 664 << 10);
    assert_eq!(status["mount"]["free_inodes"], 0);
    assert_eq!(status["mount"]["refusals"], 1);
    assert_eq!(status["unlinked_bytes"], 4 << 10);
    assert!(status["operations"].as_u64().unwrap() > 10);
    assert!(place.ask("status", &[]).contains("/  "), "there is a table too");
    drop(deleted);
    assert_eq!(place.json("status", &[])["mount"]["used_bytes"], 100 << 10);
    place.ask("unmount", &[]);
}

#[test]
fn faults_come_and_go_by_command() {
    let place = Place::new();
    place.mount(&["--quota", "1MiB"]);
    let file = place.mountpoint().join("file");
    place.ask("fault", &["add", "broken", "--on", "write,create", "--at", "fi*", "--errno", "EIO"]);
    assert_eq!(std::fs::write(&file, "data").unwrap_err().raw_os_error(), Some(libc::EIO));
    assert_eq!(place.json("fault", &["list"])[0]["hits"], 1);
    let event = place.json("events", &[]);
    assert_eq!(
        (&event["rule"], &event["operation"], &event["path"]),
        (&"broken".into(), &"create".into(), &"file".into())
    );
    place.ask("fault", &["remove", "broken"]);
    std::fs::write(&file, "data").unwrap();
    place.ask("unmount", &[]);
}

#[test]
fn events_are_followed_until_nobody_reads_them() {
    let place = Place::new();
    place.mount(&["--quota", "1MiB"]);
    place.ask("fault", &["add", "broken", "--on", "mkdir", "--errno", "EIO"]);
    let mut following = Command::new(env!("CARGO_BIN_EXE_quotafs"))
        .arg("events")
        .arg(place.mountpoint())
        .args(["--follow", "--json"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(following.stdout.take().unwrap()).lines();
    for name in ["first", "second"] {
        std::fs::create_dir(place.mountpoint().join(name)).unwrap_err();
        let event: serde_json::Value = serde_json::from_str(&lines.next().unwrap().unwrap()).unwrap();
        assert_eq!(event["path"], name);
    }
    drop(lines);
    assert!(following.wait().unwrap().success());
    place.ask("unmount", &[]);
}
