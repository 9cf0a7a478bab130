//! The names of a log's files, as Kafka has them.

use std::path::{Path, PathBuf};

use wire::ids::Offset;

pub(super) const EPOCHS: &str = "leader-epoch-checkpoint";
pub(crate) const PARTITION_METADATA: &str = "partition.metadata";
pub(super) const DELETED: &str = ".deleted";
/// The suffix of a file that compaction is still writing.
pub(super) const CLEANED: &str = ".cleaned";
/// The suffix of a complete compaction output file, which is about to replace the original segments.
pub(super) const SWAP: &str = ".swap";

/// A segment file that is being restored from its deleted original.
pub(super) const PARTIAL: &str = ".restored.tmp";

/// Lists the damaged ranges of a log.
pub(super) const DAMAGE: &str = "plimsoll.damage";
/// Holds the offset of a truncation that the recovery point's checkpoint may not reflect yet.
pub(super) const TRUNCATED: &str = "plimsoll.truncated";
/// Written by earlier releases in place of [`DAMAGE`]: the offset from which on records may be missing.
pub(super) const LACKING: &str = "plimsoll.lacking";
/// Holds the offset up to which gaps between segments are intended, as after compaction.
pub(super) const HOLES: &str = "plimsoll.holes";
/// The name prefix of an empty file. It is followed by the base offset of the last segment that this broker
/// rolled.
pub(crate) const ROLLED: &str = "plimsoll.rolled.";
/// The name prefix of an empty file that exists while older records are in remote storage. It is followed by
/// the local start offset.
pub(super) const LOCAL_START: &str = "plimsoll.local-start.";
/// The start of the suffix used to rename a file that does not belong to this log out of the way.
pub(super) const ASIDE: &str = ".aside";

/// Whether a file of this name shows that its directory is a Kafka log.
pub(crate) fn is_log_file(name: &str) -> bool {
    let name = [DELETED, CLEANED, SWAP].iter().find_map(|suffix| name.strip_suffix(suffix)).unwrap_or(name);
    [EPOCHS, PARTITION_METADATA].contains(&name) || Kind::parse(name).is_some()
}

/// Turns the directory name `topic-0` into `topic-0.ID-suffix`. The topic is shortened where the result would
/// exceed the longest file name.
pub(crate) fn with_unique_suffix(name: &str, suffix: &str) -> String {
    const NAME_BYTES_MAX: usize = 255;
    let (topic, partition) = name.rsplit_once('-').unwrap_or((name, "0"));
    let end = format!("-{partition}.{}-{suffix}", uuid::Uuid::new_v4().simple());
    topic.chars().take(NAME_BYTES_MAX.saturating_sub(end.len())).collect::<String>() + &end
}

/// Whether an interrupted deletion, replacement or compaction left this file. An operator's files never
/// match.
pub(super) fn is_temporary(name: &str) -> bool {
    let is_of_segment =
        name.get(..20).is_some_and(|digits| digits.bytes().all(|digit| digit.is_ascii_digit()));
    let is_ours = |stem: &str| [EPOCHS, PARTITION_METADATA].contains(&stem) || stem.starts_with("plimsoll.");
    let stem = [DELETED, CLEANED, ".tmp"].iter().find_map(|suffix| name.strip_suffix(suffix));
    stem.is_some_and(|stem| is_of_segment || is_ours(stem))
}

/// The kinds of file that are named after an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Log,
    OffsetIndex,
    TimeIndex,
    TransactionIndex,
    Snapshot,
}

impl Kind {
    /// A segment's files in deletion order. The `.log` is first, because opening a log removes orphaned
    /// indexes.
    pub(super) const SEGMENT: [Self; 4] =
        [Self::Log, Self::OffsetIndex, Self::TimeIndex, Self::TransactionIndex];

    pub(super) const fn suffix(self) -> &'static str {
        match self {
            Self::Log => ".log",
            Self::OffsetIndex => ".index",
            Self::TimeIndex => ".timeindex",
            Self::TransactionIndex => ".txnindex",
            Self::Snapshot => ".snapshot",
        }
    }

    pub(super) fn path(self, dir: &Path, offset: Offset) -> PathBuf {
        dir.join(format!("{:020}{}", offset.0, self.suffix()))
    }

    /// The path of a segment file with an extra `suffix`, such as `.cleaned` or `.deleted`.
    pub(super) fn path_with(self, dir: &Path, offset: Offset, suffix: &str) -> PathBuf {
        dir.join(format!("{:020}{}{suffix}", offset.0, self.suffix()))
    }

    /// Reads a name such as `00000000000000000042.log`.
    pub(super) fn parse(name: &str) -> Option<(Offset, Self)> {
        let (digits, suffix) = name.split_at_checked(20)?;
        if !digits.bytes().all(|digit| digit.is_ascii_digit()) {
            return None;
        }
        let kind = Self::SEGMENT.into_iter().chain([Self::Snapshot]).find(|kind| kind.suffix() == suffix)?;
        Some((Offset(digits.parse().ok()?), kind))
    }
}

/// The offset in the name of a [`ROLLED`] file.
pub(super) fn parse_rolled(name: &str) -> Option<Offset> {
    name.strip_prefix(ROLLED)?.parse().ok().map(Offset)
}

/// The offset in the name of a local start file.
pub(super) fn parse_local_start(name: &str) -> Option<Offset> {
    name.strip_prefix(LOCAL_START)?.parse().ok().map(Offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_round_trip() {
        for kind in [Kind::Log, Kind::TransactionIndex, Kind::Snapshot] {
            let path = kind.path(Path::new("t-0"), Offset(42));
            assert_eq!(Kind::parse(path.file_name().unwrap().to_str().unwrap()), Some((Offset(42), kind)));
        }
        for name in ["00000000000000000042.log.deleted", "0000000000000000004x.log", "42.log", EPOCHS] {
            assert_eq!(Kind::parse(name), None, "{name}");
        }
    }
}
