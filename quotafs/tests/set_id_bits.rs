//! The calls that clear a file's setuid and setgid bits, as on a local disk.

use std::fs::{File, Permissions};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::process::Command;

use quotafs::QuotaDir;
use rustix::fs::{
    AtFlags, FallocateFlags, StatxFlags, XattrFlags, copy_file_range, fallocate, fsetxattr, statx,
};
use rustix::thread::{Gid, Uid, set_thread_gid, set_thread_uid};

const OWNER: u32 = 4_000;
const GROUP: u32 = 4_001;

/// The attribute value for `u::rwx,g::r-x,o::---`.
fn acl() -> Vec<u8> {
    let entries = [(0x01_u16, 7_u16), (0x04, 5), (0x20, 0)];
    let entry = |(tag, permissions): (u16, u16)| {
        [&tag.to_le_bytes()[..], &permissions.to_le_bytes(), &[0xff; 4]].concat()
    };
    2_u32.to_le_bytes().into_iter().chain(entries.into_iter().flat_map(entry)).collect()
}

/// Gives the file a mode, has its owner make a call as a member of `group`, and returns the mode afterwards.
fn mode_after(file: &File, mode: u32, group: u32, call: impl FnOnce() + Send) -> u32 {
    fchown(file, Some(OWNER), Some(GROUP)).unwrap();
    file.set_permissions(Permissions::from_mode(mode)).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            set_thread_gid(Gid::from_raw(group)).unwrap();
            set_thread_uid(Uid::from_raw(OWNER)).unwrap();
            call();
        });
    });
    // Asking for more than the mode would refresh the kernel's cache of it.
    u32::from(statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::MODE).unwrap().stx_mode) & 0o7777
}

#[test]
#[ignore = "needs root"]
fn only_an_access_acl_from_outside_the_group_clears_setgid() {
    let disk = QuotaDir::builder().build().unwrap();
    for (name, group, mode) in [
        ("system.posix_acl_access", GROUP, 0o2750),
        ("system.posix_acl_access", GROUP + 1, 0o750),
        ("system.posix_acl_default", GROUP + 1, 0o2755),
    ] {
        let path = disk.path().join(format!("{name}-{group}"));
        std::fs::create_dir(&path).unwrap();
        let directory = File::open(&path).unwrap();
        let set = || fsetxattr(&directory, name, &acl(), XattrFlags::empty()).unwrap();
        assert_eq!(mode_after(&directory, 0o2755, group, set), mode, "{name} from group {group}");
    }
}

#[test]
#[ignore = "needs root"]
fn a_write_an_allocation_and_a_copy_clear_both_bits() {
    let disk = QuotaDir::builder().build().unwrap();
    std::fs::write(disk.path().join("source"), "data").unwrap();
    let source = File::open(disk.path().join("source")).unwrap();
    let file = File::create_new(disk.path().join("program")).unwrap();

    let write = || file.write_all_at(b"data", 0).unwrap();
    assert_eq!(mode_after(&file, 0o6755, GROUP, write), 0o755);
    let allocate = || fallocate(&file, FallocateFlags::empty(), 0, 4096).unwrap();
    assert_eq!(mode_after(&file, 0o6755, GROUP, allocate), 0o755);
    let copy = || assert_eq!(copy_file_range(&source, None, &file, None, 4), Ok(4));
    assert_eq!(mode_after(&file, 0o6755, GROUP, copy), 0o755);
}

#[test]
#[ignore = "needs root"]
fn a_direct_write_that_fails_in_its_middle_clears_both_bits() {
    let backing = QuotaDir::builder().quota(4096).build().unwrap();
    let disk = QuotaDir::builder().parent(backing.path()).build().unwrap();
    let mut options = File::options();
    let file = options
        .write(true)
        .create(true)
        .custom_flags(libc::O_DIRECT)
        .open(disk.path().join("program"))
        .unwrap();
    let write = || assert_eq!(file.write_at(&[1; 8192], 0).unwrap_err().raw_os_error(), Some(libc::ENOSPC));
    assert_eq!(mode_after(&file, 0o6755, GROUP, write), 0o755);
}

#[test]
#[ignore = "needs root"]
fn an_allocation_keeps_the_bits_for_the_same_callers_as_a_write() {
    let disk = QuotaDir::builder().build().unwrap();
    let file = File::create_new(disk.path().join("program")).unwrap();
    // The kernel decides for a write.
    for caller in ["env", "setpriv --bounding-set -fsetid", "unshare --map-root-user"] {
        let modes =
            ["dd if=/dev/zero count=1 status=none conv=notrunc of=program", "fallocate -l 4096 program"].map(
                |call| {
                    file.set_permissions(Permissions::from_mode(0o6755)).unwrap();
                    assert!(
                        Command::new("sh")
                            .args(["-c", &format!("{caller} {call}")])
                            .current_dir(disk.path())
                            .status()
                            .unwrap()
                            .success()
                    );
                    file.metadata().unwrap().permissions().mode()
                },
            );
        assert_eq!(modes[0], modes[1], "{caller}");
    }
}
