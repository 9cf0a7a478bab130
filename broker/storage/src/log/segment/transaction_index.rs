//! The aborted transactions of a segment, in `.txnindex`, which `read_committed` consumers skip.

use std::collections::BTreeMap;
use std::io::IoSlice;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::{Buf as _, BufMut as _};
use parking_lot::{Mutex, MutexGuard};
use wire::ids::{Offset, ProducerId};

use super::batches::overlap;
use super::file::SegmentFile;
use crate::FileError;
use crate::log::io::{self, DiskFile, account};
use crate::log::names::Kind;

/// A transaction that was aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// The producer id.
    pub producer_id: ProducerId,
    /// The offset of its first record.
    pub first_offset: Offset,
    /// The offset of its abort marker.
    pub last_offset: Offset,
    /// The last stable offset after the abort. All transactions that began before this offset have ended, so a search
    /// for them can stop at this entry.
    pub last_stable_offset: Offset,
}

pub(crate) const ENTRY_BYTES: usize = 34;

/// A segment's `.txnindex`. The file exists only if the segment has aborted transactions.
#[derive(Debug)]
pub(crate) struct TransactionIndex {
    file: SegmentFile,
    /// Whether the file exists. Cached, because most segments have none and every `read_committed` fetch
    /// checks.
    exists: AtomicBool,
    /// Whether the file is yet to be written from `known`. A saturated directory creates none for an active segment.
    is_deferred: AtomicBool,
    known: Mutex<Known>,
}

/// The aborted transactions that this process derived from the segment's batches. Readers use this cache instead
/// of the `.txnindex` file.
#[derive(Clone, Debug)]
struct Known {
    /// The aborted transactions, sorted by the offset of their abort marker.
    entries: Vec<AbortedTransaction>,
    /// The offset from which `entries` includes every abort marker.
    from: Offset,
    /// A lower bound on the last stable offset at the end of the segment: no transaction that began before it ends in
    /// a later segment.
    stable: Offset,
    /// False if `entries` may miss abort markers that are in damaged ranges.
    is_complete: bool,
    /// For each transaction whose marker may be in a damaged range, the offsets from its first record up to the
    /// damage.
    undecided: Vec<Range<Offset>>,
}

impl Known {
    const NOTHING: Self = Self {
        entries: Vec::new(),
        from: Offset(i64::MAX),
        stable: Offset(0),
        is_complete: true,
        undecided: Vec::new(),
    };
}

impl TransactionIndex {
    pub(crate) const fn new(dir: Arc<Path>, base_offset: Offset, exists: bool) -> Self {
        let file = SegmentFile::new(dir, base_offset, Kind::TransactionIndex);
        Self {
            file,
            exists: AtomicBool::new(exists),
            is_deferred: AtomicBool::new(false),
            known: Mutex::new(Known::NOTHING),
        }
    }

    /// The index of a new segment.
    pub(crate) fn empty(dir: Arc<Path>, base_offset: Offset) -> Self {
        let index = Self::new(dir, base_offset, false);
        index.track_from(base_offset);
        index
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock()
    }

    /// Marks the cached entries as complete from `offset`, the segment's current end, since every later abort goes
    /// through [`append`](Self::append).
    pub(crate) fn track_from(&self, offset: Offset) {
        let mut known = self.known();
        known.from = known.from.min(offset);
    }

    pub(crate) fn is_known_from(&self, offset: Offset) -> bool {
        self.known().from <= offset
    }

    /// Returns the cached aborted transactions, or `None` if the cache may lack an abort marker at or after `offset`.
    pub(crate) fn complete_from(&self, offset: Offset) -> Option<Vec<AbortedTransaction>> {
        let known = self.known();
        (known.from <= offset && known.is_complete).then(|| known.entries.clone())
    }

    /// The cached entries.
    pub(crate) fn aborts(&self) -> Aborts {
        let known = self.known();
        Aborts { entries: known.entries.clone(), is_complete: known.is_complete && known.from == Offset(0) }
    }

    /// Marks the cached aborted transactions as stale, so that they are derived from the batches again on their next
    /// use.
    pub(crate) fn invalidate(&self) {
        let mut known = self.known();
        *known = Known { entries: std::mem::take(&mut known.entries), ..Known::NOTHING };
    }

    /// Caches the aborted transactions `derived` from all batches before `end`, unless those batches have since
    /// changed.
    pub(crate) fn learn(
        &self,
        derived: Aborts,
        undecided: Vec<Range<Offset>>,
        end: Offset,
        stable: Offset,
        are_current: impl FnOnce() -> bool,
    ) {
        let mut known = self.known();
        if are_current() {
            let Aborts { mut entries, is_complete } = derived;
            entries.retain(|entry| entry.last_offset < end);
            entries.extend(known.entries.iter().filter(|entry| entry.last_offset >= end));
            *known = Known { entries, from: Offset(0), stable, is_complete, undecided };
        }
    }

