//! Quorum files of every format version load without data loss, and `verify` detects corruption in them.
//!
//! Each fixture holds the files of a single-voter quorum whose process was killed. The snapshot contains the topic
//! `before`, and the log contains the topics `after` and `last`. Preallocated zeros and outdated entries were trimmed
//! from the files.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use std::{fs, io};

use bytes::Bytes;
use directory_lock::DirectoryLock;
use metadata::quorum::{
    CallError, Disk, DiskFile, Folder, Member, QuorumConfig, StartError, Transport, Voter, verify,
};
use tempfile::TempDir;
use wire::ids::{BrokerId, QUORUM_DIRECTORY};

const VERSIONS: [u8; 2] = [1, 2];

struct NoPeers;

impl Transport for NoPeers {
    async fn call(&self, _: BrokerId, _: &Voter, _: Bytes) -> Result<Bytes, CallError> {
        Err(CallError::Unreachable(io::ErrorKind::ConnectionRefused.into()))
    }
}

/// Wraps a disk or file so that it cannot grow, and simulates a process kill after a set number of writes.
struct Full<T>(T, Arc<AtomicI64>);

impl Disk for Full<Folder> {
    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(Full(self.0.open(name)?, Arc::clone(&self.1))))
    }
}

impl DiskFile for Full<Box<dyn DiskFile>> {
    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }

    fn read_at(&self, bytes: &mut [u8], at: u64) -> io::Result<()> {
        self.0.read_at(bytes, at)
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        let is_alive = self.1.fetch_sub(1, Ordering::Relaxed) > 0;
        if is_alive && at + bytes.len() as u64 <= self.length()? {
            self.0.write_at(bytes, at)
        } else {
            Err(io::ErrorKind::StorageFull.into())
        }
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

fn fixture(version: u8) -> (TempDir, Folder) {
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join(QUORUM_DIRECTORY);
    fs::create_dir(&directory).unwrap();
    for file in
        fs::read_dir(format!("{}/tests/fixtures/quorum-v{version}", env!("CARGO_MANIFEST_DIR"))).unwrap()
    {
        let file = file.unwrap();
        let mut bytes = fs::read(file.path()).unwrap();
        bytes.resize(64 << 10, 0);
        fs::write(directory.join(file.file_name()), bytes).unwrap();
    }
    let folder = Folder::locked(DirectoryLock::acquire(parent.path()).unwrap()).unwrap();
    (parent, folder)
}

async fn start(folder: &Folder, writes: i64) -> Result<Arc<Member>, StartError> {
    let disk = Arc::new(Full(folder.clone(), Arc::new(writes.into())));
    let config = QuorumConfig {
        id: BrokerId(1),
        disk,
        file_bytes: 32 << 10,
        heartbeat: Duration::from_millis(100),
        seed: 0,
    };
    Member::start(config, BTreeMap::new(), NoPeers).await
}

async fn assert_whole(folder: &Folder) {
    let member = start(folder, i64::MAX).await.unwrap();
    member.leadership().wait_for(|leadership| leadership.active).await.unwrap();
    let image = Arc::clone(&member.log().committed().borrow().image);
    assert!(["before", "after", "last"].iter().all(|topic| image.topic(topic).is_some()));
    member.stop().await;
    assert_eq!(verify(folder.directory()), []);
}

#[tokio::test]
async fn every_version_opens_on_a_full_disk_after_a_kill_at_any_write() {
    for version in VERSIONS {
        for writes in 0.. {
            let (_parent, folder) = fixture(version);
            assert_eq!(verify(folder.directory()), []);
            let started = start(&folder, writes).await;
            if let Ok(member) = &started {
                member.stop().await;
            }
            assert_whole(&folder).await;
            if started.is_ok() {
                break;
            }
        }
    }
}

fn flip(bytes: &mut [u8], text: &str) {
    let at = bytes.windows(text.len()).rposition(|window| window == text.as_bytes()).unwrap();
    bytes[at] ^= 1;
}

#[tokio::test]
async fn damage_is_an_error_that_names_the_file() {
    type Edit = fn(&mut Vec<u8>);
    let cases: [(&str, Edit, &str); 9] = [
        ("log.0", |bytes| flip(bytes, "after"), "is damaged at byte"),
        ("log.0", |bytes| flip(bytes, "last"), "is damaged at byte"),
        ("log.0", |bytes| bytes[4100..4200].fill(0), "is damaged at byte"),
        ("log.0", |bytes| bytes.truncate(4200), "is damaged at byte"),
        ("log.0", |bytes| bytes[..4096].fill(0), "has no valid header"),
        ("log.0", Vec::clear, "is missing or empty"),
        ("log.0", |bytes| bytes[7] = b'9', "format version 9"),
        ("vote.0", |bytes| bytes[4096] ^= 1, "fails its checksum"),
        ("snapshot.1", |bytes| flip(bytes, "before"), "snapshot.1"),
    ];
    for version in VERSIONS {
        for (name, edit, expected) in cases {
            let (_parent, folder) = fixture(version);
            let path = folder.directory().join(name);
            let mut bytes = fs::read(&path).unwrap();
            edit(&mut bytes);
            fs::write(&path, &bytes).unwrap();
            let files: Vec<_> = verify(folder.directory()).into_iter().map(|problem| problem.file).collect();
            assert_eq!(files, [path.as_path()], "version {version}: {expected}");
            let error = start(&folder, i64::MAX).await.err().unwrap().to_string();
            assert!(error.contains(name) && error.contains(expected), "version {version}: {error}");
            assert!(fs::read(&path).unwrap() == bytes);
        }
    }
}
