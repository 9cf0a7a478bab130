//! Tests a log directory's state changes on filesystems that actually run out of space.

use std::io::IoSlice;
use std::path::Path;
use std::time::{Duration, Instant};

use quotafs::QuotaDir;
use quotafs::fault::{Effect, ErrorNumber, Operation, Rule};
use rustix::io::Errno;
use wire::ids::BrokerId;

use super::*;
use crate::FileError;
use crate::config::{BallastFailure, StorageConfig};
use crate::log::io::{self, DiskFile};

const MIB: u64 = 1024 * 1024;

fn config(ballast_failure: BallastFailure) -> StorageConfig {
    StorageConfig {
        cluster_id: Some("cluster".to_owned()),
        node_id: BrokerId(1),
        ballast_bytes: 4 * MIB,
        ballast_startup_failure: ballast_failure,
        ..StorageConfig::default()
    }
}

fn open(path: &Path, config: &StorageConfig) -> Result<Arc<LogDirectory>, OpenDirectoryError> {
    let statuses = Arc::new(Statuses::new(vec![DirectoryStatus::unknown(path)]));
    let locks = DirectoryLocks::acquire(&[path.to_owned()])?;
    LogDirectory::open(
        &locks,
        config,
        0,
        path,
        statuses,
        crate::log::Budgets::divide(&[path.to_owned()]).remove(0),
    )
    .map(Arc::new)
}

fn write(directory: &Arc<LogDirectory>, name: &str, bytes: u64) -> Result<(), DirectoryUnavailable> {
    directory.attempt(Access::Append, || {
        let file = DiskFile::create(directory.path.join(name))?;
        file.write_at(&mut [IoSlice::new(&vec![1; bytes as usize])], 0)
    })
}

fn fill(directory: &Arc<LogDirectory>) {
    for number in 0.. {
        if write(directory, &format!("filler-{number}"), MIB).is_err() {
            return;
        }
    }
}

fn wait_for_return(directory: &Arc<LogDirectory>) {
    let deadline = Instant::now() + Duration::from_secs(60);
    let mut backoff = ReturnBackoff::default();
    while !directory.try_return(&mut backoff, directory.refresh_space().unwrap()) {
        assert!(Instant::now() < deadline, "{:?} does not return", directory.state());
        std::thread::yield_now();
    }
}

#[test]
fn a_full_directory_saturates_gives_its_ballast_back_and_returns() {
    let disk = QuotaDir::builder().quota(32 * MIB).build().unwrap();
    let directory = open(disk.path(), &config(BallastFailure::Shutdown)).unwrap();
    assert_eq!(directory.state(), State::Online);
    fill(&directory);
    assert_eq!(directory.state(), State::Saturated);
    assert!(disk.status().unwrap().mount.free_bytes >= 4 * MIB);
    let refused = write(&directory, "more", 1).unwrap_err();
    assert!(refused.to_string().contains("filler"), "{refused}");
    directory
        .attempt(Access::Administer, || DiskFile::create(directory.path.join("small")).map(drop))
        .unwrap();

    assert!(!directory.try_return(&mut ReturnBackoff::default(), directory.refresh_space().unwrap()));
    disk.set_quota(64 * MIB).unwrap();
    wait_for_return(&directory);
    write(&directory, "more", MIB).unwrap();
    let status = directory.statuses.borrow()[0].clone();
    assert_eq!((status.saturated_count, status.relieved_count, status.ballast_bytes), (1, 1, 4 * MIB));
}

#[test]
fn a_directory_that_was_saturated_starts_saturated() {
    let disk = QuotaDir::builder().quota(32 * MIB).build().unwrap();
    fill(&open(disk.path(), &config(BallastFailure::Shutdown)).unwrap());
    let directory = open(disk.path(), &config(BallastFailure::Shutdown)).unwrap();
    assert_eq!(directory.state(), State::Saturated);
    disk.set_quota(64 * MIB).unwrap();
    wait_for_return(&directory);
    drop(directory);
    assert_eq!(open(disk.path(), &config(BallastFailure::Shutdown)).unwrap().state(), State::Online);
}

#[test]
fn a_directory_that_had_no_space_to_rename_its_ballast_starts_saturated() {
    let disk = QuotaDir::builder().quota(16 * MIB).build().unwrap();
    let directory = open(disk.path(), &config(BallastFailure::Shutdown)).unwrap();
    let no_space = Rule::new("no-space", Effect::Errno(ErrorNumber(Errno::NOSPC)));
    disk.faults().add(no_space.on([Operation::Rename])).unwrap();
    fill(&directory);
    drop(directory);
    std::fs::write(disk.path().join("more"), vec![1; 2 * MIB as usize]).unwrap();
    // There is no room for another marker either.
    disk.set_quota(disk.status().unwrap().mount.used_bytes).unwrap();
    let no_file = Rule::new("no-file", Effect::Errno(ErrorNumber(Errno::NOSPC)));
    disk.faults().add(no_file.on([Operation::Create])).unwrap();
    for _ in 0..2 {
        assert_eq!(open(disk.path(), &config(BallastFailure::Shutdown)).unwrap().state(), State::Saturated);
    }
    disk.faults().clear();
    let directory = open(disk.path(), &config(BallastFailure::Shutdown)).unwrap();
    disk.set_quota(64 * MIB).unwrap();
    wait_for_return(&directory);
}

