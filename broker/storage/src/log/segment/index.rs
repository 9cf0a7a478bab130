//! A segment's indexes: sorted entries of one size, appended by pwrite and searched by pread.

use std::io::IoSlice;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use bytes::Buf as _;
use parking_lot::{RwLock, RwLockReadGuard};
use wire::ids::Offset;

use super::file::SegmentFile;
use crate::FileError;
use crate::log::io::{DiskFile, Unreadable, account, is_full, is_not_found};
use crate::log::names::Kind;

/// One entry of an index.
pub(crate) trait Entry: Copy + PartialEq + std::fmt::Debug {
    /// The kind of index file that stores this type of entry.
    const KIND: Kind;
    const SIZE_BYTES: usize;
    /// The sort key.
    fn key(self) -> i64;
    fn write(self, buffer: &mut Vec<u8>);
    /// Reads an entry of `SIZE_BYTES`.
    fn read(entry: &[u8]) -> Self;
}

/// An entry of the offset index (`.index`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OffsetEntry {
    /// The batch's last offset, less the segment's base offset.
    pub(crate) relative_offset: u32,
    /// The position of the batch's first byte.
    pub(crate) position: u32,
}

/// An entry of the time index (`.timeindex`): the largest timestamp up to a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeEntry {
    pub(crate) timestamp_ms: i64,
    /// The last offset of the batch with this timestamp, relative to the segment's base offset.
    pub(crate) relative_offset: u32,
}

impl Entry for OffsetEntry {
    const KIND: Kind = Kind::OffsetIndex;
    const SIZE_BYTES: usize = 8;

    fn key(self) -> i64 {
        self.relative_offset.into()
    }

    fn write(self, buffer: &mut Vec<u8>) {
        buffer.extend(self.relative_offset.to_be_bytes());
        buffer.extend(self.position.to_be_bytes());
    }

    fn read(mut entry: &[u8]) -> Self {
        Self { relative_offset: entry.get_u32(), position: entry.get_u32() }
    }
}

impl Entry for TimeEntry {
    const KIND: Kind = Kind::TimeIndex;
    const SIZE_BYTES: usize = 12;

    fn key(self) -> i64 {
        self.timestamp_ms
    }

    fn write(self, buffer: &mut Vec<u8>) {
        buffer.extend(self.timestamp_ms.to_be_bytes());
        buffer.extend(self.relative_offset.to_be_bytes());
    }

    fn read(mut entry: &[u8]) -> Self {
        Self { timestamp_ms: entry.get_i64(), relative_offset: entry.get_u32() }
    }
}

/// The number of bytes that an index search reads at a time. A lookup near the end of the index, as for a caught-up
/// consumer, needs only one read.
const WINDOW_BYTES: usize = 8192;

/// A sentinel for an entry count that has not been computed from the file size yet.
const UNKNOWN: u32 = u32::MAX;

/// The maximum number of index entries buffered before a write. Batching pays off: an 8-byte write costs half as
/// much as a 16 KiB one.
const PENDING_MAX: usize = 128;

/// The most entries of a rebuilt index that are kept in memory while its directory is saturated. Omitting the others
/// only slows lookups.
const DEFERRED_MAX: usize = 1024;

/// An index file. The active segment's newest entries are buffered in memory.
#[derive(Debug)]
pub(crate) struct Index<E> {
    file: SegmentFile,
    /// The number of entries in the file. Changes together with `pending`.
    written: AtomicU32,
    pending: RwLock<Vec<E>>,
    /// Whether the file is yet to be created, because the index was rebuilt in a saturated directory.
    is_absent: AtomicBool,
}

impl<E: Entry> Index<E> {
    /// Creates a handle to an existing index file, without opening it.
    pub(crate) const fn new(dir: Arc<Path>, base_offset: Offset) -> Self {
        let file = SegmentFile::new(dir, base_offset, E::KIND);
        Self {
            file,
            written: AtomicU32::new(UNKNOWN),
            pending: RwLock::new(Vec::new()),
            is_absent: AtomicBool::new(false),
        }
    }

    /// Creates an empty index.
    pub(crate) fn create(dir: Arc<Path>, base_offset: Offset) -> Result<Self, FileError> {
        let file = SegmentFile::create(dir, base_offset, E::KIND)?;
        Ok(Self {
            file,
            written: AtomicU32::new(0),
            pending: RwLock::new(Vec::new()),
            is_absent: AtomicBool::new(false),
        })
    }

