//! A log segment: its batches and their indexes.

pub(super) mod batches;
pub(super) mod budgets;
pub(super) mod descriptors;
pub(super) mod file;
pub(super) mod headers;
pub(super) mod index;
pub(super) mod index_check;
pub(super) mod indexer;
pub(super) mod listing;
pub(super) mod lookup;
pub(super) mod output;
pub(super) mod read_buffer;
pub(super) mod records;
mod sendfile;
pub(super) mod swap;
pub(super) mod tail;
pub(super) mod transaction_index;
pub(super) mod truncate;
mod untimed;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{Mutex, RwLock};
use wire::batch::{BatchHeader, NO_TIMESTAMP};
use wire::ids::Offset;

use super::LogConfig;
use super::io::{self, DiskFile};
use super::names::Kind;
use crate::FileError;
pub(crate) use file::KeptOpen;
use file::SegmentFile;
use headers::{HeaderIter, LocatedHeader};
use index::{Index, OffsetEntry, TimeEntry};
use sendfile::Sending;
use transaction_index::TransactionIndex;

/// A log segment. Only the log's writer modifies it, and readers see only its first [`size_bytes`](Self::size_bytes)
/// bytes.
#[derive(Debug)]
pub(super) struct Segment {
    pub(super) base_offset: Offset,
    pub(super) log: SegmentFile,
    pub(super) offsets: Index<OffsetEntry>,
    pub(super) times: Index<TimeEntry>,
    pub(super) transactions: TransactionIndex,
    pub(super) sending: Sending,
    size_bytes: AtomicU64,
    /// The number of times that the segment was truncated. Readers check it because a truncation invalidates the file
    /// positions that they looked up earlier.
    cuts: AtomicU64,
    /// Held by readers of a slice. Truncation waits for them.
    reading: RwLock<()>,
    /// The cached largest timestamp and its offset. The outer `None` means not read yet.
    latest: Mutex<Option<Option<TimeEntry>>>,
    /// The number of bytes already moved to the new file, while an externally deleted segment file is being restored.
    moved_bytes: AtomicU64,
    has_transactional_appends: AtomicBool,
}

impl Segment {
    /// Opens an existing segment; `has_aborted` says whether it has an index of aborted transactions.
    pub(super) fn open(dir: &Arc<Path>, base_offset: Offset, has_aborted: bool) -> Result<Self, FileError> {
        Self::with_log(dir, SegmentFile::new(dir.clone(), base_offset, Kind::Log), base_offset, has_aborted)
    }

    /// As [`open`](Self::open), for a segment whose files are still named `.swap`.
    pub(super) fn open_swapped(
        dir: &Arc<Path>,
        base_offset: Offset,
        has_aborted: bool,
    ) -> Result<Self, FileError> {
        let log = SegmentFile::new(dir.clone(), base_offset, Kind::Log);
        log.open_swapped()?;
        let segment = Self::with_log(dir, log, base_offset, has_aborted)?;
        segment.indexes().try_for_each(SegmentFile::open_swapped)?;
        Ok(segment)
    }

    fn with_log(
        dir: &Arc<Path>,
        log: SegmentFile,
        base_offset: Offset,
        has_aborted: bool,
    ) -> Result<Self, FileError> {
        let size_bytes = AtomicU64::new(log.size_bytes()?);
        Ok(Self {
            base_offset,
            log,
            offsets: Index::new(dir.clone(), base_offset),
            times: Index::new(dir.clone(), base_offset),
            transactions: TransactionIndex::new(dir.clone(), base_offset, has_aborted),
            sending: Sending::default(),
            size_bytes,
            cuts: AtomicU64::new(0),
            reading: RwLock::new(()),
            latest: Mutex::new(None),
            moved_bytes: AtomicU64::new(0),
            has_transactional_appends: AtomicBool::new(false),
        })
    }

