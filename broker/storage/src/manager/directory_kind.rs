//! The names of the directories in a log directory.

use std::path::Path;

use wire::ids::{QUORUM_DIRECTORY, TopicName, TopicPartition};

use crate::FileError;
use crate::log::{io, is_log_file, with_unique_suffix};

/// The kind of a subdirectory of a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum DirectoryKind {
    /// A partition's log: `topic-0`.
    Log(TopicPartition),
    /// A future log, the target of a move between log directories: `topic-0.ID-future`.
    Future(TopicPartition),
    /// A deleted log that awaits removal: `topic-0.ID-delete`.
    Deleted,
    /// A log that the metadata does not account for: `topic-0.ID-stray`.
    Stray(TopicPartition),
    /// Any other directory. The broker ignores it.
    Other,
}

impl DirectoryKind {
    pub(super) fn of(path: &Path) -> Self {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if let Some(partition) = parse_partition(name) {
            return Self::Log(partition);
        }
        match parse_suffixed(name) {
            Some((_, "delete")) => Self::Deleted,
            Some((partition, "future")) => Self::Future(partition),
            Some((partition, "stray")) => Self::Stray(partition),
            _ => Self::Other,
        }
    }

    /// A new name for a log that is to be deleted.
    pub(super) fn deleted(partition: &TopicPartition) -> String {
        with_unique_suffix(&partition.to_string(), "delete")
    }

    /// Generates a unique directory name for a future log of `partition`.
    pub(super) fn future(partition: &TopicPartition) -> String {
        with_unique_suffix(&partition.to_string(), "future")
    }

    /// Generates a unique directory name for a stray log, which stays on disk but is not served.
    pub(super) fn stray(partition: &TopicPartition) -> String {
        with_unique_suffix(&partition.to_string(), "stray")
    }
}

/// Parses a partition directory name such as `topic-0`. Non-canonical forms such as `topic-00` are rejected.
fn parse_partition(name: &str) -> Option<TopicPartition> {
    let (topic, index) = name.rsplit_once('-')?;
    let partition = TopicPartition::new(topic, index.parse().ok()?);
    (TopicName::is_valid(topic) && partition.to_string() == name && name != QUORUM_DIRECTORY)
        .then_some(partition)
}

/// Parses `topic-0.ID-suffix`.
fn parse_suffixed(name: &str) -> Option<(TopicPartition, &str)> {
    let (partition, rest) = name.rsplit_once('.')?;
    let (id, suffix) = rest.split_once('-')?;
    let is_id = id.len() == 32 && id.bytes().all(|digit| digit.is_ascii_hexdigit());
    parse_partition(partition).filter(|_| is_id).map(|partition| (partition, suffix))
}

/// The content of a directory whose name could be a partition's, such as `orders-0` or `backup-2024`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// The directory is empty or absent.
    Nothing,
    /// It has files of a Kafka log.
    Log,
    /// The directory has unrelated files. The broker never modifies it.
    Foreign,
}

impl Content {
    pub(super) fn of(path: &Path) -> Result<Self, FileError> {
        use std::io::ErrorKind::{NotADirectory, PermissionDenied};
        match io::list(path) {
            Ok(names) if names.is_empty() => Ok(Self::Nothing),
            Ok(names) if names.iter().any(|name| is_log_file(name)) => Ok(Self::Log),
            Ok(_) => Ok(Self::Foreign),
            Err(error) if io::is_not_found(&error) => Ok(Self::Nothing),
            Err(error) if matches!(error.source.kind(), NotADirectory | PermissionDenied) => {
                Ok(Self::Foreign)
            }
            Err(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafkas_names_are_understood() {
        let partition = TopicPartition::new("a.b-c", 7);
        for (name, dir) in [
            ("a.b-c-7", DirectoryKind::Log(partition.clone())),
            ("a.b-c-7.0123456789abcdef0123456789abcdef-future", DirectoryKind::Future(partition.clone())),
            ("a.b-c-7.0123456789abcdef0123456789abcdef-delete", DirectoryKind::Deleted),
            ("a.b-c-7.0123456789abcdef0123456789abcdef-stray", DirectoryKind::Stray(partition.clone())),
            ("do-not-delete", DirectoryKind::Other),
            ("orders-0.old-delete", DirectoryKind::Other),
            ("backup-2024-01", DirectoryKind::Other),
            ("Copy of orders-0", DirectoryKind::Other),
            ("__cluster_metadata-0", DirectoryKind::Other),
            ("lost+found", DirectoryKind::Other),
            ("-1", DirectoryKind::Other),
        ] {
            assert_eq!(DirectoryKind::of(Path::new(name)), dir, "{name}");
        }
        assert_eq!(DirectoryKind::of(Path::new(&DirectoryKind::deleted(&partition))), DirectoryKind::Deleted);
        assert_eq!(
            DirectoryKind::of(Path::new(&DirectoryKind::future(&partition))),
            DirectoryKind::Future(partition)
        );
        let longest = TopicPartition::new("t".repeat(249), 0);
        assert!(DirectoryKind::deleted(&longest).len() <= 255);
    }
}
