//! Tests what happens when the process that serves a mount is killed.

use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rustix::fs::{FallocateFlags, fallocate};
use rustix::process::{Pid, Signal, kill_process};

use super::daemon::{Fixture, quotafs};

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
    fixture.run("unmount", &[]);
    assert!(!fixture.is_mounted());
    assert_eq!(std::fs::read(fixture.backing().join("whole")).unwrap(), vec![1; 1_000_000]);

    fixture.mount(&["--quota", "16MiB"]);
    let after = fixture.json("status", &[])["mount"].clone();
    assert_eq!(after["used_bytes"], before["used_bytes"]);
    assert_eq!(after["used_inodes"], before["used_inodes"]);
    assert_eq!(fixture.json("verify", &[])["drifts"], serde_json::json!([]));
    fixture.run("unmount", &[]);
}

#[test]
fn writes_to_a_killed_mount_fail_until_a_new_mount_replaces_it() {
    let fixture = Fixture::new();
    let mut serving = fixture.serve(&[]);
    let watchdog = watchdog_of(&serving);
    serving.kill().unwrap();
    serving.wait().unwrap();
    until("the watchdog has ended", || !is_running(watchdog));

    let file = fixture.mountpoint().join("file");
    assert_eq!(std::fs::write(&file, "data").unwrap_err().raw_os_error(), Some(libc::ENOTCONN));

    if !rustix::process::geteuid().is_root() {
        let refused = quotafs([Path::new("mount"), &fixture.backing(), &fixture.mountpoint()]);
        assert!(String::from_utf8_lossy(&refused.stderr).contains("only root can replace"), "{refused:?}");
        assert_eq!(std::fs::write(&file, "data").unwrap_err().raw_os_error(), Some(libc::ENOTCONN));
        fixture.run("unmount", &[]);
    }
    fixture.mount(&[]);
    std::fs::write(&file, "data").unwrap();
    assert!(fixture.backing().join("file").exists());
    fixture.run("unmount", &[]);
    assert!(!fixture.is_mounted());
    assert!(!file.exists());
}

#[test]
fn no_write_lands_below_a_mount_while_it_is_replaced() {
    if !rustix::process::geteuid().is_root() {
        return;
    }
    for ends_with_kill in [false, true] {
        let fixture = Fixture::new();
        let mut serving = fixture.serve(&[]);
        let file = Arc::new(fixture.mountpoint().join("file"));
        let wanted = Arc::downgrade(&file);
        let writer = std::thread::spawn(move || {
            while let Some(file) = wanted.upgrade() {
                let _ = std::fs::write(&*file, "data");
            }
        });
        for _ in 0..3 {
            serving.kill().unwrap();
            serving.wait().unwrap();
            serving = fixture.serve(&[]);
        }
        drop(file);
        writer.join().unwrap();

        if ends_with_kill {
            serving.kill().unwrap();
            serving.wait().unwrap();
        }
        fixture.run("unmount", &["--force"]);
        assert!(!fixture.is_mounted());
        assert_eq!(std::fs::read_dir(fixture.mountpoint()).unwrap().count(), 0);
        serving.wait().unwrap();
    }
}

#[test]
fn the_commands_of_a_killed_run_or_sweep_end() {
    let stays = r#"echo $$ > "$PIDS"; exec sleep 100"#;
    let daemonizes = r#"setsid sleep 100 & echo $$ $! $PPID > "$PIDS"; wait"#;
    for (arguments, script) in
        [(&["run"][..], stays), (&["sweep", "--jobs", "1", "--check", "true"], daemonizes)]
    {
        let fixture = Fixture::new();
        let pids = fixture.path().join("pids");
        let mut command = Command::new(env!("CARGO_BIN_EXE_quotafs"));
        command.args(arguments).args(["--", "sh", "-c", script]).stderr(Stdio::null());
        let mut running = command.env("PIDS", &pids).env("TMPDIR", fixture.path()).spawn().unwrap();
        until("the command runs", || std::fs::read(&pids).is_ok_and(|pids| pids.ends_with(b"\n")));
        let watchdog = watchdog_of(&running);

        running.kill().unwrap();
        running.wait().unwrap();
        for id in std::fs::read_to_string(&pids).unwrap().split_whitespace() {
            let process = Pid::from_raw(id.parse().unwrap()).unwrap();
            until("the command has ended", || !is_running(process));
        }
        until("the watchdog has ended", || !is_running(watchdog));
    }
}

