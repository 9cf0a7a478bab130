//! A log directory's checkpoint files, each with one offset per partition.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use wire::ids::{Offset, TopicPartition};

use crate::FileError;
use crate::log::{Offsets, io};

/// The checkpointed offsets of a directory's logs.
pub(crate) type Checkpointed = BTreeMap<TopicPartition, Offsets>;

/// Reads all checkpoint files of a directory. A damaged file is treated as missing, which makes recovery scan more of
/// each log but loses no records.
pub(crate) fn read(directory: &Path) -> Result<Checkpointed, FileError> {
    read_with(
        directory,
        |path, reason| tracing::warn!(path = %path.display(), reason, "ignoring the checkpoint"),
    )
}

/// Like [`read`], but calls `damaged` with the path and the error of each damaged file.
pub(crate) fn read_with(
    directory: &Path,
    mut damaged: impl FnMut(PathBuf, String),
) -> Result<Checkpointed, FileError> {
    let mut all = Checkpointed::new();
    for checkpoint in Checkpoint::ALL {
        match checkpoint.read(directory) {
            Ok(offsets) => offsets.into_iter().for_each(|(partition, offset)| {
                *checkpoint.offset(all.entry(partition).or_default()) = offset;
            }),
            Err(CheckpointError::Io(error)) => return Err(error),
            Err(CheckpointError::Damaged { path, line, reason }) => {
                damaged(path, format!("damaged in line {line}: {reason}"))
            }
        }
    }
    Ok(all)
}

/// Atomically replaces each checkpoint file whose content has changed.
pub(crate) fn write(directory: &Path, all: &Checkpointed) -> Result<(), FileError> {
    Checkpoint::ALL.into_iter().try_for_each(|checkpoint| {
        let offsets =
            all.iter().map(|(partition, offsets)| (partition, *checkpoint.offset(&mut offsets.clone())));
        checkpoint.write(directory, &offsets.filter(|(_, offset)| *offset > Offset(0)).collect())
    })
}

/// Writes a checkpoint that only names a partition. [`write`] leaves out one whose offsets are zero.
pub(crate) fn write_name(directory: &Path, partition: &TopicPartition) -> Result<(), FileError> {
    Checkpoint::RecoveryPoint.write(directory, &[(partition, Offset(0))].into())
}

/// Removes the checkpoints in a directory.
pub(crate) fn remove(directory: &Path) -> Result<(), FileError> {
    Checkpoint::ALL.into_iter().try_for_each(|checkpoint| io::remove(&checkpoint.path(directory)))
}

/// Whether a directory has checkpoint files. Only the recovery point checkpoint is looked for, because it is written
/// first.
pub(crate) fn exist(directory: &Path) -> bool {
    Checkpoint::RecoveryPoint.path(directory).exists()
}

/// The checkpoint files that are safe to discard: the high watermark checkpoint, and any without entries.
pub(crate) fn dispensable(directory: &Path) -> impl Iterator<Item = PathBuf> {
    let is_dispensable = |checkpoint: &Checkpoint| {
        *checkpoint == Checkpoint::Replication
            || checkpoint.read(directory).is_ok_and(|offsets| offsets.is_empty())
    };
    Checkpoint::ALL.into_iter().filter(is_dispensable).map(|checkpoint| checkpoint.path(directory))
}

/// The kinds of checkpoint file, named as in Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Checkpoint {
    /// The offset up to which a log is synced. Crash recovery starts there.
    RecoveryPoint,
    /// The high watermark.
    Replication,
    /// The log start offset, if it differs from the first segment's base offset.
    LogStart,
    /// The offset up to which a log is compacted.
    Cleaner,
}