    pub(crate) const fn file(&self) -> &SegmentFile {
        &self.file
    }

    /// The file, unless it is yet to be created.
    pub(crate) fn written_file(&self) -> Option<&SegmentFile> {
        if self.is_absent.load(Ordering::Acquire) { None } else { Some(&self.file) }
    }

    /// Whether [`write_pending`](Self::write_pending) has anything to do.
    pub(crate) fn is_unwritten(&self) -> bool {
        self.is_absent.load(Ordering::Acquire) || !self.pending.read().is_empty()
    }

    /// Returns the number of entries in the file, and a read lock on the entries buffered in memory. Only the log's
    /// writer changes either, and it never holds the lock during I/O.
    fn pending(&self) -> Result<(u32, RwLockReadGuard<'_, Vec<E>>), FileError> {
        self.count()?;
        let pending = self.pending.read();
        Ok((self.written.load(Ordering::Acquire), pending))
    }

    /// Counts the entries in the file, if that was not done yet.
    fn count(&self) -> Result<(), FileError> {
        if self.written.load(Ordering::Acquire) != UNKNOWN {
            return Ok(());
        }
        // Treat a missing index as empty: the disk may have been too full to create it.
        let size_bytes = match self.file.size_bytes() {
            Err(error) if is_not_found(&error) => 0,
            size_bytes => size_bytes?,
        };
        let counted = size_bytes / E::SIZE_BYTES as u64;
        let counted = u32::try_from(counted).unwrap_or(UNKNOWN - 1);
        // If another thread has set the count, keep it: an append may already have raised it.
        let _ = self.written.compare_exchange(UNKNOWN, counted, Ordering::AcqRel, Ordering::Acquire);
        Ok(())
    }

    /// Sets the number of written entries and the buffered entries together.
    fn settle(&self, written: u32, pending: Vec<E>) {
        let mut guard = self.pending.write();
        self.written.store(written, Ordering::Release);
        *guard = pending;
    }

    /// The number of entries.
    pub(crate) fn len(&self) -> Result<u32, FileError> {
        let (written, pending) = self.pending()?;
        Ok(written + pending.len() as u32)
    }

    pub(crate) fn size_bytes(&self) -> Result<u64, FileError> {
        Ok(u64::from(self.len()?) * E::SIZE_BYTES as u64)
    }

    /// Appends entries to the index. After an error, call [`truncate`](Self::truncate) to remove any partial write.
    pub(crate) fn append(&self, entries: &[E]) -> Result<(), FileError> {
        if entries.is_empty() {
            return Ok(());
        }
        self.count()?;
        let mut pending = self.pending.write();
        pending.extend_from_slice(entries);
        let is_enough = pending.len() >= PENDING_MAX;
        drop(pending);
        if is_enough && !account::is_saturated() { self.write_pending() } else { Ok(()) }
    }

    /// Writes the buffered entries. They stay buffered after an error.
    pub(crate) fn write_pending(&self) -> Result<(), FileError> {
        match self.write_at_end() {
            Err(error) if Unreadable::of(&error).is_some() => {
                // An index that lacks some entries only makes lookups read further.
                let (written, pending) =
                    self.pending().map(|(written, pending)| (written, pending.clone()))?;
                let readable = self.read(0, written)?.len() as u32;
                self.file.get()?.truncate(u64::from(readable) * E::SIZE_BYTES as u64)?;
                self.settle(readable, pending);
                self.write_at_end()
            }
            written => written,
        }
    }

    fn write_at_end(&self) -> Result<(), FileError> {
        if !self.is_unwritten() {
            return Ok(());
        }
        let (written, pending) = self.pending()?;
        let position = u64::from(written) * E::SIZE_BYTES as u64;
        let written = written + pending.len() as u32;
        self.file.get_or_create()?.write_at(&mut [IoSlice::new(&encode(&pending))], position)?;
        drop(pending);
        self.settle(written, Vec::new());
        self.is_absent.store(false, Ordering::Release);
        Ok(())
    }

