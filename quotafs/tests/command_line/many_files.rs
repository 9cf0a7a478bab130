//! A mount with very many files.

use std::path::Path;

use rustix::process::{Pid, Signal, kill_process};

use super::daemon::Fixture;

const FILES: usize = 1_000_000;
/// The maximum resident memory that quotafs may use while the kernel caches a million inodes.
const RESIDENT_KIB_MAX: u64 = 512 << 10;

fn resident_kib(process: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.trim().trim_end_matches(" kB").parse().unwrap()
}

fn each_path(root: &Path, mut visit: impl FnMut(&Path)) {
    for folder in 0..FILES / 1000 {
        let folder = root.join(folder.to_string());
        (0..1000).for_each(|file| visit(&folder.join(file.to_string())));
    }
}

#[test]
#[ignore = "long"]
fn soak_a_million_files_fit_into_half_a_gibibyte() {
    let fixture = Fixture::new();
    for folder in 0..FILES / 1000 {
        std::fs::create_dir(fixture.backing().join(folder.to_string())).unwrap();
    }
    each_path(&fixture.backing(), |path| drop(std::fs::File::create(path).unwrap()));
    let mut serving = fixture.serve(&["--quota", "16GiB"]);
    each_path(&fixture.mountpoint(), |path| assert!(std::fs::metadata(path).unwrap().is_file()));
    let resident = resident_kib(serving.id());
    assert_eq!(fixture.json("status", &[])["mount"]["used_inodes"], FILES + FILES / 1000 + 1);
    kill_process(Pid::from_child(&serving), Signal::TERM).unwrap();
    assert!(serving.wait().unwrap().success());
    assert!(resident <= RESIDENT_KIB_MAX, "{resident} KiB");
}
