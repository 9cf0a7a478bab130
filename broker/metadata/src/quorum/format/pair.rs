//! The vote, the log and the snapshot are each stored in two files that are overwritten alternately. This module
//! defines their layout and finds the file with the current value.
//!
//! Each rewrite of a value increments its generation, and generation `g` is stored in file `g % 2`. After each sync,
//! and before anything is acknowledged, a [`Mark`] in the other file records how many bytes are durable. Invalid
//! bytes before that position are corruption; invalid bytes after it are a torn write.

use bytes::Bytes;

use super::{FORMAT_VERSION, checksum};

/// The size of the file header: a full page, so that the header never shares a page with the stored value.
pub(crate) const HEADER_BYTES: u64 = 4096;
/// The file offset of the `Mark`, which records how much of this file pair is synced. It has its own sector.
pub(crate) const MARK_AT: u64 = 512;
/// The position at which the vote files store a copy of the log's synced position (its `Mark`), and vice versa. If
/// both log files or both vote files are lost, the copy shows that they once held data.
pub(crate) const WITNESS_AT: u64 = 1024;
const MAGIC: &[u8; 7] = b"plimsol";
const BLOCK_BYTES: usize = 32;
/// The format version written in file headers. Their layout has not changed since version 1.
const HEADER_VERSION: u8 = 1;

/// What a pair of files stores: the vote, the log or the snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Vote,
    Log,
    Snapshot,
}

impl Kind {
    /// The name of the file that stores the given generation (rewrite count). Even and odd generations use different
    /// files.
    pub(crate) fn file(self, generation: u64) -> String {
        let stem = match self {
            Self::Vote => "vote",
            Self::Log => "log",
            Self::Snapshot => "snapshot",
        };
        format!("{stem}.{}", generation % 2)
    }

    pub(crate) fn all_files() -> impl Iterator<Item = String> {
        [Self::Vote, Self::Log, Self::Snapshot].into_iter().flat_map(|kind| [kind.file(0), kind.file(1)])
    }
}

/// Records how much of a file pair is known to be synced to disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Mark {
    pub(crate) generation: u64,
    /// The number of synced bytes that were appended after this generation's initial contents.
    pub(crate) appended_bytes: u64,
}

impl Mark {
    pub(crate) fn encode(self) -> Vec<u8> {
        Block { version: FORMAT_VERSION, generation: self.generation, length: self.appended_bytes }
            .encode(&[])
    }

    fn read(file: &[u8], at: u64) -> Option<Self> {
        let block = Block::parse(file, at)?;
        let mark = Self { generation: block.generation, appended_bytes: block.length };
        file.get(at as usize..)?.starts_with(&mark.encode()).then_some(mark)
    }
}

pub(crate) fn header(generation: u64, value: &[u8]) -> Vec<u8> {
    Block { version: HEADER_VERSION, generation, length: value.len() as u64 }.encode(value)
}

/// The on-disk layout of both a file header and a `Mark`.
struct Block {
    version: u8,
    generation: u64,
    length: u64,
}

impl Block {
    fn encode(&self, value: &[u8]) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.push(b'0' + self.version);
        bytes.extend(self.generation.to_le_bytes());
        bytes.extend(self.length.to_le_bytes());
        bytes.extend(u64::from(checksum(&bytes, value)).to_le_bytes());
        bytes
    }

    /// Parses the block at offset `at`, without verifying its checksum.
    fn parse(file: &[u8], at: u64) -> Option<Self> {
        let (digit, fields) = file.get(at as usize..)?.strip_prefix(MAGIC)?.split_first()?;
        let (generation, fields) = fields.split_first_chunk()?;
        Some(Self {
            version: digit.is_ascii_digit().then(|| digit - b'0')?,
            generation: u64::from_le_bytes(*generation),
            length: u64::from_le_bytes(*fields.first_chunk()?),
        })
    }
}

/// The vote, log or snapshot data read from one file, after its checksum was verified.
#[derive(Clone, Debug)]
pub(crate) struct Value {
    generation: u64,
    pub(crate) bytes: Bytes,
    /// The rest of the file: any appended bytes, followed by stale data from before the file was last rewritten.
    pub(crate) rest: Bytes,
}

impl Value {
    fn read(file: &Bytes) -> Option<Self> {
        let Block { generation, length, .. } = Block::parse(file, 0)?;
        let body = file.get(HEADER_BYTES as usize..)?;
        let (bytes, rest) = body.split_at_checked(usize::try_from(length).ok()?)?;
        let is_valid = file.starts_with(&header(generation, bytes));
        is_valid.then(|| Self { generation, bytes: file.slice_ref(bytes), rest: file.slice_ref(rest) })
    }
}