    /// Replaces all entries, writing only those that differ. If they do not fit on the disk, the index is left empty,
    /// which only slows lookups.
    ///
    /// A saturated directory keeps them in memory, unless that would leave a closed segment with a part of its index.
    /// Apache Kafka would take the last timestamp in it for the segment's latest, and delete the segment early.
    pub(crate) fn rewrite(&self, entries: &[E], is_active: bool) -> Result<(), FileError> {
        let written = self.pending()?.0;
        // Read only as many entries as are compared, because Kafka preallocates the active segment's indexes with
        // 10 MiB of zeros.
        let present = self.read(0, written.min(u32::try_from(entries.len()).unwrap_or(u32::MAX)))?;
        let same = present.iter().zip(entries).take_while(|(a, b)| a == b).count();
        self.truncate(same as u32)?;
        if account::is_saturated() && (is_active || self.lacks_file()) {
            self.defer(same as u32, entries.get(same..).unwrap_or_default());
            return Ok(());
        }
        // Create the index file even if it has no entries, because Kafka expects it to exist.
        let created = self.file.get_or_create().map(drop);
        let append = || {
            self.append(entries.get(same..).unwrap_or_default())?;
            self.write_pending()
        };
        match created.and_then(|()| append()) {
            Err(error) if is_full(&error) => {
                tracing::warn!(%error, "an index is not complete");
                self.truncate(0)
            }
            result => result,
        }
    }

    /// Keeps `rest`, or evenly spaced entries up to its last, in memory after the `written` entries.
    fn defer(&self, written: u32, rest: &[E]) {
        let spacing = rest.len().div_ceil(DEFERRED_MAX).max(1);
        self.settle(written, rest.iter().rev().step_by(spacing).rev().copied().collect());
        self.is_absent.store(self.lacks_file(), Ordering::Release);
    }

    fn lacks_file(&self) -> bool {
        self.file.size_bytes().is_err_and(|error| is_not_found(&error))
    }

    /// Keeps the first `entries`.
    pub(crate) fn truncate(&self, entries: u32) -> Result<(), FileError> {
        let (written, mut pending) = self.pending().map(|(written, pending)| (written, pending.clone()))?;
        let kept = written.min(entries);
        // Truncate even if all written entries stay, because a failed write may have left partial data.
        match self.file.get() {
            Err(error) if is_not_found(&error) => {}
            file => file?.shorten(u64::from(kept) * E::SIZE_BYTES as u64)?,
        }
        pending.truncate((entries - kept) as usize);
        self.settle(kept, pending);
        Ok(())
    }

    /// Keeps the entries at the front for which `keep` holds.
    pub(crate) fn truncate_where(&self, keep: impl Fn(E) -> bool) -> Result<(), FileError> {
        let kept = self.partition_point(keep)?;
        if kept < self.len()? { self.truncate(kept) } else { Ok(()) }
    }

    pub(crate) fn last(&self) -> Result<Option<E>, FileError> {
        self.len()?.checked_sub(1).map_or(Ok(None), |last| self.get(last))
    }

    /// The last entry whose key is not above `key`.
    pub(crate) fn last_up_to(&self, key: i64) -> Result<Option<E>, FileError> {
        let after = self.partition_point(|entry| entry.key() <= key)?;
        after.checked_sub(1).map_or(Ok(None), |last| self.get(last))
    }

    /// The second-to-last of the leading entries that satisfy `before`.
    pub(crate) fn last_but_one(&self, before: impl Fn(E) -> bool) -> Result<Option<E>, FileError> {
        self.partition_point(before)?.checked_sub(2).map_or(Ok(None), |number| self.get(number))
    }

    /// All entries, those in memory included.
    pub(crate) fn all(&self) -> Result<Vec<E>, FileError> {
        self.all_from(0)
    }

    /// The last of the leading entries that satisfy `before`, and all after those.
    pub(crate) fn tail(&self, before: impl Fn(E) -> bool) -> Result<Vec<E>, FileError> {
        self.all_from(self.partition_point(before)?.saturating_sub(1))
    }

    fn all_from(&self, first: u32) -> Result<Vec<E>, FileError> {
        let (written, pending) = self.pending().map(|(written, pending)| (written, pending.clone()))?;
        let mut entries = self.read(first.min(written), written.saturating_sub(first))?;
        entries.extend(pending.into_iter().skip(first.saturating_sub(written) as usize));
        Ok(entries)
    }

    fn get(&self, number: u32) -> Result<Option<E>, FileError> {
        let (written, pending) = self.pending()?;
        if let Some(waiting) = number.checked_sub(written) {
            return Ok(pending.get(waiting as usize).copied());
        }
        drop(pending);
        Ok(self.read(number, 1)?.first().copied())
    }

