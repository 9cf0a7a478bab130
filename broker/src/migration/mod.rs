//! Converts a stopped node's metadata from Apache Kafka's format and back.

mod findings;
mod room;
mod stopped;

use std::path::PathBuf;

use directory_lock::LockError;
use metadata::quorum::migration::{Handover, MigrationError, Owner, finish_interrupted, is_interrupted};
use storage::{DirectoryLocks, FileError, MetaPropertiesError};
use wire::ids::BrokerId;

pub(crate) use findings::{Finding, oldest_kafka, prepare_export, prepare_import};
pub(crate) use room::Room;
pub(crate) use stopped::{MetadataDirectory, Stopped};

/// The reason why a node's metadata could not be migrated.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MoveError {
    #[error(transparent)]
    Metadata(#[from] MigrationError),
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Identity(#[from] MetaPropertiesError),
    #[error("{} has no meta.properties: check log.dirs and metadata.log.dir", .0.display())]
    Unformatted(PathBuf),
    #[error("{} belongs to node {found}, but node.id is {configured}", path.display())]
    OtherNode { path: PathBuf, found: BrokerId, configured: BrokerId },
    #[error("{} belongs to cluster {found}, but the metadata to cluster {expected}", path.display())]
    OtherCluster { path: PathBuf, found: String, expected: String },
    #[error(transparent)]
    Lock(#[from] LockError),
    #[error("{0}")]
    Blocked(String),
    #[error(
        "the filesystem of {} needs {missing_bytes} more free bytes: {needed_bytes} are needed, {free_bytes} are free, \
         and {spare_bytes} can be freed without deleting a record. Enlarge it, or move another program's file away. \
         Do not delete segments",
        path.display(), missing_bytes = needed_bytes.saturating_sub(free_bytes + spare_bytes)
    )]
    NoRoom { path: PathBuf, needed_bytes: u64, free_bytes: u64, spare_bytes: u64 },
}

/// Writes the converted metadata in `handover` to a stopped node, freeing disk space first if needed. Returns the
/// directory in which Kafka's original files are kept.
pub(crate) fn import(node: &Stopped, handover: &Handover) -> Result<PathBuf, MoveError> {
    let file_bytes = Room::plan(&node.directory, handover.footprint())?.make()?;
    Ok(handover.import(&node.folder, file_bytes)?)
}

/// Imports Kafka's metadata log if this node is the only voter. With several voters it is not imported, because
/// another voter's log may be newer.
pub(crate) fn import_if_sole_voter(
    directory: MetadataDirectory,
    locks: &DirectoryLocks,
) -> Result<(), MoveError> {
    if directory.owner() != Some(Owner::Kafka) && !is_interrupted(&directory.quorum) {
        return Ok(());
    }
    let stopped = Stopped::new(directory, locks)?;
    finish_interrupted(&stopped.folder)?;
    if stopped.directory.owner() != Some(Owner::Kafka) {
        return Ok(());
    }
    let log = stopped.directory.read()?;
    if !log.voters().keys().eq([&log.node_id()]) {
        return Ok(());
    }
    let mut handover = Handover::choose(&[log], &[].into())?;
    let findings = prepare_import(&mut handover);
    Finding::refuse_blockers(&findings)?;
    findings.iter().for_each(|finding| tracing::warn!("{finding}"));
    let kept = import(&stopped, &handover)?;
    tracing::warn!(
        topics = handover.image().topics().count(), originals = %kept.display(),
        "imported Apache Kafka's metadata; run `plimsoll migrate export` before starting Kafka here again"
    );
    Ok(())
}
