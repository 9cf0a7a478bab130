//! Tests that a program can no longer modify the disk after a simulated power loss.

use std::process::Command;

use super::daemon::{Fixture, shell};

fn cut_at_first_write(options: &[&str]) -> Fixture {
    let fixture = Fixture::new();
    std::fs::write(fixture.backing().join("conf"), "old").unwrap();
    fixture.mount(options);
    let rule = ["add", "cut", "--on", "write", "--effect", "power_loss=everything", "--only", "nth=1"];
    fixture.run("fault", &rule);
    fixture
}

#[test]
fn after_a_power_loss_the_program_and_its_children_cannot_write_but_the_next_one_can() {
    for script in [
        "echo new > conf || echo old > conf",
        "echo new > conf || sh -c 'echo old > conf'",
        "echo new > conf || rm conf || mkdir other",
        // The parent shell holds the file open, and its child makes the write that triggers the power loss.
        "exec 3> conf; sh -c 'echo new >&3' || echo old > conf",
    ] {
        let fixture = cut_at_first_write(&["--power-loss"]);
        assert!(!shell(&fixture.mountpoint(), script).status.success(), "{script}");
        assert_eq!(std::fs::read(fixture.backing().join("conf")).unwrap(), b"", "{script}");
        assert!(shell(&fixture.mountpoint(), "echo recovered > conf").status.success());
    }
}

#[test]
fn a_mount_that_stays_off_refuses_everyone_until_the_rule_is_removed() {
    let fixture = cut_at_first_write(&["--power-loss", "--stay-off"]);
    let write = || shell(&fixture.mountpoint(), "echo new > conf").status.success();
    assert_eq!((write(), write()), (false, false));
    fixture.run("fault", &["remove", "cut"]);
    assert!(write());
}

#[test]
fn durability_tracking_works_beyond_the_descriptor_limit() {
    let fixture = Fixture::new();
    for number in 0..400 {
        std::fs::create_dir(fixture.backing().join(format!("old-{number}"))).unwrap();
        std::fs::write(fixture.backing().join(format!("old-{number}/file")), "old").unwrap();
        std::os::unix::fs::symlink("file", fixture.backing().join(format!("old-{number}/link"))).unwrap();
    }

    let script = r#"ulimit -n 256 && "$0" mount --daemon backing mount --power-loss"#;
    let mut mount = Command::new("sh");
    assert!(
        mount
            .args(["-c", script, env!("CARGO_BIN_EXE_quotafs")])
            .current_dir(fixture.path())
            .status()
            .unwrap()
            .success()
    );

    for number in 0..400 {
        let path = |name: &str| fixture.mountpoint().join(format!("{name}-{number}"));
        std::fs::write(path("old").join("file"), "changed").unwrap();
        std::fs::remove_dir_all(path("old")).unwrap();
        std::fs::write(path("new"), "new").unwrap();
    }
    fixture.run("crash", &[]);

    assert_eq!(std::fs::read_dir(fixture.mountpoint()).unwrap().count(), 400);
    for number in 0..400 {
        assert_eq!(std::fs::read(fixture.mountpoint().join(format!("old-{number}/link"))).unwrap(), b"old");
    }
}

#[test]
fn the_sync_command_makes_everything_durable() {
    let fixture = Fixture::new();
    fixture.mount(&["--power-loss"]);
    let output =
        shell(&fixture.mountpoint(), "mkdir d; echo kept > d/file; quotafs sync .; echo lost > other");
    assert!(output.status.success());
    fixture.run("crash", &[]);
    assert_eq!(shell(&fixture.mountpoint(), "ls; cat d/file").stdout, b"d\nkept\n");
}

#[test]
fn a_path_leads_to_the_mount_that_the_kernel_would_reach() {
    let (here, there) = (Fixture::new(), Fixture::new());
    here.mount(&["--quota", "1MiB"]);
    there.mount(&["--quota", "2MiB"]);
    std::os::unix::fs::symlink(there.mountpoint(), here.mountpoint().join("link")).unwrap();
    let beside = format!("../../{}/mount", there.path().file_name().unwrap().display());
    for (path, quota) in
        [(&*beside, "2MiB"), ("link", "2MiB"), ("link/../mount", "2MiB"), ("../mount/.", "1MiB")]
    {
        let output = shell(&here.mountpoint(), &format!("quotafs quota {path}"));
        assert!(String::from_utf8_lossy(&output.stdout).contains(quota), "{path}: {output:?}");
    }
    assert_eq!(shell(&here.mountpoint(), "quotafs status ..").status.code(), Some(2));
}