    /// Returns the number of leading entries that satisfy `before`, like [`slice::partition_point`].
    fn partition_point(&self, before: impl Fn(E) -> bool) -> Result<u32, FileError> {
        let (written, pending) = self.pending()?;
        if pending.first().is_some_and(|first| before(*first)) {
            return Ok(written + pending.partition_point(|entry| before(*entry)) as u32);
        }
        drop(pending);

        let window = (WINDOW_BYTES / E::SIZE_BYTES) as u32;
        let mut low = 0;
        let mut high = written;
        // Search the end first, because most lookups are for recent offsets.
        let mut from = high.saturating_sub(window);
        while low < high {
            let content = self.read_raw(from, (high - from).min(window))?;
            let count = (content.len() / E::SIZE_BYTES) as u32;
            let passed = partition_point(&content, count, &before);
            if passed > 0 && passed < count {
                return Ok(from + passed);
            }
            if passed == 0 {
                high = from;
            } else {
                low = from + passed;
            }
            from = if high - low <= window { low } else { low + (high - low) / 2 };
        }
        Ok(low)
    }

    fn read(&self, from: u32, count: u32) -> Result<Vec<E>, FileError> {
        Ok(self.read_raw(from, count)?.chunks_exact(E::SIZE_BYTES).map(E::read).collect())
    }

    fn read_raw(&self, from: u32, count: u32) -> Result<Vec<u8>, FileError> {
        if count == 0 {
            return Ok(Vec::new());
        }
        let position = u64::from(from) * E::SIZE_BYTES as u64;
        self.file.with(|file| file.read_readable(position, count as usize * E::SIZE_BYTES))
    }

    pub(crate) fn hold_open(&self) -> Result<(), FileError> {
        self.count()?;
        match self.file.hold_open() {
            Err(error) if !is_not_found(&error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Syncs the entries that have been written.
    pub(crate) fn sync(&self) -> Result<(), FileError> {
        match self.file.with(DiskFile::sync) {
            Err(error) if is_not_found(&error) => Ok(()),
            result => result,
        }
    }
}

/// As [`slice::partition_point`], over `count` encoded entries, decoding only those that it probes.
fn partition_point<E: Entry>(content: &[u8], count: u32, before: impl Fn(E) -> bool) -> u32 {
    let mut low = 0;
    let mut high = count;
    while low < high {
        let middle = low + (high - low) / 2;
        let at = middle as usize * E::SIZE_BYTES;
        if content.get(at..at + E::SIZE_BYTES).is_some_and(|entry| before(E::read(entry))) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    low
}

/// Encodes entries in the file format.
pub(crate) fn encode<E: Entry>(entries: &[E]) -> Vec<u8> {
    let mut content = Vec::with_capacity(entries.len() * E::SIZE_BYTES);
    entries.iter().for_each(|entry| entry.write(&mut content));
    content
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn searches_find_the_last_entry_up_to_a_key() {
        let dir = tempfile::tempdir().unwrap();
        for count in [0_u32, 1, 2, 1023, 1024, 1025, 5000] {
            let index = Index::create(dir.path().into(), Offset(0)).unwrap();
            let entries: Vec<_> =
                (0..count).map(|i| OffsetEntry { relative_offset: i * 3 + 3, position: i }).collect();
            index.append(&entries).unwrap();
            // Search twice: first while some entries may still be buffered in memory, then with all of them in the
            // file.
            for _ in 0..2 {
                for key in
                    (0..20).chain(3060..3090).chain(i64::from(count) * 3 - 10..i64::from(count) * 3 + 10)
                {
                    let expected = entries.iter().rfind(|entry| entry.key() <= key).copied();
                    assert_eq!(index.last_up_to(key).unwrap(), expected, "{key} in {count}");
                }
                assert_eq!(index.last().unwrap(), entries.last().copied());
                index.write_pending().unwrap();
            }
            let reopened = Index::<OffsetEntry>::new(dir.path().into(), Offset(0));
            assert_eq!(reopened.len().unwrap(), count);
            reopened.truncate_where(|entry| entry.relative_offset < 300).unwrap();
            assert_eq!(reopened.len().unwrap(), count.min(99));
        }
    }
}
