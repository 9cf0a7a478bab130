//! Setting an ACL changes a file's mode as `chmod(2)` does.

use std::fs::Permissions;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};

use quotafs::QuotaDir;
use rustix::fs::{XattrFlags, fsetxattr};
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

#[test]
#[ignore = "needs root"]
fn an_acl_clears_setgid_unless_its_setter_is_in_the_group() {
    let disk = QuotaDir::builder().build().unwrap();
    for (group, mode) in [(GROUP, 0o2750), (GROUP + 1, 0o750)] {
        let path = disk.path().join(group.to_string());
        let file = std::fs::File::create(&path).unwrap();
        chown(&path, Some(OWNER), Some(GROUP)).unwrap();
        file.set_permissions(Permissions::from_mode(0o2755)).unwrap();
        let set_as_owner = move || {
            set_thread_gid(Gid::from_raw(group)).unwrap();
            set_thread_uid(Uid::from_raw(OWNER)).unwrap();
            fsetxattr(&file, "system.posix_acl_access", &acl(), XattrFlags::empty()).unwrap();
        };
        std::thread::spawn(set_as_owner).join().unwrap();
        assert_eq!(path.metadata().unwrap().mode() & 0o7777, mode);
    }
}
