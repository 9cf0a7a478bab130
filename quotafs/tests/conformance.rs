//! Runs third-party test suites on a mount. Install them with `cargo install pjdfstest fsx`.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use quotafs::{MIB, QuotaDir};

/// The pjdfstest configuration. It enables every feature that works on Linux without a remount, and names test users
/// that exist on every Linux system.
const PJDFSTEST: &str = r#"
[features]
posix_fallocate = {}
rename_ctime = {}
utimensat = {}
utime_now = {}
[settings]
naptime = 0.01
[dummy_auth]
entries = [["nobody", "nogroup"], ["daemon", "daemon"]]
"#;

/// An fsx configuration that runs every supported operation on one file.
const FSX_ALL: &str = "flen = 1048576
[weights]
close_open = 1.0
invalidate = 1.0
mapread = 10.0
mapwrite = 10.0
read = 10.0
write = 10.0
truncate = 5.0
fsync = 0.1
fdatasync = 0.1
posix_fallocate = 3.0
punch_hole = 5.0
sendfile = 3.0
posix_fadvise = 1.0
copy_file_range = 5.0
";

/// An fsx configuration with only the operations that need no new space in a fully allocated file.
const FSX_OVERWRITE: &str = "flen = 1048576
blockmode = true
[weights]
invalidate = 1.0
mapread = 10.0
mapwrite = 10.0
read = 10.0
write = 10.0
truncate = 0.0
fsync = 0.1
sendfile = 3.0
";

/// Runs fsx on `file`, keeping its configuration and artifacts outside the mount.
#[track_caller]
fn fsx_passes(configuration: &str, file: &Path, seed: u32) {
    let directory = tempfile::tempdir().unwrap();
    let settings = directory.path().join("fsx.toml");
    std::fs::write(&settings, configuration).unwrap();
    let mut command = Command::new("fsx");
    command.args(["-q", "-N", "20000", "-S", &seed.to_string(), "-P"]).arg(directory.path());
    passes(command.arg("-f").arg(settings).arg(file));
}

#[track_caller]
fn passes(command: &mut Command) {
    let output = command.stdin(Stdio::null()).output();
    let output =
        output.unwrap_or_else(|error| panic!("{command:?}: {error}: `cargo install pjdfstest fsx` first"));
    let (said, error) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{command:?}\n{said}\n{error}");
}

#[test]
#[ignore = "long, and needs root"]
fn soak_pjdfstest_passes() {
    let (disk, other, settings) =
        (QuotaDir::builder().build().unwrap(), tempfile::tempdir().unwrap(), "pjdfstest.toml");
    let settings = other.path().join(settings);
    std::fs::write(&settings, PJDFSTEST).unwrap();
    // pjdfstest's unprivileged users need access to these directories.
    for path in [disk.path(), disk.path().parent().unwrap(), other.path()] {
        std::fs::set_permissions(path, PermissionsExt::from_mode(0o777)).unwrap();
    }
    let mut command = Command::new("pjdfstest");
    passes(command.arg("-c").arg(settings).arg("-p").arg(disk.path()).arg("-s").arg(other.path()));
    assert_eq!(disk.verify().unwrap().drifts, []);
}

#[test]
#[ignore = "long"]
fn soak_fsx_passes_where_its_file_just_fits() {
    let disk = QuotaDir::builder().quota(MIB).build().unwrap();
    for seed in 1..=5 {
        fsx_passes(FSX_ALL, &disk.path().join(seed.to_string()), seed);
        assert_eq!(disk.verify().unwrap().drifts, []);
        std::fs::remove_file(disk.path().join(seed.to_string())).unwrap();
    }
}

#[test]
#[ignore = "long"]
fn soak_fsx_overwrites_a_full_disk_while_its_quota_moves() {
    let disk = QuotaDir::builder().quota(MIB).build().unwrap();
    let (file, done) = (disk.path().join("file"), AtomicBool::new(false));
    std::fs::write(&file, vec![0; MIB as usize]).unwrap();
    std::thread::scope(|threads| {
        threads.spawn(|| {
            for quota in [MIB / 2, MIB, MIB / 256].into_iter().cycle() {
                if done.load(Ordering::Acquire) {
                    break;
                }
                disk.set_quota(quota).unwrap();
                std::thread::yield_now();
            }
        });
        let outcome =
            std::panic::catch_unwind(|| (1..=5).for_each(|seed| fsx_passes(FSX_OVERWRITE, &file, seed)));
        done.store(true, Ordering::Release);
        outcome.unwrap();
    });
    assert_eq!(disk.verify().unwrap().drifts, []);
}
