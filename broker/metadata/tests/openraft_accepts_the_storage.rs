//! openraft's own test suite passes on the log, the vote and the snapshots.

use metadata::quorum::{Folder, LogStore, MetadataLog, StateMachine, Types};
use openraft::StorageError;
use openraft::testing::{StoreBuilder, Suite};
use tempfile::TempDir;

struct Stores;

impl StoreBuilder<Types, LogStore, StateMachine, TempDir> for Stores {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<u64>> {
        let directory = tempfile::tempdir().unwrap();
        let log = LogStore::open(&Folder::new(directory.path()), 1 << 16).unwrap();
        let machine =
            StateMachine::open(&Folder::new(directory.path()), 1 << 16, MetadataLog::default()).unwrap();
        Ok((directory, log, machine))
    }
}

#[test]
fn openraft_accepts_the_storage() {
    Suite::test_all(Stores).unwrap();
}
