//! Tests per-directory quotas, which make a directory in a mount behave like a separate disk.

use std::io::Write as _;
use std::path::Path;

use quotafs::quota::{Limits, WhenFull};
use quotafs::volume::Volume;
use quotafs::{KIB, QuotaDir};

fn limits(bytes: u64) -> Option<Limits> {
    Some(Limits { bytes: Some(bytes), ..Limits::default() })
}

fn disk() -> QuotaDir {
    let disk = QuotaDir::builder().quota(256 * KIB).build().unwrap();
    std::fs::create_dir_all(disk.path().join("a/inner")).unwrap();
    std::fs::create_dir(disk.path().join("b")).unwrap();
    disk
}

#[test]
fn a_directory_is_full_at_its_own_limit_and_at_those_above() {
    let disk = disk();
    std::fs::write(disk.path().join("a/before"), vec![1; 10 << 10]).unwrap();
    disk.set_directory_limits("a", limits(64 * KIB)).unwrap();
    disk.set_directory_limits("a/inner", limits(128 * KIB)).unwrap();
    let full = std::fs::write(disk.path().join("a/inner/file"), vec![1; 64 << 10]).unwrap_err();
    assert_eq!(full.raw_os_error(), Some(libc::ENOSPC));
    std::fs::write(disk.path().join("b/file"), vec![1; 150 << 10]).unwrap();

    let space = |path: &str| {
        let space = rustix::fs::statvfs(disk.path().join(path)).unwrap();
        (space.f_blocks * space.f_frsize / KIB, space.f_bavail * space.f_frsize / KIB)
    };
    assert_eq!(space(""), (256, 256 - 64 - 152));
    assert_eq!(space("a"), (64, 0));
    assert_eq!(space("a/inner"), (128, 0), "what the quotas above leave is less than its own");
    assert_eq!(space("b"), space(""));
    assert_eq!(disk.verify().unwrap().drifts, []);

    disk.set_directory_limits("a", None).unwrap();
    assert_eq!(space("a/inner"), (128, 40));
    assert_eq!(disk.verify().unwrap().drifts, []);
}

#[test]
fn renames_and_links_across_a_directory_quota_fail_with_exdev() {
    let disk = disk();
    let path = |name: &str| disk.path().join(name);
    std::fs::write(path("a/file"), "data").unwrap();
    disk.set_directory_limits("a", limits(64 * KIB)).unwrap();
    for crossed in
        [std::fs::rename(path("a/file"), path("b/file")), std::fs::hard_link(path("a/file"), path("link"))]
    {
        assert_eq!(crossed.unwrap_err().raw_os_error(), Some(libc::EXDEV));
    }
    std::fs::rename(path("a/file"), path("a/inner/file")).unwrap();
    std::fs::rename(path("a"), path("b/moved")).unwrap();
    let status = disk.status().unwrap();
    assert_eq!(status.directories[0].path, Path::new("b/moved"), "the limits go where the directory goes");
    std::fs::remove_dir_all(path("b/moved")).unwrap();
    assert!(disk.status().unwrap().directories.is_empty());
    assert_eq!(disk.status().unwrap().mount.used_inodes, 2);
}

#[test]
fn an_open_file_counts_against_the_mount_after_its_directory_is_deleted() {
    for is_replaced_by_rename in [false, true] {
        let disk = disk();
        let path = |name: &str| disk.path().join(name);
        disk.set_directory_limits("a", limits(64 * KIB)).unwrap();
        disk.set_directory_limits("a/inner", limits(32 * KIB)).unwrap();
        let mut file = std::fs::File::create(path("a/inner/file")).unwrap();
        file.write_all(&vec![1; 16 << 10]).unwrap();

        std::fs::remove_dir_all(path("a/inner")).unwrap();
        if is_replaced_by_rename {
            std::fs::rename(path("b"), path("a")).unwrap();
        } else {
            std::fs::remove_dir(path("a")).unwrap();
        }
        file.write_all(&vec![1; 240 << 10]).unwrap();
        assert_eq!(file.write_all(&[1]).unwrap_err().raw_os_error(), Some(libc::ENOSPC));
        assert_eq!(disk.verify().unwrap().drifts, []);

        drop(file);
        let mount = disk.status().unwrap().mount;
        assert_eq!((mount.used_bytes, mount.used_inodes), (0, 2));
    }
}

#[test]
fn a_new_enclosing_quota_counts_the_deleted_open_files_of_a_nested_one() {
    let disk = disk();
    let path = disk.path().join("a/inner/file");
    disk.set_directory_limits("a/inner", limits(32 * KIB)).unwrap();
    let mut file = std::fs::File::create(&path).unwrap();
    file.write_all(&vec![1; 16 << 10]).unwrap();
    std::fs::remove_file(path).unwrap();
    std::fs::write(disk.path().join("a/other"), vec![1; 8 << 10]).unwrap();

    disk.set_directory_limits("a", limits(64 * KIB)).unwrap();
    let usage = || {
        let directories = disk.status().unwrap().directories;
        let outer = directories.iter().find(|directory| directory.path == Path::new("a")).unwrap();
        (outer.used_bytes / KIB, outer.used_inodes)
    };
    assert_eq!(usage(), (24, 4));
    drop(file);
    assert_eq!(usage(), (8, 3));
}

#[test]
fn a_hard_link_from_outside_prevents_a_directory_quota() {
    let disk = disk();
    std::fs::write(disk.path().join("a/file"), "data").unwrap();
    std::fs::hard_link(disk.path().join("a/file"), disk.path().join("b/link")).unwrap();
    let refused = disk.set_directory_limits("a", limits(64 * KIB)).unwrap_err().to_string();
    assert!(refused.starts_with("a/file has hard links outside"), "{refused}");
    for outside in ["..", "/", "missing", "b/link"] {
        let refused = disk.set_directory_limits(outside, limits(64 * KIB)).unwrap_err().to_string();
        assert!(refused.contains("is not a directory in the mount"), "{refused}");
    }
}

#[test]
fn directory_limits_survive_a_restart() {
    let disk = disk();
    let edquot = Limits { bytes: Some(8 * KIB), when_full: WhenFull::Edquot, ..Limits::default() };
    disk.set_directory_limits("a", Some(edquot)).unwrap();
    let full = std::fs::write(disk.path().join("a/file"), vec![1; 9 << 10]).unwrap_err();
    assert_eq!(full.raw_os_error(), Some(libc::EDQUOT));

    // Opening the backing directory again simulates a restart.
    let again = Volume::open(disk.volume().root(), Limits::default(), &mut |_| ()).unwrap();
    assert_eq!(again.directory_limits(Path::new("a")).unwrap(), Some(edquot));
    let (now, then) = (&again.status().unwrap().directories[0], &disk.status().unwrap().directories[0]);
    assert_eq!((now.used_bytes, now.used_inodes), (then.used_bytes, then.used_inodes));
}
