//! Writes a new segment next to the ones that it will replace, in files with the suffix `.cleaned`.

use std::io::IoSlice;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use wire::batch::BatchHeader;
use wire::ids::Offset;

use super::index::{self, OffsetEntry, TimeEntry};
use super::tail::Tail;
use super::transaction_index::{self, AbortedTransaction};
use crate::FileError;
use crate::log::LogConfig;
use crate::log::io::DiskFile;
use crate::log::names::{CLEANED, Kind};

#[derive(Debug)]
pub(crate) struct Output {
    dir: Arc<Path>,
    base_offset: Offset,
    log: DiskFile,
    size_bytes: u64,
    /// A write buffer, because many batches are small.
    pending: Vec<u8>,
    interval_bytes: u64,
    tail: Tail,
    offsets: Vec<OffsetEntry>,
    times: Vec<TimeEntry>,
    aborted: Vec<AbortedTransaction>,
}

const PENDING_BYTES: usize = 1 << 20;

impl Output {
    pub(crate) fn create(
        dir: &Arc<Path>,
        base_offset: Offset,
        config: &LogConfig,
    ) -> Result<Self, FileError> {
        Ok(Self {
            dir: dir.clone(),
            base_offset,
            log: DiskFile::create(Kind::Log.path_with(dir, base_offset, CLEANED))?,
            size_bytes: 0,
            pending: Vec::new(),
            interval_bytes: config.index_interval_bytes,
            tail: Tail::new(config, 0),
            offsets: Vec::new(),
            times: Vec::new(),
            aborted: Vec::new(),
        })
    }

    pub(crate) fn add(
        &mut self,
        batch: &Bytes,
        aborted: impl IntoIterator<Item = AbortedTransaction>,
    ) -> Result<(), FileError> {
        self.aborted.extend(aborted);
        if let Ok(header) = BatchHeader::parse(batch) {
            let position = self.size_bytes();
            debug_assert!(
                self.aborted.last().is_none_or(|it| it.last_offset <= header.last_offset()),
                "a transaction is indexed before its marker"
            );
            let (offset, time) = self.tail.add(self.base_offset, &header, position, self.interval_bytes);
            self.offsets.extend(offset);
            self.times.extend(time);
        }
        self.pending.extend_from_slice(batch);
        if self.pending.len() >= PENDING_BYTES { self.write_pending() } else { Ok(()) }
    }

    /// The size of the batches so far.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.size_bytes + self.pending.len() as u64
    }

    fn write_pending(&mut self) -> Result<(), FileError> {
        self.log.write_at(&mut [IoSlice::new(&self.pending)], self.size_bytes)?;
        self.size_bytes += self.pending.len() as u64;
        self.pending.clear();
        Ok(())
    }

    /// Writes out and syncs the segment and its indexes. Returns true if the segment has aborted transactions.
    pub(crate) fn finish(mut self) -> Result<bool, FileError> {
        self.write_pending()?;
        self.log.sync_new()?;
        self.times.extend(self.tail.time_entry());
        self.write(Kind::OffsetIndex, &index::encode(&self.offsets))?;
        self.write(Kind::TimeIndex, &index::encode(&self.times))?;
        if !self.aborted.is_empty() {
            self.write(Kind::TransactionIndex, &transaction_index::encode(&self.aborted))?;
        }
        Ok(!self.aborted.is_empty())
    }

    fn write(&self, kind: Kind, content: &[u8]) -> Result<(), FileError> {
        let file = DiskFile::create(kind.path_with(&self.dir, self.base_offset, CLEANED))?;
        file.write_at(&mut [IoSlice::new(content)], 0)?;
        file.sync_new()
    }
}
