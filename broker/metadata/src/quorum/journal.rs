//! The quorum's log and vote on disk.

use crc_fast::CrcAlgorithm::Crc32Iscsi;
use openraft::{LogId, RaftLogId};
use serde::{Deserialize, Serialize};

use super::disk::Disk;
use super::slots::{SlotError, Slots};
use super::{Entry, Vote};

/// Length and checksum before each entry.
const PREFIX_BYTES: usize = 8;
const VOTE_BYTES: u64 = 512;

/// What the log's file begins with; entries are added behind it.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Base {
    purged: Option<LogId<u64>>,
}

/// What a journal held when it was opened.
#[derive(Debug, Default)]
pub(super) struct Recovered {
    pub(super) vote: Option<Vote>,
    pub(super) purged: Option<LogId<u64>>,
    pub(super) entries: Vec<Entry>,
}

/// Each entry's checksum begins with the one before it, so that an entry of an older log that is left behind the end
/// is never taken for one of this log.
#[derive(Clone, Copy, Debug)]
struct End {
    at: u64,
    checksum: u32,
}

/// The files, and where each entry ends.
pub(super) struct Journal {
    log: Slots,
    votes: Slots,
    /// The end of the base, then of each entry.
    ends: Vec<End>,
    /// The index of the first entry.
    first: u64,
}

impl Journal {
    pub(super) fn open(disk: &dyn Disk, capacity_bytes: u64) -> Result<(Self, Recovered), SlotError> {
        let (votes, vote) = Slots::open(disk, "vote", VOTE_BYTES)?;
        let (log, base) = Slots::open(disk, "log", capacity_bytes)?;
        let base: Base = base.and_then(|base| postcard::from_bytes(&base).ok()).unwrap_or_default();
        let entries = read_entries(&log.read_additions()?, log.generation());
        let vote: Option<Vote> = vote.and_then(|vote| postcard::from_bytes(&vote).ok());
        let mut journal = Self { log, votes, ends: Vec::new(), first: 0 };
        // What was read may not be on the disk, when the last life ended at a failed sync. Nobody may hear of an
        // entry that could be forgotten again.
        journal.rewrite(base.purged, &entries)?;
        Ok((journal, Recovered { vote, purged: base.purged, entries }))
    }

    pub(super) fn vote(&mut self, vote: &Vote) -> Result<(), SlotError> {
        self.votes.replace(&encoded(vote), b"")
    }

    /// Adds entries behind the last one; they are on disk after [`sync`](Self::sync).
    pub(super) fn append(&mut self, entries: &[Entry]) -> Result<(), SlotError> {
        let Some(end) = self.ends.last().copied() else { return Ok(()) };
        let mut ends = Vec::with_capacity(entries.len());
        let bytes = framed(entries, end, &mut ends);
        self.log.add(end.at, &bytes)?;
        self.ends.extend(ends);
        Ok(())
    }

    pub(super) fn sync(&self) -> Result<(), SlotError> {
        self.log.sync()
    }

    /// Takes off the entries from `index` on.
    pub(super) fn truncate(&mut self, index: u64) -> Result<(), SlotError> {
        let kept = usize::try_from(index.saturating_sub(self.first)).unwrap_or(usize::MAX);
        self.ends.truncate(kept.saturating_add(1));
        let Some(end) = self.ends.last() else { return Ok(()) };
        if end.at + (PREFIX_BYTES as u64) <= self.log.capacity_bytes() {
            self.log.add(end.at, &[0; PREFIX_BYTES])?;
        }
        self.log.sync()
    }

    /// Begins the log anew behind `purged`, with `entries`.
    pub(super) fn rewrite(&mut self, purged: Option<LogId<u64>>, entries: &[Entry]) -> Result<(), SlotError> {
        let start = End { at: 0, checksum: seed(self.log.generation() + 1) };
        let mut ends = vec![start];
        let mut bytes = framed(entries, start, &mut ends);
        bytes.extend([0; PREFIX_BYTES]);
        self.log.replace(&encoded(&Base { purged }), &bytes)?;
        self.ends = ends;
        self.first = purged.map_or(0, |purged| purged.index + 1);
        Ok(())
    }

    /// Makes room for that many bytes of entries, while there may be space.
    pub(super) fn reserve(&mut self, capacity_bytes: u64) -> Result<(), SlotError> {
        self.log.reserve(capacity_bytes)
    }

    /// How much of the allocated space the entries take.
    pub(super) fn used_bytes(&self) -> u64 {
        self.ends.last().map_or(0, |end| end.at)
    }

    /// The allocated space.
    pub(super) fn capacity_bytes(&self) -> u64 {
        self.log.capacity_bytes()
    }
}

#[expect(clippy::cast_possible_truncation, reason = "any 32 bits that differ between generations will do")]
fn seed(generation: u64) -> u32 {
    generation as u32
}

fn encoded<T: Serialize>(value: &T) -> Vec<u8> {
    // Writing into a Vec fails for no type that is used here: all know their lengths.
    postcard::to_allocvec(value).unwrap_or_default()
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "the algorithm has 32 bits; an entry is smaller than a frame"
)]
fn framed(entries: &[Entry], mut end: End, ends: &mut Vec<End>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for entry in entries {
        let entry = encoded(entry);
        end.checksum = checksum(end.checksum, &entry);
        end.at += (PREFIX_BYTES + entry.len()) as u64;
        bytes.extend((entry.len() as u32).to_le_bytes());
        bytes.extend(end.checksum.to_le_bytes());
        bytes.extend(entry);
        ends.push(end);
    }
    bytes
}

#[expect(clippy::cast_possible_truncation, reason = "the algorithm has 32 bits")]
fn checksum(before: u32, entry: &[u8]) -> u32 {
    let mut digest = crc_fast::Digest::new(Crc32Iscsi);
    digest.update(&before.to_le_bytes());
    digest.update(entry);
    digest.finalize() as u32
}

/// The entries up to the first that is not whole.
fn read_entries(mut bytes: &[u8], generation: u64) -> Vec<Entry> {
    let mut before = seed(generation);
    let mut entries: Vec<Entry> = Vec::new();
    while let Some((prefix, rest)) = bytes.split_first_chunk::<PREFIX_BYTES>() {
        let [l0, l1, l2, l3, c0, c1, c2, c3] = *prefix;
        let length = u32::from_le_bytes([l0, l1, l2, l3]) as usize;
        let sum = u32::from_le_bytes([c0, c1, c2, c3]);
        let Some((entry, rest)) = rest.split_at_checked(length).filter(|_| length > 0) else { break };
        if checksum(before, entry) != sum {
            break;
        }
        let Ok(entry) = postcard::from_bytes::<Entry>(entry) else { break };
        debug_assert!(
            entries.last().is_none_or(|last| last.get_log_id().index + 1 == entry.get_log_id().index)
        );
        entries.push(entry);
        (before, bytes) = (sum, rest);
    }
    entries
}
