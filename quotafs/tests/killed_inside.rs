//! A process exits or is killed while using a mount that it serves itself.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::os::fd::OwnedFd;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use quotafs::QuotaDir;
use quotafs::fault::{Effect, Operation, Rule};

const DEADLINE: Duration = Duration::from_secs(60);
/// The environment variable that tells a re-executed test process where to create its mount.
const DIRECTORY_VARIABLE: &str = "QUOTAFS_TEST_STUCK_IN";

#[test]
fn a_process_that_is_killed_in_a_call_on_its_own_disk_ends_and_leaves_no_mount() {
    if let Some(directory) = std::env::var_os(DIRECTORY_VARIABLE) {
        let disk = QuotaDir::builder().parent(directory).build().unwrap();
        disk.faults().add(Rule::new("hang", Effect::Hang).on([Operation::Mkdir])).unwrap();
        return std::thread::scope(|threads| {
            threads.spawn(|| std::fs::create_dir(disk.path().join("never")));
            assert!(disk.faults().wait_for_hits("hang", 1, DEADLINE));
            println!("stuck");
            std::thread::park();
        });
    }

    let directory = tempfile::tempdir().unwrap();
    let mut process =
        in_child_process("a_process_that_is_killed_in_a_call_on_its_own_disk_ends_and_leaves_no_mount")
            .env(DIRECTORY_VARIABLE, directory.path())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
    let mut output = BufReader::new(process.stdout.take().unwrap()).lines();
    assert!(output.any(|line| line.unwrap().ends_with("stuck")));
    let is_mounted =
        || std::fs::read_to_string("/proc/mounts").unwrap().contains(directory.path().to_str().unwrap());
    assert!(is_mounted());

    process.kill().unwrap();
    until("the process has ended", || process.try_wait().unwrap().is_some());
    until("nothing is mounted", || !is_mounted());
    let home = std::fs::read_dir(directory.path()).unwrap().next().unwrap().unwrap().path();
    until("the mount point cannot take writes", || !home.join("mount").exists());
    directory.close().unwrap();
}

#[test]
fn a_process_that_leaves_a_file_open_on_its_own_disk_ends() {
    const LEAVES: &str = "QUOTAFS_TEST_LEAVES_OPEN_IN";
    if let Some(directory) = std::env::var_os(LEAVES) {
        // Reserve a low descriptor number for the file, so that at exit it is closed before the FUSE device is. If
        // the FUSE connection were still alive then, that close would wait forever for the server threads, which have
        // exited.
        let mut low = OwnedFd::from(File::open("/dev/null").unwrap());
        let disk = QuotaDir::builder().parent(directory).build().unwrap();
        let file = File::create(disk.path().join("open")).unwrap();
        rustix::io::dup2(file, &mut low).unwrap();
        drop(disk);
        assert!(rustix::io::write(&low, b"late").is_err());
        return std::mem::forget(low);
    }
    let directory = tempfile::tempdir().unwrap();
    let mut process = in_child_process("a_process_that_leaves_a_file_open_on_its_own_disk_ends")
        .env(LEAVES, directory.path())
        .spawn()
        .unwrap();
    until("the process has ended", || process.try_wait().unwrap().is_some());
    assert!(process.wait().unwrap().success());
    directory.close().unwrap();
}

/// A command that runs one of these tests in a child process.
fn in_child_process(test: &str) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--nocapture", "--exact", &format!("killed_inside::{test}")]);
    command
}

fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + DEADLINE;
    while !condition() {
        assert!(Instant::now() < deadline, "waited in vain until {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}