    /// Creates an empty segment with the files that Kafka expects. They are removed again after an error.
    pub(super) fn create(
        dir: &Arc<Path>,
        base_offset: Offset,
        config: &LogConfig,
    ) -> Result<Self, FileError> {
        let create = || {
            let offsets = Index::create(dir.clone(), base_offset)?;
            let times = Index::create(dir.clone(), base_offset)?;
            let log = SegmentFile::create(dir.clone(), base_offset, Kind::Log)?;
            if config.preallocate {
                log.get()?.reserve(config.segment_bytes)?;
            }
            Ok(Self {
                base_offset,
                log,
                offsets,
                times,
                transactions: TransactionIndex::empty(dir.clone(), base_offset),
                sending: Sending::default(),
                size_bytes: AtomicU64::new(0),
                cuts: AtomicU64::new(0),
                reading: RwLock::new(()),
                latest: Mutex::new(None),
                moved_bytes: AtomicU64::new(0),
                has_transactional_appends: AtomicBool::new(false),
            })
        };

        create().inspect_err(|_| {
            for kind in Kind::SEGMENT {
                // Ignore errors: an orphaned index is removed the next time the log is opened.
                let _ = io::remove(&kind.path(dir, base_offset));
            }
        })
    }

    /// The size that is visible to readers. It always ends on a batch boundary.
    pub(super) fn size_bytes(&self) -> u64 {
        self.size_bytes.load(Ordering::Acquire)
    }

    /// The bytes that stay allocated when the segment is deleted, because a backup shares them.
    pub(super) fn shared_bytes(&self) -> Result<u64, FileError> {
        Ok(self.log.get()?.shared_bytes().min(self.size_bytes()))
    }

    /// Sets the size that is visible to readers.
    pub(super) fn publish(&self, size_bytes: u64) {
        self.size_bytes.store(size_bytes, Ordering::Release);
    }

    /// Prepares for truncating the file to `size_bytes`: hides the later bytes from readers, invalidates the file
    /// positions that readers have already looked up, and waits for reads in progress.
    pub(super) fn withdraw(&self, size_bytes: u64) {
        self.publish(size_bytes);
        self.cuts.fetch_add(1, Ordering::AcqRel);
        drop(self.reading.write());
    }

    /// The number of times that the segment was truncated, to be passed to [`unless_cut`](Self::unless_cut). Read it
    /// before [`size_bytes`](Self::size_bytes), so that a truncation between the two calls is detected.
    pub(super) fn cuts(&self) -> u64 {
        self.cuts.load(Ordering::Acquire)
    }

    /// Runs `read` unless the segment was truncated since `cuts` was taken.
    pub(super) fn unless_cut<T>(&self, cuts: u64, read: impl FnOnce() -> T) -> Option<T> {
        let _reading = self.reading.read();
        (self.cuts() == cuts).then(read)
    }

    /// The offset relative to the base offset, as indexes store it.
    pub(super) const fn relative(&self, offset: Offset) -> u32 {
        (offset.0 - self.base_offset.0) as u32
    }

