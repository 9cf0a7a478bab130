//! The quorum's log and vote on disk.

use super::disk::Disk;
use super::error::SlotError;
use super::format::encode;
use super::format::frames::{self, End};
use super::format::records::{self, LogId, StoredVote};
use super::inspect::Inspection;
use super::slots::Slots;
use super::{Entry, Vote};

pub(super) const VOTE_BYTES: u64 = 512;

/// The pair of log files and the pair of vote files. Each pair also records the other's synced position, so that
/// the loss of a whole pair is detected.
pub(super) struct Journal {
    log: Slots,
    votes: Slots,
    end: End,
    floor: Option<LogId>,
}

impl Journal {
    pub(super) fn open(disk: &dyn Disk, capacity_bytes: u64, found: &Inspection) -> Result<Self, SlotError> {
        let votes = Slots::open(disk, &found.vote_files, VOTE_BYTES)?;
        let log = Slots::open(disk, &found.log_files, capacity_bytes)?;
        let floor = found.vote.and_then(|stored| stored.floor);
        let mut journal = Self { log, votes, end: End::start(0), floor };
        // Rewrite the log before acknowledging any entry: after a failed fsync, the entries just read may exist
        // only in the page cache.
        journal.rewrite(found.purged, found.entries.iter().cloned())?;
        journal.log.witness(&journal.votes)?;
        Ok(journal)
    }

    pub(super) fn vote(&mut self, vote: &Vote) -> Result<(), SlotError> {
        self.votes.replace(&encode(&StoredVote { vote: (*vote).into(), floor: self.floor }))?;
        self.log.witness(&self.votes)
    }

    /// Appends entries. They are durable after [`sync`](Self::sync).
    pub(super) fn append(&mut self, entries: &[Entry]) -> Result<(), SlotError> {
        let (bytes, end) = frames::write(entries.iter().map(Into::into), self.end);
        self.log.add(self.end.at, &bytes)?;
        self.end = end;
        Ok(())
    }

    pub(super) fn sync(&mut self) -> Result<(), SlotError> {
        self.log.sync(self.end.at)?;
        self.votes.witness(&self.log)
    }

    /// Writes and syncs without changing anything, so that an idle member notices a stalled disk.
    pub(super) fn probe(&self) -> Result<(), SlotError> {
        self.log.write_mark()
    }

    /// Writes a new generation of the log that holds only `entries`. `purged` is the id of the entry before them.
    /// Truncation uses this too, because a log that was shortened in place would end before its recorded synced
    /// position and look corrupt.
    pub(super) fn rewrite(
        &mut self,
        purged: Option<LogId>,
        entries: impl Iterator<Item = records::Entry>,
    ) -> Result<(), SlotError> {
        let (bytes, end) = frames::write(entries, End::start(self.log.generation() + 1));
        self.log.replace_with_additions(&encode(&purged), &bytes, end.at)?;
        self.end = end;
        self.votes.witness(&self.log)
    }

    /// Preallocates space for this many bytes of entries, in case the disk fills later.
    pub(super) fn reserve(&mut self, capacity_bytes: u64) -> Result<(), SlotError> {
        self.log.reserve_ahead(capacity_bytes)
    }

    /// The bytes that entries occupy in the preallocated log file.
    pub(super) fn used_bytes(&self) -> u64 {
        self.end.at
    }

    /// The preallocated capacity of the log file.
    pub(super) fn capacity_bytes(&self) -> u64 {
        self.log.room_bytes()
    }
}