#[test]
fn no_signal_handler_runs_in_the_thread_that_has_its_own_descriptors() {
    let fixture = Fixture::new();
    let mut serving = fixture.serve(&[]);
    let threads = std::fs::read_dir(format!("/proc/{}/task", serving.id())).unwrap();
    let mut statuses = threads.filter_map(|it| std::fs::read_to_string(it.ok()?.path().join("status")).ok());
    let status = statuses.find(|it| it.starts_with("Name:\tquotafs-watch\n")).unwrap();
    fixture.run("unmount", &[]);
    serving.wait().unwrap();

    let blocked = status.lines().find_map(|line| line.strip_prefix("SigBlk:\t")).unwrap();
    let blocked = u64::from_str_radix(blocked, 16).unwrap();
    for signal in [Signal::CHILD, Signal::INT, Signal::TERM] {
        assert_ne!(blocked & (1 << (signal.as_raw() - 1)), 0, "{signal:?}");
    }
}

#[test]
fn the_watchdog_has_a_command_line_of_its_own() {
    let fixture = Fixture::new();
    let mut serving = fixture.serve(&[]);
    let command_line =
        std::fs::read_to_string(format!("/proc/{}/cmdline", watchdog_of(&serving).as_raw_pid()));
    assert_eq!(command_line.unwrap().trim_end_matches('\0'), "fuse-watchdog");
    fixture.run("unmount", &[]);
    serving.wait().unwrap();
}

#[test]
fn no_signal_leaves_the_server_or_a_hung_reader_blocked() {
    for signal in [Signal::KILL, Signal::USR1, Signal::INT, Signal::HUP] {
        let fixture = Fixture::new();
        let mut serving = fixture.serve(&[]);
        let watchdog = watchdog_of(&serving);
        let reader = block_an_invalidation(&fixture);

        // A service manager sends its signal to every process of the service.
        if signal != Signal::KILL {
            kill_process(watchdog, signal).unwrap();
        }
        kill_process(Pid::from_child(&serving), signal).unwrap();
        until("the server has ended", || serving.try_wait().unwrap().is_some());
        until("the read has returned", || reader.is_finished());
        until("the watchdog has ended", || !is_running(watchdog));

        let is_handled = [Signal::INT, Signal::HUP].contains(&signal);
        assert_eq!(reader.join().unwrap().is_ok(), is_handled, "{signal:?}");
        assert_eq!(fixture.is_mounted(), !is_handled, "{signal:?}");
    }
}

/// Starts a read that hangs with a locked page, and changes the rules. The server's thread that invalidates the page
/// then waits for the server's own reply.
fn block_an_invalidation(fixture: &Fixture) -> JoinHandle<std::io::Result<usize>> {
    std::fs::write(fixture.mountpoint().join("file"), [1; 8192]).unwrap();
    let file = std::fs::File::open(fixture.mountpoint().join("file")).unwrap();
    fixture.run("fault", &["add", "stuck", "--hang", "--on", "read"]);
    let reader = std::thread::spawn(move || file.read_at(&mut [0; 1], 0));
    until("the read hangs", || fixture.run("events", &[]).contains("stuck"));
    fixture.run("fault", &["add", "slow", "--delay-ms", "1", "--on", "write"]);
    reader
}

fn watchdog_of(server: &Child) -> Pid {
    let name_and_parent = format!("(fuse-watchdog) S {} ", server.id());
    let mut found = None;
    until("the watchdog waits", || {
        let processes = std::fs::read_dir("/proc").unwrap().flatten();
        let mut stats = processes.filter_map(|entry| std::fs::read_to_string(entry.path().join("stat")).ok());
        found = stats.find(|stat| stat.contains(&name_and_parent));
        found.is_some()
    });
    Pid::from_raw(found.unwrap().split(' ').next().unwrap().parse().unwrap()).unwrap()
}

fn is_running(process: Pid) -> bool {
    std::fs::read_to_string(format!("/proc/{}/stat", process.as_raw_pid()))
        .is_ok_and(|stat| !stat.contains(") Z "))
}

fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !condition() {
        assert!(Instant::now() < deadline, "waited in vain until {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}
