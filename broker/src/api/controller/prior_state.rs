//! Looks in a node's directories for evidence that the cluster has run before. If it has, the node must not bootstrap
//! a new quorum.

use std::path::{Path, PathBuf};
use std::{fs, io};

use metadata::quorum::{Checkpoint, has_begun, has_kafkas_log};
use wire::ids::QUORUM_DIRECTORY;

/// A sign on disk that the cluster has run before.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PriorState {
    #[error("{} holds Apache Kafka's metadata", .0.display())]
    KafkaMetadata(PathBuf),
    #[error("{} does, so metadata.log.dir or the order of log.dirs may have changed", .0.display())]
    MetadataElsewhere(PathBuf),
    #[error("{} holds partition data", .0.display())]
    PartitionData(PathBuf),
    #[error("{} shows that this controller was in a quorum", .0.display())]
    Checkpoint(PathBuf),
    #[error("{} may hold partition data and cannot be read ({})", .0.display(), .1)]
    Unreadable(PathBuf, io::Error),
}

impl PriorState {
    /// Finds the strongest sign in `directories` that the cluster has run before, ignoring the controller's own
    /// files in `quorum`.
    pub(crate) fn find(directories: &[PathBuf], quorum: &Path) -> Option<Self> {
        let metadata = || directories.iter().map(|directory| directory.join(QUORUM_DIRECTORY));
        let is_own = |path: &Path| path.canonicalize().ok() == quorum.canonicalize().ok();
        let checkpoint = Checkpoint::beside(quorum).path().to_owned();
        (metadata().find(|path| has_kafkas_log(path)).map(Self::KafkaMetadata))
            .or_else(|| metadata().find(|path| has_begun(path) && !is_own(path)).map(Self::MetadataElsewhere))
            .or_else(|| directories.iter().find_map(|directory| Self::partition_data(directory)))
            .or_else(|| checkpoint.exists().then_some(Self::Checkpoint(checkpoint)))
    }

    fn partition_data(directory: &Path) -> Option<Self> {
        let find = || -> io::Result<_> {
            for entry in fs::read_dir(directory)? {
                let path = entry?.path();
                if has_partition_name(&path) && path.is_dir() && has_log_files(&path)? {
                    return Ok(Some(Self::PartitionData(path)));
                }
            }
            Ok(None)
        };
        find().unwrap_or_else(|error| {
            let is_absent = matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory);
            (!is_absent).then(|| Self::Unreadable(directory.to_owned(), error))
        })
    }
}

fn has_partition_name(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_suffix =
        |suffix: &str| suffix.parse::<u32>().is_ok() || ["stray", "future", "delete"].contains(&suffix);
    name != QUORUM_DIRECTORY && name.rsplit_once('-').is_some_and(|(_, suffix)| is_suffix(suffix))
}

fn has_log_files(directory: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name();
        let digits = name.as_encoded_bytes().iter().take_while(|byte| byte.is_ascii_digit()).count();
        if digits == 20 || name == "partition.metadata" {
            return Ok(true);
        }
    }
    Ok(false)
}
