//! The list of stray logs: logs that are kept on disk, but belong to no replica.

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use wire::ids::{DirectoryId, TopicId, TopicPartition};

use super::directory_kind::{Content, DirectoryKind};
use super::load::Unopened;
use super::relocate::rename_synced;
use crate::directory::{Access, LogDirectory, checkpoint};
use crate::log::{Log, NAME_BYTES_MAX, Offsets, io, partition_metadata};
use crate::{FileError, PartitionLog};

/// A log in a directory named `topic-0.ID-stray`. Only an operator's command deletes it.
#[derive(Clone, Debug)]
pub struct Stray {
    /// The log's own directory.
    pub path: PathBuf,
    /// The partition that it was named after.
    pub partition: TopicPartition,
    /// The id in its `partition.metadata`, if that is readable.
    pub topic_id: Option<TopicId>,
    /// The size of its files.
    pub size_bytes: u64,
    /// Whether any of its segments is not empty.
    pub has_records: bool,
    pub(super) directory: Arc<LogDirectory>,
    /// Its checkpointed offsets when it became a stray.
    pub(super) offsets: Offsets,
}

impl Stray {
    /// The log directory that holds it.
    #[must_use]
    pub fn directory(&self) -> Option<DirectoryId> {
        self.directory.id
    }

    /// Whether the stray at `path`, which is listed under the topic `listed`, may have been named after `topic`. A
    /// directory's name has room only for the beginning of a long topic name.
    #[must_use]
    pub fn may_be_named_after(path: &Path, listed: &str, topic: &str) -> bool {
        listed == topic || (may_be_shortened(path) && topic.starts_with(listed))
    }

    fn read(directory: &Arc<LogDirectory>, path: PathBuf, named: TopicPartition) -> Result<Self, FileError> {
        // Prefer the topic name in the checkpoint, because the directory name may truncate it.
        let (partition, offsets) =
            checkpoint::read(&path)?.pop_first().unwrap_or((named, Offsets::default()));
        let topic_id = partition_metadata::load(&path)?;
        let mut size_bytes = 0;
        let mut has_records = false;
        for name in io::list(&path)? {
            let file_bytes = io::size_bytes(&path.join(&name))?;
            size_bytes += file_bytes;
            has_records |= file_bytes > 0 && name.ends_with(".log");
        }
        Ok(Self {
            path,
            partition,
            topic_id,
            size_bytes,
            has_records,
            directory: Arc::clone(directory),
            offsets,
        })
    }
}

fn may_be_shortened(path: &Path) -> bool {
    // A stray that was a future log had a suffix that is one byte longer.
    path.file_name().is_some_and(|name| name.len() >= NAME_BYTES_MAX - 1)
}

/// The strays of all log directories, by path.
#[derive(Debug, Default)]
pub(super) struct Strays(Mutex<BTreeMap<PathBuf, Stray>>);

impl Strays {
    pub(super) fn matching(&self, filter: impl Fn(&Stray) -> bool) -> Vec<Stray> {
        self.0.lock().values().filter(|stray| filter(stray)).cloned().collect()
    }

    pub(super) fn insert(&self, stray: Stray) {
        self.0.lock().insert(stray.path.clone(), stray);
    }

    pub(super) fn remove(&self, path: &Path) {
        self.0.lock().remove(path);
    }

    /// Rescans a log directory for stray logs, since an operator may have added or removed some.
    pub(super) fn refresh(&self, directory: &Arc<LogDirectory>) {
        let known = self.matching(|stray| Arc::ptr_eq(&stray.directory, directory));
        let mut unseen: HashSet<PathBuf> = known.into_iter().map(|stray| stray.path).collect();
        let Ok(names) = directory.attempt(Access::Administer, || io::list(&directory.path)) else { return };
        for path in names.iter().filter(|name| name.ends_with("-stray")).map(|name| directory.path.join(name))
        {
            if let DirectoryKind::Stray(partition) = DirectoryKind::of(&path)
                && !unseen.remove(&path)
                && matches!(Content::of(&path), Ok(Content::Log))
            {
                tracing::warn!(path = %path.display(), "found a stray log; `plimsoll log-dirs` lists the options");
                match Stray::read(directory, path, partition) {
                    Ok(stray) => self.insert(stray),
                    Err(error) => tracing::warn!(%error, "cannot read the stray log"),
                }
            }
        }
        unseen.iter().for_each(|path| self.remove(path));
    }

    /// Closes a log and renames it `-stray`.
    pub(super) fn keep_open(&self, log: &PartitionLog) -> Result<(), FileError> {
        let place = log.place();
        let partition = log.topic_partition();
        io::unless_full(place.close().map(Log::close).transpose().map(drop))?;
        let from = place.directory.path.join(partition.to_string());
        self.keep(&place.directory, &from, partition, place.reader().offsets())
    }

    /// Renames an unopened log's directory with the `-stray` suffix.
    pub(super) fn keep_unopened(&self, log: &Unopened) -> Result<(), FileError> {
        log.close();
        self.keep(&log.directory, &log.dir, &log.partition, log.last_stop.offsets)
    }

    fn keep(
        &self,
        directory: &Arc<LogDirectory>,
        from: &Path,
        partition: &TopicPartition,
        offsets: Offsets,
    ) -> Result<(), FileError> {
        let path = directory.path.join(DirectoryKind::stray(partition));
        rename_synced(from, &path)?;
        tracing::warn!(
            %partition, path = %path.display(),
            "kept a log as a stray: it is not a replica of this broker, and the metadata records no deletion of \
             it. `plimsoll log-dirs` shows how to adopt or delete it"
        );
        // Checkpoint the offsets in the stray's directory, so that adopting it later does not bring back records
        // that DeleteRecords removed.
        if offsets != Offsets::default() {
            io::unless_full(checkpoint::write(&path, &[(partition.clone(), offsets)].into()))?;
        } else if may_be_shortened(&path) {
            io::unless_full(checkpoint::write_name(&path, partition))?;
        }
        self.insert(Stray { offsets, ..Stray::read(directory, path, partition.clone())? });
        directory.outdate_checkpoints();
        Ok(())
    }
}