    /// Returns the first offset range that overlaps `offsets` and belongs to a transaction of unknown outcome. Each
    /// such range runs from the transaction's first record to the damaged range that may have held its marker.
    pub(crate) fn undecided_among(&self, offsets: &Range<Offset>) -> Option<Range<Offset>> {
        let known = self.known();
        known.undecided.iter().filter(|it| overlap(it, offsets)).min_by_key(|it| it.start).cloned()
    }

    /// Adds to `found` the aborted transactions that overlap `from..upto`. Returns true if later segments need not be
    /// searched.
    pub(crate) fn collect(&self, from: Offset, upto: Offset, found: &mut Vec<AbortedTransaction>) -> bool {
        let known = self.known();
        let first = known.entries.partition_point(|entry| entry.last_offset < from);
        for entry in known.entries.iter().skip(first) {
            found.extend((entry.first_offset < upto).then_some(entry));
            if entry.last_stable_offset >= upto {
                return true;
            }
        }
        known.stable >= upto
    }

    /// The `.txnindex` file, if the segment is supposed to have one.
    pub(crate) fn file(&self) -> Option<&SegmentFile> {
        self.exists.load(Ordering::Acquire).then_some(&self.file)
    }

    /// Opens the `.txnindex` file, if the segment has one.
    fn get(&self) -> Result<Option<Arc<DiskFile>>, FileError> {
        if self.exists.load(Ordering::Acquire) { self.file.get().map(Some) } else { Ok(None) }
    }

    /// The unverified entries of the file.
    pub(crate) fn read_file(&self) -> Result<Vec<AbortedTransaction>, FileError> {
        if self.is_deferred() { Ok(self.known().entries.clone()) } else { Ok(decode(&self.content()?)) }
    }

    fn content(&self) -> Result<Vec<u8>, FileError> {
        match self.get() {
            Ok(Some(file)) => file.read_readable(0, file.size_bytes()? as usize),
            Err(error) if !io::is_not_found(&error) => Err(error),
            _ => Ok(Vec::new()),
        }
    }

    /// Appends aborted transactions to the index. After an error, call [`truncate`](Self::truncate) to remove any
    /// partial write.
    pub(crate) fn append(&self, transactions: &[AbortedTransaction]) -> Result<(), FileError> {
        self.write(transactions)?;
        self.known().entries.extend(transactions);
        Ok(())
    }

    /// Like [`append`](Self::append), for the active segment.
    pub(crate) fn append_to_active(&self, transactions: &[AbortedTransaction]) -> Result<(), FileError> {
        if transactions.is_empty() {
            return Ok(());
        }
        if self.defer() {
            self.known().entries.extend(transactions);
            return Ok(());
        }
        self.write_deferred()?;
        self.append(transactions)
    }

    /// Postpones the creation of the file if the directory is saturated, and returns whether it did.
    fn defer(&self) -> bool {
        let defers = self.file().is_none() && account::is_saturated();
        self.is_deferred.fetch_or(defers, Ordering::AcqRel);
        defers
    }

    pub(crate) fn is_deferred(&self) -> bool {
        self.is_deferred.load(Ordering::Acquire)
    }

    /// Writes the file if that was postponed.
    pub(crate) fn write_deferred(&self) -> Result<(), FileError> {
        if self.is_deferred() {
            let entries = self.known().entries.clone();
            self.keep(0)?;
            self.write(&entries)?;
            self.is_deferred.store(false, Ordering::Release);
        }
        Ok(())
    }

    fn write(&self, transactions: &[AbortedTransaction]) -> Result<(), FileError> {
        if transactions.is_empty() {
            return Ok(());
        }
        let file = self.file.get_or_create()?;
        self.exists.store(true, Ordering::Release);
        file.write_at(&mut [IoSlice::new(&encode(transactions))], file.size_bytes()?)
    }

    /// Replaces all entries by those derived from the whole segment.
    pub(crate) fn rewrite(&self, entries: Vec<AbortedTransaction>, is_active: bool) -> Result<(), FileError> {
        let is_deferred = is_active && !entries.is_empty() && self.defer();
        *self.known() = Known { entries, from: Offset(0), ..Known::NOTHING };
        if is_deferred { Ok(()) } else { self.rebuild_file().map(drop) }
    }

    /// Rewrites the file if the cached entries are complete and differ from it. Returns whether it did.
    pub(crate) fn rebuild_file(&self) -> Result<bool, FileError> {
        let known = self.known().clone();
        if known.from > Offset(0) || self.content()? == encode(&known.entries) {
            return Ok(false);
        }
        self.keep(0)?;
        self.write(&known.entries).map(|()| true)
    }

