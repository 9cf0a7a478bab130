//! `meta.properties`: the cluster, node and directory ids of a log directory.

use std::io::IoSlice;
use std::path::{Path, PathBuf};

use directory_lock::DirectoryLock;
use wire::ids::{BrokerId, DirectoryId};

use crate::FileError;
use crate::file::META_PROPERTIES as FILE;
use crate::log::Identity;
use crate::log::io::{self, DiskFile};
use crate::log::put_aside;

/// The identity of a formatted log directory, in Kafka's format version 1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties {
    /// The id of the cluster that the directory belongs to.
    pub cluster_id: String,
    /// The id of the node that the directory belongs to.
    pub node_id: BrokerId,
    /// The directory's id; `None` if it was formatted before Kafka 3.7.
    pub directory_id: Option<DirectoryId>,
}

/// Why a directory's `meta.properties` cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum MetaPropertiesError {
    /// The directory cannot be read or written.
    #[error(transparent)]
    Io(#[from] FileError),
    /// The file is not what Kafka or `plimsoll format` writes.
    #[error("{} is damaged: `{key}` {reason}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The key that is missing or invalid.
        key: &'static str,
        /// The problem with the key.
        reason: &'static str,
    },
}

impl MetaProperties {
    /// Reads a directory's `meta.properties`; `None` when it was never formatted.
    ///
    /// # Errors
    /// When it cannot be read, or a key is missing or has an invalid value.
    pub fn read(directory: &Path) -> Result<Option<Self>, MetaPropertiesError> {
        let path = directory.join(FILE);
        let Some(content) = io::read(&path)? else { return Ok(None) };
        let parsed = parse(&content);
        parsed.map(Some).map_err(|(key, reason)| MetaPropertiesError::Damaged { path, key, reason })
    }

    /// Whether `directory` has a `meta.properties`.
    pub(super) fn exists(directory: &Path) -> Result<bool, FileError> {
        Ok(Identity::named(&directory.join(FILE))?.is_some())
    }

    /// Renames the directory's `meta.properties`, if any, so that it is ignored.
    pub(super) fn put_aside(directory: &Path) -> Result<(), FileError> {
        match Self::exists(directory)? {
            true => put_aside(&directory.join(FILE)).map(drop),
            false => Ok(()),
        }
    }

    /// Writes `meta.properties` into a new directory, and makes the directory itself durable.
    ///
    /// # Errors
    /// When the directory cannot be written.
    pub fn format(&self, lock: &DirectoryLock) -> Result<(), FileError> {
        io::create_with_parents(lock.path())?;
        self.write(lock.path())
    }

    /// Writes the file atomically.
    ///
    /// # Errors
    /// When the directory cannot be written.
    pub fn write(&self, directory: &Path) -> Result<(), FileError> {
        let mut text = format!("cluster.id={}\n", self.cluster_id);
        if let Some(id) = self.directory_id {
            text += &format!("directory.id={id}\n");
        }
        text += &format!("node.id={}\nversion=1\n", self.node_id);
        io::replace(&directory.join(FILE), text.as_bytes())
    }
}

/// Appends a directory id to `meta.properties`. This works on a full disk, because the line fits into the
/// file's existing block.
pub(super) fn append_id(directory: &Path, id: DirectoryId) -> Result<(), FileError> {
    let file = DiskFile::open(directory.join(FILE))?;
    let line = format!("\ndirectory.id={id}\n");
    file.write_at(&mut [IoSlice::new(line.as_bytes())], file.size_bytes()?)?;
    file.sync()
}

fn parse(content: &[u8]) -> Result<MetaProperties, (&'static str, &'static str)> {
    if content.is_empty() {
        return Err(("version", "is missing: the file is empty"));
    }
    let properties = wire::properties::parse(content);
    let value = |key: &str| properties.get(key).cloned();
    let required = |key| value(key).ok_or((key, "is missing"));
    if required("version")? != "1" {
        return Err((
            "version",
            "is not 1 (version 0 is ZooKeeper mode: migrate to KRaft with Apache Kafka first)",
        ));
    }
    Ok(MetaProperties {
        cluster_id: required("cluster.id")?,
        node_id: BrokerId(required("node.id")?.parse().map_err(|_| ("node.id", "is not a number"))?),
        directory_id: value("directory.id")
            .map(|id| id.parse().map_err(|_| ("directory.id", "is not an id")))
            .transpose()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_kafka_wrote_is_read() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(MetaProperties::read(dir.path()).unwrap(), None);
        let text = "#\n#Fri Dec 18 14:56:00 UTC 2026\ncluster.id=J8qXRwI-Qyi2G0guFTiuYw\n\
                    directory.id=AAAAAAAAAAAAAAAAAAAB-Q\nnode.id=3\nversion=1\n";
        std::fs::write(dir.path().join(FILE), text).unwrap();
        let read = MetaProperties::read(dir.path()).unwrap().unwrap();
        assert_eq!((read.cluster_id.as_str(), read.node_id), ("J8qXRwI-Qyi2G0guFTiuYw", BrokerId(3)));
        read.write(dir.path()).unwrap();
        assert_eq!(MetaProperties::read(dir.path()).unwrap(), Some(read));
    }

    #[test]
    fn damage_is_named_by_file_and_key() {
        let dir = tempfile::tempdir().unwrap();
        for (text, expected) in [
            ("", "`version` is missing"),
            ("\0\0\0\0", "`version` is missing"),
            ("version=0\nbroker.id=1\n", "`version` is not 1"),
            ("version=1\ncluster.id=a\nnode.id=x\n", "`node.id` is not a number"),
            ("version=1\ncluster.id=a\nnode.id=1\ndirectory.id=short\n", "`directory.id` is not an id"),
        ] {
            std::fs::write(dir.path().join(FILE), text).unwrap();
            let error = MetaProperties::read(dir.path()).unwrap_err().to_string();
            assert!(error.contains(expected) && error.contains("meta.properties"), "{error}");
        }
    }
}
