//! A node's metadata directory, and the locks that keep the node from starting during a migration.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use directory_lock::{DirectoryLock, LockError};
use metadata::quorum::migration::{Owner, SavedLog};
use metadata::quorum::{Folder, Voter};
use storage::{DirectoryLocks, MetaProperties};
use uuid::Uuid;
use wire::ids::{BrokerId, QUORUM_DIRECTORY};

use super::MoveError;
use crate::config::{BrokerConfig, NodeConfig, log_dirs, metadata_dir};

/// The directories and voters in a node's configuration.
#[derive(Debug)]
pub(crate) struct MetadataDirectory {
    pub(crate) node_id: BrokerId,
    pub(crate) path: PathBuf,
    /// The `__cluster_metadata-0` subdirectory.
    pub(crate) quorum: PathBuf,
    /// The broker's log directories; empty on a controller-only node.
    pub(crate) log_dirs: Vec<PathBuf>,
    /// The voters in `controller.quorum.voters`; empty for a dynamic quorum.
    pub(crate) static_voters: BTreeMap<BrokerId, Voter>,
}

impl MetadataDirectory {
    pub(crate) fn of(config: &BrokerConfig, node: &NodeConfig) -> Self {
        let listener = node.controller_listeners.first().map(|it| it.listener.clone()).unwrap_or_default();
        let voters = node.voters.iter().filter_map(|voter| {
            let (host, port) = wire::address::split(&voter.address)?;
            let listener = listener.clone();
            let host = host.to_owned();
            Some((BrokerId(voter.id), Voter { directory: Uuid::nil(), listener, host, port }))
        });
        Self {
            node_id: BrokerId(config.node_id),
            path: metadata_dir(config),
            quorum: metadata_dir(config).join(QUORUM_DIRECTORY),
            log_dirs: if node.is_broker { log_dirs(config) } else { Vec::new() },
            static_voters: voters.collect(),
        }
    }

    pub(crate) fn owner(&self) -> Option<Owner> {
        Owner::of(&self.quorum)
    }

    pub(crate) fn read(&self) -> Result<SavedLog, MoveError> {
        let identity = self.identity()?;
        let identity =
            (identity.cluster_id.as_str(), self.node_id, identity.directory_id.unwrap_or_default());
        Ok(SavedLog::read(&self.quorum, identity, &self.static_voters)?)
    }

    /// The log directories that a migration may modify: those whose `meta.properties` names this node. Fails if a
    /// directory belongs to another node or cluster, and skips those without a readable `meta.properties`.
    pub(crate) fn verified_log_dirs(&self) -> Result<Vec<&Path>, MoveError> {
        let expected = self.identity()?.cluster_id;
        let mut verified = Vec::new();
        for path in &self.log_dirs {
            let Ok(Some(identity)) = MetaProperties::read(path) else { continue };
            if identity.cluster_id != expected {
                let path = path.clone();
                let found = identity.cluster_id;
                return Err(MoveError::OtherCluster { path, found, expected });
            }
            self.check_node(path, &identity)?;
            verified.push(path.as_path());
        }
        Ok(verified)
    }

    fn identity(&self) -> Result<MetaProperties, MoveError> {
        let identity =
            MetaProperties::read(&self.path)?.ok_or_else(|| MoveError::Unformatted(self.path.clone()))?;
        self.check_node(&self.path, &identity)?;
        Ok(identity)
    }

    fn check_node(&self, path: &Path, identity: &MetaProperties) -> Result<(), MoveError> {
        if identity.node_id != self.node_id {
            let path = path.to_owned();
            let found = identity.node_id;
            return Err(MoveError::OtherNode { path, found, configured: self.node_id });
        }
        Ok(())
    }
}

/// A stopped node whose directories are locked, so that no other process can use them.
#[derive(Debug)]
pub(crate) struct Stopped {
    pub(crate) directory: MetadataDirectory,
    pub(crate) folder: Folder,
    _log_dirs: Vec<DirectoryLock>,
}

impl Stopped {
    pub(crate) fn new(directory: MetadataDirectory, locks: &DirectoryLocks) -> Result<Self, MoveError> {
        directory.identity()?;
        let folder = Folder::locked(locks.get(&directory.path)?)?;
        // A migration changes only the log directories that are formatted.
        let formatted =
            directory.log_dirs.iter().filter(|path| matches!(MetaProperties::read(path), Ok(Some(_))));
        let log_dirs = formatted.map(|path| {
            let lock = locks.get(path)?;
            lock.create_file_unless_full().map(|()| lock)
        });
        Ok(Self { _log_dirs: log_dirs.collect::<Result<_, LockError>>()?, directory, folder })
    }
}