    /// Adds entries to the file for abort markers written by a repair. Kafka reads the file, and so does this
    /// broker if the markers are damaged later.
    pub(crate) fn insert_into_file(&self, added: &[AbortedTransaction]) -> Result<(), FileError> {
        if added.is_empty() {
            return Ok(());
        }
        let entries = merge(added.to_vec(), self.read_file()?);
        self.keep(0)?;
        self.write(&entries)
    }

    /// Replaces the file's entries from the marker at `from` on, if the segment has a file and they differ.
    pub(crate) fn replace_in_file(
        &self,
        from: Offset,
        replacement: impl Iterator<Item = AbortedTransaction>,
    ) -> Result<(), FileError> {
        if self.file().is_none() {
            return Ok(());
        }
        let stored = self.read_file()?;
        let kept = stored.iter().take_while(|entry| entry.last_offset < from).count();
        let replacement: Vec<_> = replacement.collect();
        if stored.get(kept..) == Some(&replacement) {
            return Ok(());
        }
        self.keep(kept)?;
        self.write(&replacement)
    }

    /// Takes over the entries of `old`, this segment's previous index, whose file was deleted.
    pub(crate) fn inherit(&self, old: &Self) -> Result<(), FileError> {
        let stored = old.read_file()?;
        *self.known() = old.known().clone();
        self.keep(0)?;
        self.write(&stored)
    }

    fn keep(&self, transactions: usize) -> Result<(), FileError> {
        self.get()?.map_or(Ok(()), |file| file.truncate((transactions * ENTRY_BYTES) as u64))
    }

    /// Keeps the transactions that ended before `end_offset`.
    pub(crate) fn truncate(&self, end_offset: Offset) -> Result<(), FileError> {
        {
            let mut known = self.known();
            known.entries.retain(|entry| entry.last_offset < end_offset);
            known.undecided.retain(|undecided| undecided.end < end_offset);
            (known.from, known.stable) = (known.from.min(end_offset), Offset(0));
        }
        let kept = self.read_file()?.iter().take_while(|entry| entry.last_offset < end_offset).count();
        self.keep(kept)
    }

    pub(crate) fn hold_open(&self) -> Result<(), FileError> {
        self.file().map_or(Ok(()), SegmentFile::hold_open)
    }

    pub(crate) fn sync(&self) -> Result<(), FileError> {
        self.get()?.map_or(Ok(()), |file| file.sync())
    }
}

/// Encodes transactions in the file format.
pub(crate) fn encode(transactions: &[AbortedTransaction]) -> Vec<u8> {
    let mut content = Vec::with_capacity(transactions.len() * ENTRY_BYTES);
    for transaction in transactions {
        content.put_i16(0);
        content.put_i64(transaction.producer_id.0);
        content.put_i64(transaction.first_offset.0);
        content.put_i64(transaction.last_offset.0);
        content.put_i64(transaction.last_stable_offset.0);
    }
    content
}

/// The transactions in a file's content.
pub(crate) fn decode(content: &[u8]) -> Vec<AbortedTransaction> {
    let read = |mut entry: &[u8]| {
        let _version = entry.get_i16();
        AbortedTransaction {
            producer_id: ProducerId(entry.get_i64()),
            first_offset: Offset(entry.get_i64()),
            last_offset: Offset(entry.get_i64()),
            last_stable_offset: Offset(entry.get_i64()),
        }
    };
    content.as_chunks::<ENTRY_BYTES>().0.iter().map(|entry| read(entry)).collect()
}

/// The aborts that were recorded for a segment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Aborts {
    /// The aborted transactions, sorted by the offset of their abort marker.
    pub(crate) entries: Vec<AbortedTransaction>,
    /// Whether `entries` is known to include every abort whose marker is in a damaged range.
    pub(crate) is_complete: bool,
}

/// Merges the aborted transactions `derived` from a damaged segment's readable batches with those `stored` in its
/// `.txnindex` file. The file is the only record of the abort markers in the damaged ranges.
pub(crate) fn merge(
    derived: Vec<AbortedTransaction>,
    stored: Vec<AbortedTransaction>,
) -> Vec<AbortedTransaction> {
    let mut all: BTreeMap<_, Vec<AbortedTransaction>> = BTreeMap::new();
    for entry in stored.into_iter().chain(derived) {
        let same_marker = all.entry(entry.last_offset).or_default();
        // Keep a second entry for the same abort marker if it has a later first offset. This happens when a repair
        // has inserted a marker in the middle of a transaction. Consumers stop skipping the producer's records at the
        // inserted marker, so they need another entry to skip the rest.
        if same_marker.iter().all(|known| known.first_offset < entry.first_offset) {
            for known in &mut *same_marker {
                known.last_stable_offset = known.last_stable_offset.min(entry.first_offset);
            }
            same_marker.push(entry);
        }
    }
    all.into_values().flatten().collect()
}
