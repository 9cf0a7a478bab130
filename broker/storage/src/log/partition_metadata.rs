//! `partition.metadata`: which topic a partition's directory belongs to.

use std::io::IoSlice;
use std::path::Path;

use wire::ids::TopicId;

use super::io::{self, DiskFile};
use super::names;
use crate::FileError;

/// Reads the topic id from `partition.metadata`. The file is absent in logs that predate topic ids, and may be empty
/// after a power loss. A log without an id still opens, and the cluster metadata is then used to decide which topic
/// it belongs to.
pub(crate) fn load(dir: &Path) -> Result<Option<TopicId>, FileError> {
    let path = dir.join(names::PARTITION_METADATA);
    let Some(content) = io::read(&path)? else { return Ok(None) };
    let parsed = parse(&content);
    if parsed.is_none() {
        tracing::warn!(path = %path.display(), "the file is damaged: it names no topic id");
    }
    Ok(parsed)
}

pub(super) fn parse(content: &[u8]) -> Option<TopicId> {
    let mut lines = std::str::from_utf8(content).ok()?.lines();
    let version = lines.next()?.strip_prefix("version:")?.trim();
    let topic_id = lines.next()?.strip_prefix("topic_id:")?.trim();
    if version == "0" { topic_id.parse().ok() } else { None }
}

pub(crate) fn save(dir: &Path, topic_id: TopicId) -> Result<(), FileError> {
    io::replace(&dir.join(names::PARTITION_METADATA), content(topic_id).as_bytes())
}

/// Writes the topic id of a new partition directory without syncing it; [`sync`] does that later. The fsync is
/// deferred because thousands of partitions may be created at once.
pub(super) fn begin(dir: &Path, topic_id: TopicId) -> Result<(), FileError> {
    io::write_new(&dir.join(names::PARTITION_METADATA), content(topic_id).as_bytes())
}

/// Syncs a new directory and its topic id.
pub(super) fn sync(dir: &Path, topic_id: Option<TopicId>) -> Result<(), FileError> {
    match DiskFile::open(dir.join(names::PARTITION_METADATA)) {
        // A missing file is rebuilt by `save`, which syncs it.
        Err(error) if io::is_not_found(&error) => {}
        file => sync_file(&file?, topic_id)?,
    }
    io::sync_dir(dir)?;
    dir.parent().map_or(Ok(()), io::sync_dir)
}

fn sync_file(file: &DiskFile, topic_id: Option<TopicId>) -> Result<(), FileError> {
    let Err(error) = file.sync() else { return Ok(()) };
    // A failed fsync may mark the page clean, and the next one would then succeed without writing it.
    if let Some(topic_id) = topic_id
        && let Err(error) = file.write_at(&mut [IoSlice::new(content(topic_id).as_bytes())], 0)
    {
        tracing::warn!(%error, "cannot write partition.metadata again after a failed sync");
    }
    Err(error)
}

fn content(topic_id: TopicId) -> String {
    format!("version: 0\ntopic_id: {topic_id}\n")
}