#[test]
fn without_room_for_the_ballast_the_setting_decides() {
    let disk = QuotaDir::builder().quota(2 * MIB).build().unwrap();
    let error = open(disk.path(), &config(BallastFailure::Shutdown)).unwrap_err().to_string();
    let path = disk.path().display().to_string();
    assert!(error.contains(&path) && error.contains("4194304") && error.contains("are free"), "{error}");
    let directory = open(disk.path(), &config(BallastFailure::Saturate)).unwrap();
    assert_eq!(directory.state(), State::Saturated);
}

#[test]
fn a_full_directory_of_an_older_kafka_gets_its_id() {
    let disk = QuotaDir::builder().quota(8 * MIB).build().unwrap();
    std::fs::write(disk.path().join(".lock"), "").unwrap();
    std::fs::write(disk.path().join("meta.properties"), "cluster.id=cluster\nversion=1\nnode.id=1").unwrap();
    std::fs::write(disk.path().join("filler"), vec![1; 8 * MIB as usize]).unwrap_err();
    let refused = open(disk.path(), &config(BallastFailure::Shutdown)).unwrap_err();
    assert!(matches!(refused, OpenDirectoryError::Ballast { .. }), "{refused}");
    let directory = open(disk.path(), &config(BallastFailure::Saturate)).unwrap();
    assert_eq!(directory.state(), State::Saturated);
    let known = MetaProperties::read(disk.path()).unwrap().unwrap();
    assert_eq!((known.directory_id, known.node_id), (directory.id, BrokerId(1)));
}

#[test]
fn used_up_inodes_saturate() {
    let disk = QuotaDir::builder().quota(32 * MIB).inodes(100).build().unwrap();
    let directory = open(disk.path(), &config(BallastFailure::Shutdown)).unwrap();
    while write(&directory, &format!("file-{}", disk.path().read_dir().unwrap().count()), 0).is_ok() {}
    assert_eq!(directory.state(), State::Saturated);
}

#[test]
fn each_error_leads_to_its_state() {
    for (errno, full, expected) in [
        (Errno::IO, false, State::Offline),
        (Errno::IO, true, State::Saturated),
        (Errno::NOSPC, false, State::Offline),
        (Errno::NOSPC, true, State::Saturated),
        (Errno::DQUOT, false, State::Saturated),
        (Errno::ROFS, true, State::Offline),
    ] {
        let disk = QuotaDir::builder().quota(12 * MIB).build().unwrap();
        let directory = open(disk.path(), &config(BallastFailure::Shutdown)).unwrap();
        if full {
            std::fs::write(disk.path().join("filler"), vec![1; 12 * MIB as usize]).unwrap_err();
        }
        let error = || FileError::needing("write to", disk.path(), 4096)(errno.into());
        directory.attempt(Access::Append, || Err::<(), _>(error())).unwrap_err();
        assert_eq!(directory.state(), expected, "{errno:?}, full: {full}");
    }
}

#[test]
fn a_transient_enospc_is_retried() {
    let disk = QuotaDir::builder().quota(32 * MIB).build().unwrap();
    let directory = open(disk.path(), &config(BallastFailure::Shutdown)).unwrap();
    let mut errors = vec![FileError::needing("write to", disk.path(), 1)(Errno::NOSPC.into())];
    directory.attempt(Access::Append, || errors.pop().map_or(Ok(()), Err)).unwrap();
    assert_eq!(directory.state(), State::Online);
}

#[test]
fn a_sync_that_found_no_space_is_not_tried_again() {
    let dir = tempfile::tempdir().unwrap();
    let directory = open(dir.path(), &config(BallastFailure::Shutdown)).unwrap();
    let mut errors = vec![FileError::of(io::SYNC, dir.path())(Errno::NOSPC.into())];
    directory.attempt(Access::Administer, || errors.pop().map_or(Ok(()), Err)).unwrap_err();
    assert_eq!(directory.state(), State::Offline);
}

#[test]
fn a_directory_of_another_cluster_is_refused_by_name() {
    let dir = tempfile::tempdir().unwrap();
    drop(open(dir.path(), &config(BallastFailure::Shutdown)).unwrap());
    let other = StorageConfig { cluster_id: Some("other".to_owned()), ..config(BallastFailure::Shutdown) };
    let error = open(dir.path(), &other).unwrap_err().to_string();
    assert!(error.contains("meta.properties has cluster.id=cluster, but this broker has other"), "{error}");
}

#[test]
fn a_new_directory_that_is_full_starts_as_its_setting_says_and_gets_its_id_later() {
    let disk = QuotaDir::builder().quota(8 * MIB).build().unwrap();
    std::fs::write(disk.path().join("filler"), vec![1; 9 * MIB as usize]).unwrap_err();
    let refused = open(disk.path(), &config(BallastFailure::Shutdown)).unwrap_err();
    assert!(matches!(refused, OpenDirectoryError::Ballast { .. }), "{refused}");
    let directory = open(disk.path(), &config(BallastFailure::Saturate)).unwrap();
    assert_eq!(directory.state(), State::Saturated);
    assert!(directory.id.is_some());
    disk.set_quota(64 * MIB).unwrap();
    wait_for_return(&directory);
    assert_eq!(MetaProperties::read(disk.path()).unwrap().unwrap().directory_id, directory.id);
}
