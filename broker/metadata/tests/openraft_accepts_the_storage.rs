//! openraft's own test suite passes on the log, the vote and the snapshots.

use directory_lock::DirectoryLock;
use metadata::quorum::{Folder, LogStore, MetadataLog, StateMachine, Types};
use openraft::StorageError;
use openraft::testing::{StoreBuilder, Suite};
use tempfile::TempDir;

struct Stores;

impl StoreBuilder<Types, LogStore, StateMachine, TempDir> for Stores {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<u64>> {
        let directory = tempfile::tempdir().unwrap();
        let folder = Folder::locked(DirectoryLock::acquire(directory.path()).unwrap()).unwrap();
        folder.create().unwrap();
        let log = LogStore::open(&folder, 1 << 16).unwrap();
        let machine = StateMachine::open(&folder, 1 << 16, MetadataLog::default()).unwrap();
        Ok((directory, log, machine))
    }
}

#[test]
fn openraft_accepts_the_storage() {
    Suite::test_all(Stores).unwrap();
}