/// The contents of the two files that alternately store a vote, log or snapshot. A missing file reads as empty.
#[derive(Debug)]
pub(crate) struct Pair {
    pub(crate) kind: Kind,
    files: [Bytes; 2],
    /// The newest valid value.
    pub(crate) value: Option<Value>,
    /// The highest synced position recorded in either file; `None` for new files and for format version 1.
    pub(crate) mark: Option<Mark>,
}

impl Pair {
    pub(crate) fn parse(kind: Kind, files: [Bytes; 2]) -> Self {
        let values = (0..)
            .zip(&files)
            .filter_map(|(index, file)| Value::read(file).filter(|value| value.generation % 2 == index));
        let value = values.max_by_key(|value| value.generation);
        let mark = files.iter().filter_map(|file| Mark::read(file, MARK_AT)).max();
        Self { kind, files, value, mark }
    }

    /// Raises this pair's synced position (`mark`) to the copy of it that the file pair `other` stores, if the copy
    /// is higher. This exposes data loss even if both of this pair's files were deleted or rolled back.
    pub(crate) fn add_witness(&mut self, other: &Self) {
        self.mark = other.files.iter().filter_map(|file| Mark::read(file, WITNESS_AT)).chain(self.mark).max();
    }

    pub(crate) fn generation(&self) -> u64 {
        self.value.as_ref().map_or(0, |value| value.generation)
    }

    /// The newest state that is known to have been durable.
    pub(crate) fn durable(&self) -> Mark {
        self.mark.unwrap_or_default().max(Mark { generation: self.generation(), appended_bytes: 0 })
    }

    fn file(&self, generation: u64) -> &Bytes {
        let [even, odd] = &self.files;
        if generation.is_multiple_of(2) { even } else { odd }
    }

    /// Checks whether the newer of the two files is lost or unreadable, in which case [`Self::value`] came from the
    /// older file and is out of date. Returns the damaged file's name and the reason.
    pub(crate) fn damage(&self) -> Option<(String, String)> {
        for index in 0..2 {
            let blocks = [0, MARK_AT].into_iter().filter_map(|at| Block::parse(self.file(index), at));
            if let Some(version) = blocks.map(|block| block.version).find(|found| *found > FORMAT_VERSION) {
                let reason =
                    format!("has format version {version}; this release reads up to {FORMAT_VERSION}");
                return Some((self.kind.file(index), reason));
            }
        }
        let lost = match self.mark {
            Some(mark) => (mark.generation > self.generation()).then_some(mark.generation),
            None => (!self.is_spare_older()).then(|| self.generation() + 1),
        }?;
        Some((self.kind.file(lost), self.describe(lost).to_owned()))
    }

    /// Returns the names of the files that lack their record of the synced position (`Mark`), although another file
    /// has one. This alone does not mean that data was lost; [`Self::damage`] checks for that.
    pub(crate) fn unmarked_files(&self) -> impl Iterator<Item = String> {
        let is_unmarked =
            |index: &u64| self.mark.is_some() && Mark::read(self.file(*index), MARK_AT).is_none();
        (0..2).filter(is_unmarked).map(|index| self.kind.file(index))
    }

    /// Whether the file that does not hold the current value is unused or holds the previous value. If it is neither,
    /// it may have held a newer value that is now corrupt. This check is the fallback for files with no record of the
    /// synced position (`Mark`), as in format version 1.
    fn is_spare_older(&self) -> bool {
        let spare = self.file(self.generation() + 1);
        let is_unused = spare.iter().take(HEADER_BYTES as usize + BLOCK_BYTES).all(|byte| *byte == 0);
        match self.generation() {
            // Skip the check for snapshots. An older snapshot is usable as long as the log continues from it, and a
            // gap between the snapshot and the log is detected separately.
            _ if self.kind == Kind::Snapshot => true,
            0 => is_unused,
            1 => is_unused && spare.len() as u64 > HEADER_BYTES,
            current => Block::parse(spare, 0).is_some_and(|header| header.generation == current - 1),
        }
    }

    fn describe(&self, generation: u64) -> &'static str {
        let file = self.file(generation);
        match Block::parse(file, 0) {
            _ if file.is_empty() => "is missing or empty",
            None => "has no valid header",
            Some(header) if header.length.saturating_add(HEADER_BYTES) > file.len() as u64 => "is truncated",
            Some(_) if Value::read(file).is_some() => "was replaced by an older copy",
            Some(_) => "fails its checksum",
        }
    }
}
