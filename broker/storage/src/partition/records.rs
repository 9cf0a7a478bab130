//! The results of reading a log.

use bytes::Bytes;
use wire::batch::Batches;
use wire::ids::Offset;

use super::PartitionLog;
use crate::log::Slice;

/// Whole batches, as they are on disk.
#[derive(Clone, Debug, Default)]
pub struct Records(pub(super) Bytes);

impl Records {
    /// The size of the batches on the wire.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.0.len()
    }

    /// The offset after the last record; 0 when there is none.
    #[must_use]
    pub fn end_offset(&self) -> Offset {
        let last = Batches::new(self.0.clone()).map_while(Result::ok).last();
        last.map_or(Offset(0), |batch| batch.header.next_offset())
    }

    /// The bytes themselves.
    #[must_use]
    pub fn into_bytes(self) -> Bytes {
        self.0
    }
}

/// Batches in memory or in a file. The last one may be incomplete, as the Fetch protocol allows.
#[derive(Clone, Debug)]
pub enum StoredRecords {
    /// In memory: from the tail cache, or small enough to be read at once.
    Read(Vec<Bytes>),
    /// A part of a file.
    Slice(Slice, PartitionLog),
}

impl Default for StoredRecords {
    fn default() -> Self {
        Self::Read(Vec::new())
    }
}

impl StoredRecords {
    /// The most that [`PartitionLog::find`] copies from a file into memory, unless one batch is larger.
    pub const COPIED_BYTES_MAX: usize = 1 << 20;

    /// An upper bound on the end offset of the transactional batches; `None` if there are none. All batches must
    /// end at or before `upto`.
    pub(super) fn transactional_end(&self, upto: Offset) -> Option<Offset> {
        match self {
            Self::Slice(slice, _) => slice.transactional_end,
            // Records from the in-memory cache can be split across buffers in the middle of a batch. Instead of
            // parsing them, assume that they are transactional, which only costs a lookup of aborted transactions.
            Self::Read(pieces) if pieces.len() > 1 => Some(upto),
            Self::Read(pieces) => {
                let headers = Batches::new(pieces.first()?.clone()).flatten().map(|batch| batch.header);
                headers.filter(|it| it.attributes.is_transactional()).last().map(|it| it.next_offset())
            }
        }
    }

    /// The size of the batches on the wire.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        match self {
            Self::Read(pieces) => pieces.iter().map(Bytes::len).sum(),
            Self::Slice(slice, _) => slice.size_bytes(),
        }
    }
}
