//! Invalid input is refused with a reason and exit code 2, and changes nothing.

use std::os::unix::fs::PermissionsExt;

use super::daemon::{Fixture, quotafs};

/// Runs `quotafs`, and asserts that it exits with code 2 and an error message that contains `reason`.
#[track_caller]
fn refused(arguments: &[&str], reason: &str) {
    let output = quotafs(arguments);
    let error = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{arguments:?}: {error}");
    assert!(error.contains(reason), "{arguments:?}: {error}");
}

#[test]
fn an_invalid_quota_is_refused() {
    let fixture = Fixture::new();
    let (backing, mountpoint) = (fixture.backing(), fixture.mountpoint());
    let mount = ["mount", backing.to_str().unwrap(), mountpoint.to_str().unwrap()];
    for (options, reason) in [
        (["--quota", "0"], "allowed are 4KiB to"),
        (["--quota", "9223372036854775808"], "allowed are 4KiB to"),
        (["--quota", "12Mbit"], "such as 512MiB"),
        (["--quota", "-1"], "unexpected argument"),
        (["--inodes", "0"], "the least is 1"),
        (["--inodes", "many"], "invalid digit"),
        (["--when-full", "eio"], "enospc, edquot"),
    ] {
        refused(&[&mount[..], &options[..]].concat(), reason);
        assert!(!fixture.is_mounted());
    }
}

#[test]
fn directories_that_cannot_be_mounted_are_refused() {
    let fixture = Fixture::new();
    let path = |name: &str| fixture.path().join(name).to_str().unwrap().to_owned();
    std::fs::create_dir_all(path("full/inner")).unwrap();
    std::fs::write(path("file"), "").unwrap();
    let (backing, mountpoint, full) = (path("backing"), path("mount"), path("full"));
    refused(&["mount", &path("missing"), &mountpoint], "No such file or directory");
    refused(&["mount", &path("file"), &mountpoint], "has to be a directory that can be read");
    refused(&["mount", &backing, &path("missing")], "No such file or directory");
    refused(&["mount", &backing, &full], "is not empty");
    refused(&["mount", &path("full/inner"), &full], "lies in the mount point");
    refused(&["mount", &full, &path("full/inner")], "lies in the backing directory");
    refused(&["mount", &backing, &backing], "lies in the mount point");
    if !rustix::process::geteuid().is_root() {
        std::fs::set_permissions(&full, PermissionsExt::from_mode(0o0)).unwrap();
        refused(&["mount", &full, &mountpoint], "Permission denied");
    }
    assert!(!fixture.is_mounted());
}

#[test]
fn a_mount_point_is_not_mounted_twice() {
    let fixture = Fixture::new();
    fixture.mount(&["--quota", "1MiB"]);
    std::fs::write(fixture.mountpoint().join("file"), "kept").unwrap();
    let (backing, mountpoint) = (fixture.path().join("other"), fixture.mountpoint());
    std::fs::create_dir(&backing).unwrap();
    refused(&["mount", backing.to_str().unwrap(), mountpoint.to_str().unwrap()], "is a mount point already");
    assert_eq!(std::fs::read(mountpoint.join("file")).unwrap(), b"kept");
    fixture.run("unmount", &[]);
}

#[test]
fn commands_refuse_a_path_that_is_not_in_a_mount() {
    let fixture = Fixture::new();
    let outside = fixture.backing();
    for command in ["status", "verify", "unmount", "quota", "events"] {
        refused(&[command, outside.to_str().unwrap()], "is in no mount of quotafs");
    }
    fixture.mount(&["--quota", "1MiB"]);
    let inside = fixture.mountpoint().join("none");
    refused(&["quota", inside.to_str().unwrap(), "1MiB"], "is not a directory in the mount");
    refused(&["quota", fixture.mountpoint().to_str().unwrap(), "0"], "allowed are 4KiB to");
    refused(&["quota", fixture.mountpoint().to_str().unwrap(), "--remove"], "always has limits");
    refused(
        &["fault", fixture.mountpoint().to_str().unwrap(), "add", "x", "--errno", "EFUN"],
        "there are EIO",
    );
    refused(
        &["fault", fixture.mountpoint().to_str().unwrap(), "add", "x", "--hang", "--at", "a[b"],
        "is no path glob",
    );
    refused(&["fault", fixture.mountpoint().to_str().unwrap(), "remove", "x"], "there is no fault `x`");
    assert_eq!(fixture.json("quota", &[])["bytes"], 1 << 20);
    fixture.run("unmount", &[]);
    assert!(!fixture.is_mounted());
}