    /// The first batch that ends at `offset` or after it.
    pub(super) fn find(&self, offset: Offset) -> Result<Option<LocatedHeader>, FileError> {
        if self.size_bytes() == 0 {
            return Ok(None);
        }
        let entry = self.entry_up_to(offset)?;
        let file = self.log.get()?;
        let position = entry.map_or(0, |entry| entry.position.into());
        let mut scan = HeaderIter::new(&file, position, self.size_bytes());
        let mut first = scan.next().transpose()?;
        if let Some(entry) = entry
            && first.as_ref().is_none_or(|found| !self.is_entry_of(entry, &found.header))
        {
            // The index does not match the log, so scan from the start.
            tracing::warn!(path = %self.log.path().display(), position = entry.position, "the offset index has a corrupt entry");
            scan = HeaderIter::new(&file, 0, self.size_bytes());
            first = scan.next().transpose()?;
        }
        if first.as_ref().is_some_and(|found| found.header.last_offset() >= offset) {
            return Ok(first);
        }
        for found in scan {
            let found = found?;
            if found.header.last_offset() >= offset {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Returns the last offset index entry at or before `offset`. It skips entries beyond the size visible to
    /// readers, because the writer indexes a batch before making it visible.
    pub(super) fn entry_up_to(&self, offset: Offset) -> Result<Option<OffsetEntry>, FileError> {
        let shown_bytes = self.size_bytes();
        let mut relative = offset.0.saturating_sub(self.base_offset.0);
        loop {
            match self.offsets.last_up_to(relative)? {
                Some(entry) if u64::from(entry.position) >= shown_bytes => {
                    relative = relative.min(entry.relative_offset.into()) - 1;
                }
                entry => return Ok(entry),
            }
        }
    }

    pub(super) fn is_entry_of(&self, entry: OffsetEntry, header: &BatchHeader) -> bool {
        self.relative(header.last_offset()) == entry.relative_offset
    }

    /// The largest timestamp in the segment, with the offset that has it.
    pub(super) fn latest_time(&self) -> Result<Option<TimeEntry>, FileError> {
        let latest = || self.latest.lock();
        if let Some(known) = *latest() {
            return Ok(known);
        }
        let read = self.read_latest_time()?;
        Ok(*latest().get_or_insert(read))
    }

    /// The largest record timestamp, or the file's modification time if there is none.
    pub(super) fn latest_ms(&self) -> Result<i64, FileError> {
        match self.latest_time()? {
            Some(latest) if latest.timestamp_ms != NO_TIMESTAMP => Ok(latest.timestamp_ms),
            _ => self.log.with(DiskFile::modified_ms),
        }
    }

    /// The timestamp of its first batch, if that has one.
    pub(super) fn first_ms(&self) -> Result<Option<i64>, FileError> {
        let first = self.log.with(|file| HeaderIter::new(file, 0, self.size_bytes()).next().transpose())?;
        Ok(first.map(|first| first.header.max_timestamp_ms).filter(|time| *time != NO_TIMESTAMP))
    }

    pub(super) fn set_latest_time(&self, time: Option<TimeEntry>) {
        *self.latest.lock() = Some(time);
    }

    /// Whether a transactional batch was appended since the segment was opened.
    pub(super) fn has_transactional_appends(&self) -> bool {
        self.has_transactional_appends.load(Ordering::Acquire)
    }

    pub(super) fn note_transactional_append(&self) {
        self.has_transactional_appends.store(true, Ordering::Release);
    }

    pub(super) fn moved_bytes(&self) -> u64 {
        self.moved_bytes.load(Ordering::Acquire)
    }

    pub(super) fn note_moved(&self, bytes: u64) {
        self.moved_bytes.store(bytes, Ordering::Release);
    }

    /// The index files that the segment should have.
    pub(super) fn indexes(&self) -> impl Iterator<Item = &SegmentFile> {
        [self.offsets.file(), self.times.file()].into_iter().chain(self.transactions.file())
    }

    /// Keeps the records and the offset and time indexes open while a cleanly closed log is read at its opening.
    pub(crate) fn keep_open(&self) -> Vec<KeptOpen> {
        if self.size_bytes() == 0 {
            return Vec::new();
        }
        [&self.log, self.offsets.file(), self.times.file()]
            .into_iter()
            .filter_map(SegmentFile::keep_open)
            .collect()
    }

    /// Like [`indexes`](Self::indexes), without those that a saturated directory has not created yet.
    pub(super) fn written_indexes(&self) -> impl Iterator<Item = &SegmentFile> {
        [self.offsets.written_file(), self.times.written_file(), self.transactions.file()]
            .into_iter()
            .flatten()
    }

    /// Whether index entries or files are only in memory.
    pub(super) fn has_unwritten_indexes(&self) -> bool {
        self.offsets.is_unwritten() || self.times.is_unwritten() || self.transactions.is_deferred()
    }

    /// Opens every file before any is renamed, so that current readers can continue.
    pub(super) fn hold_open(&self) -> Result<(), FileError> {
        self.log.hold_open()?;
        self.offsets.hold_open()?;
        self.times.hold_open()?;
        self.transactions.hold_open()
    }

    /// Call this when the segment leaves its log, so that no slow reader keeps the space of its files.
    pub(super) fn close_once_unlinked(&self) {
        self.indexes().chain([&self.log]).for_each(SegmentFile::close_once_unlinked);
    }

    /// Syncs the segment and its indexes.
    pub(super) fn sync(&self) -> Result<(), FileError> {
        self.log.with(DiskFile::sync)?;
        self.sync_indexes()
    }

    pub(super) fn sync_indexes(&self) -> Result<(), FileError> {
        self.offsets.sync()?;
        self.times.sync()?;
        self.transactions.sync()
    }
}
