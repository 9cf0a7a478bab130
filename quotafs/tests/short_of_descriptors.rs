//! Tests how quotafs behaves when its process runs out of file descriptors.

#![allow(clippy::panic, clippy::unwrap_used, reason = "a test that fails may panic")]

use std::ffi::OsStr;
use std::fs::File;

use quotafs::quota::Limits;
use quotafs::volume::{InodeId, New, Owner, Volume};
use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

#[test]
fn a_create_that_runs_out_of_descriptors_leaves_no_entry_or_charge() {
    let backing = tempfile::tempdir().unwrap();
    let volume = Volume::open(backing.path(), Limits::default(), &mut |_| ()).unwrap();
    setrlimit(Resource::Nofile, Rlimit { current: Some(64), ..getrlimit(Resource::Nofile) }).unwrap();
    let taken: Vec<_> = std::iter::from_fn(|| File::open("/dev/null").ok()).collect();
    let make = |name: &str, new| volume.make(InodeId::ROOT, OsStr::new(name), &new, Owner::default());
    for new in [New::Directory(0o755), New::Node(libc::S_IFREG | 0o644, 0), New::Symlink("target".into())] {
        assert_eq!(make("new", new).unwrap_err(), Errno::MFILE);
    }
    drop(taken);
    assert!(std::fs::read_dir(backing.path()).unwrap().next().is_none());
    make("new", New::Directory(0o755)).unwrap();
    assert_eq!(volume.status().unwrap().mount.used_inodes, 2);
    assert_eq!(volume.verify().unwrap().drifts, []);
}