/// An unusable checkpoint. It is treated as missing, which slows recovery but loses no record.
#[derive(Debug, thiserror::Error)]
enum CheckpointError {
    #[error(transparent)]
    Io(#[from] FileError),
    #[error("{} is damaged in line {line}: {reason}", path.display())]
    Damaged { path: PathBuf, line: usize, reason: &'static str },
}

const VERSION: &str = "0";

impl Checkpoint {
    /// All checkpoint files, in the order in which they are written. The recovery point comes first, because its old
    /// value is the dangerous one to leave behind in a crash: after a truncation it can be too high, and recovery
    /// would skip records that were never synced.
    const ALL: [Self; 4] = [Self::RecoveryPoint, Self::Replication, Self::LogStart, Self::Cleaner];

    /// Returns the field of `offsets` that this checkpoint file stores.
    const fn offset(self, offsets: &mut Offsets) -> &mut Offset {
        match self {
            Self::RecoveryPoint => &mut offsets.recovery_point,
            Self::Replication => &mut offsets.high_watermark,
            Self::LogStart => &mut offsets.start,
            Self::Cleaner => &mut offsets.first_dirty,
        }
    }

    fn path(self, directory: &Path) -> PathBuf {
        directory.join(match self {
            Self::RecoveryPoint => "recovery-point-offset-checkpoint",
            Self::Replication => "replication-offset-checkpoint",
            Self::LogStart => "log-start-offset-checkpoint",
            Self::Cleaner => "cleaner-offset-checkpoint",
        })
    }

    /// Reads this checkpoint file in `directory`. Returns an empty map if the file does not exist.
    fn read(self, directory: &Path) -> Result<BTreeMap<TopicPartition, Offset>, CheckpointError> {
        let path = self.path(directory);
        // Without the log start offsets, deleted records would be served again.
        let content = if self == Self::LogStart { io::read_whole(&path) } else { io::read(&path) };
        // Treat an empty file as having no entries: Kafka creates checkpoint files empty, and may never write
        // them.
        let Some(content) = content?.filter(|content| !content.is_empty()) else {
            return Ok(BTreeMap::new());
        };
        parse(&String::from_utf8_lossy(&content)).map_err(|(line, reason)| CheckpointError::Damaged {
            path,
            line,
            reason,
        })
    }

    fn write(self, directory: &Path, offsets: &BTreeMap<&TopicPartition, Offset>) -> Result<(), FileError> {
        let path = self.path(directory);
        let content = format(offsets);
        let is_there = io::read(&path)?.is_some_and(|present| present == content.as_bytes());
        if is_there { Ok(()) } else { io::replace(&path, content.as_bytes()) }
    }
}

fn format(offsets: &BTreeMap<&TopicPartition, Offset>) -> String {
    let mut text = format!("{VERSION}\n{}\n", offsets.len());
    for (partition, offset) in offsets {
        // Writing to a String cannot fail.
        let _ = writeln!(text, "{} {} {offset}", partition.topic, partition.partition);
    }
    text
}

fn parse(text: &str) -> Result<BTreeMap<TopicPartition, Offset>, (usize, &'static str)> {
    let mut lines = text.lines();
    if lines.next() != Some(VERSION) {
        return Err((1, "the version is not 0"));
    }
    let count: usize = lines.next().and_then(|line| line.parse().ok()).ok_or((2, "no number of entries"))?;
    let mut offsets = BTreeMap::new();
    for (index, line) in lines.enumerate() {
        let entry = parse_entry(line).ok_or((index + 3, "not a topic, a partition and an offset"))?;
        offsets.insert(entry.0, entry.1);
    }
    if offsets.len() != count {
        return Err((2, "the number of entries is another"));
    }
    Ok(offsets)
}

fn parse_entry(line: &str) -> Option<(TopicPartition, Offset)> {
    let mut words = line.split(' ');
    let topic = words.next()?;
    let partition = words.next()?;
    let offset = words.next()?;
    let partition = TopicPartition::new(topic, partition.parse().ok()?);
    (words.next().is_none()).then_some((partition, Offset(offset.parse().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checkpoints_have_kafkas_format() {
        let dir = tempfile::tempdir().unwrap();
        let offsets = Offsets { recovery_point: Offset(7), start: Offset(2), ..Offsets::default() };
        let other = Offsets { recovery_point: Offset(3), ..Offsets::default() };
        let all = Checkpointed::from([
            (TopicPartition::new("a.b-c", 0), offsets),
            (TopicPartition::new("d", 12), other),
        ]);
        write(dir.path(), &all).unwrap();
        let text = |name| std::fs::read_to_string(dir.path().join(name)).unwrap();
        assert_eq!(text("recovery-point-offset-checkpoint"), "0\n2\na.b-c 0 7\nd 12 3\n");
        assert_eq!(text("log-start-offset-checkpoint"), "0\n1\na.b-c 0 2\n");
        assert_eq!(read(dir.path()).unwrap(), all);
    }

    #[test]
    fn damage_is_named_by_file_line_and_reason() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("replication-offset-checkpoint");
        std::fs::write(&path, "").unwrap();
        assert!(Checkpoint::Replication.read(dir.path()).unwrap().is_empty(), "as Kafka creates it");
        for (text, expected) in [
            ("1\n0\n", "line 1: the version is not 0"),
            ("0\nmany\n", "line 2: no number of entries"),
            ("0\n2\na 0 1\n", "line 2: the number of entries is another"),
            ("0\n1\na 0\n", "line 3: not a topic"),
            ("0\n1\n\0\0\0\0", "line 3: not a topic"),
        ] {
            std::fs::write(&path, text).unwrap();
            let error = Checkpoint::Replication.read(dir.path()).unwrap_err().to_string();
            assert!(error.contains(expected) && error.contains("replication-offset-checkpoint"), "{error}");
        }
    }
}
