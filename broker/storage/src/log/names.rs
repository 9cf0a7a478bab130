//! The names of the files in a partition directory. Files that Kafka also uses have the same names as in Kafka.

use std::path::{Path, PathBuf};

use wire::ids::Offset;

pub(super) const EPOCHS: &str = "leader-epoch-checkpoint";
pub(crate) const PARTITION_METADATA: &str = "partition.metadata";
pub(super) const DELETED: &str = ".deleted";
/// The suffix of a file that compaction is still writing.
pub(super) const CLEANED: &str = ".cleaned";
/// The suffix of a complete compaction output file, which is about to replace the original segments.
pub(super) const SWAP: &str = ".swap";

/// The suffix of the temporary copy that is written while a deleted segment file is being restored.
pub(super) const PARTIAL: &str = ".restored.tmp";

/// The file that lists a log's damaged offset ranges.
pub(super) const DAMAGE: &str = "plimsoll.damage";
/// The file that records the offset of a truncation until the recovery point checkpoint reflects it.
pub(super) const TRUNCATED: &str = "plimsoll.truncated";
/// The file that earlier releases wrote instead of [`DAMAGE`]. It holds the first offset at which records may be
/// missing.
pub(super) const LACKING: &str = "plimsoll.lacking";
/// The file that holds the offset below which gaps between segments are expected, for example after compaction.
pub(super) const HOLES: &str = "plimsoll.holes";
/// The prefix of an empty marker file's name. The rest of the name is the base offset of the last segment that this
/// broker rolled.
pub(crate) const ROLLED: &str = "plimsoll.rolled.";
/// The prefix of the name of a marker file, which exists while older records are only in remote storage. The rest of
/// the name is the local log start offset. Its content is never read.
pub(super) const LOCAL_START: &str = "plimsoll.local-start.";
/// An empty file that marks a new tiered log as the replacement of one that may have had records.
pub(super) const REPLACEMENT: &str = "plimsoll.replacement";
/// A file that does not belong to this log is renamed with a suffix that starts with this string, so that it is
/// ignored.
pub(super) const ASIDE: &str = ".aside";

/// Whether a file of this name shows that its directory is a Kafka log.
pub(crate) fn is_log_file(name: &str) -> bool {
    let name =
        [DELETED, CLEANED, SWAP, PARTIAL].iter().find_map(|suffix| name.strip_suffix(suffix)).unwrap_or(name);
    [EPOCHS, PARTITION_METADATA].contains(&name) || Kind::parse(name).is_some()
}

/// The longest file name.
pub(crate) const NAME_BYTES_MAX: usize = 255;

/// Turns the directory name `topic-0` into `topic-0.ID-suffix`. The topic is shortened where the result would
/// exceed the longest file name.
pub(crate) fn with_unique_suffix(name: &str, suffix: &str) -> String {
    let (topic, partition) = name.rsplit_once('-').unwrap_or((name, "0"));
    let end = format!("-{partition}.{}-{suffix}", uuid::Uuid::new_v4().simple());
    topic.chars().take(NAME_BYTES_MAX.saturating_sub(end.len())).collect::<String>() + &end
}

/// Whether `name` is a temporary file left by an interrupted deletion, replacement or compaction. Only names that the
/// broker itself uses match, so that an operator's files are left alone.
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
    /// A segment's files in deletion order. The `.log` file comes first, so that a crash midway leaves only index
    /// files, which are removed when the log is next opened.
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

pub(super) fn local_start_name(offset: Offset) -> String {
    format!("{LOCAL_START}{offset}")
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
