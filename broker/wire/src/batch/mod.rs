//! Record batches: opaque bytes with a header that is read and stamped in place.
//!
//! Replication and fetch see [`Batches`] only, and produce also checks them with [`Batch::walk_records`].
//! Records are decoded ([`Batch::records`]) for coordinators, compaction and legacy formats, and written by
//! [`BatchBuilder`].
//!
//! The format is magic 2 of KIP-98; [`legacy`] turns what older brokers left on disk into it.

mod builder;
mod compression;
mod control;
mod header;
mod headers;
mod inflate;
pub mod legacy;
mod lz4;
mod record;
mod snappy;
mod transcode;
mod varint;
mod walk;
mod zstd_window;

pub use builder::BatchBuilder;
pub use compression::{Compression, CompressionError};
pub use control::{ControlType, Marker};
pub use header::{Attributes, BatchHeader, HEADER_BYTES, NO_SEQUENCE, NO_TIMESTAMP, TimestampType};
pub use headers::{Header, Headers};
pub use record::{Record, RecordError, Records};
pub use walk::RecordSummary;

use bytes::Bytes;

use crate::ids::{LeaderEpoch, Offset};

/// The bytes before a batch's length counts: base offset and the length itself.
pub const LENGTH_PREFIX_BYTES: usize = 12;

/// Why bytes are no record batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The bytes end inside of a batch: read on, or cut them off.
    #[error("the batch needs {needed_bytes} bytes and {present_bytes} are there")]
    Incomplete {
        /// The bytes that the batch has by its own word.
        needed_bytes: usize,
        /// The bytes that are there.
        present_bytes: usize,
    },
    /// A length that no batch has: what follows cannot be read.
    #[error("a batch length of {0} is not possible")]
    Length(i32),
    /// Not magic 2: an old format, or garbage.
    #[error("magic {0} is not 2")]
    Magic(i8),
    /// The content is not what was written.
    #[error("the CRC32C is {computed:#010x}, the header says {stored:#010x}")]
    Crc {
        /// The CRC in the header.
        stored: u32,
        /// The CRC of the content.
        computed: u32,
    },
}

/// One whole batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The header, as it was when the batch was cut out of its buffer.
    pub header: BatchHeader,
    /// Header and records.
    pub bytes: Bytes,
}

impl Batch {
    /// Cuts the first batch off `buffer`. Lengths are checked, the CRC is not.
    ///
    /// # Errors
    /// When `buffer` starts with anything but a whole batch; it is left as it was.
    pub fn split_from(buffer: &mut Bytes) -> Result<Self, BatchError> {
        let header = BatchHeader::parse(buffer)?;
        let needed_bytes = header.size_bytes();
        if buffer.len() < needed_bytes {
            return Err(BatchError::Incomplete { needed_bytes, present_bytes: buffer.len() });
        }
        Ok(Self { header, bytes: buffer.split_to(needed_bytes) })
    }

    /// Holds the content against the header's CRC32C.
    ///
    /// # Errors
    /// [`BatchError::Crc`] when they differ.
    pub fn verify_crc(&self) -> Result<(), BatchError> {
        self.header.verify_crc(&self.bytes)
    }

    /// Gives the batch its place in the log: `header` changes, and `bytes`, which others may read, stay as
    /// they are. With an append time, every record has it (`LogAppendTime`).
    pub fn stamp(&mut self, base_offset: Offset, leader_epoch: LeaderEpoch, append_time_ms: Option<i64>) {
        let records = self.bytes.get(HEADER_BYTES..).unwrap_or_default();
        self.header.stamp(records, base_offset, leader_epoch, append_time_ms);
    }

    /// Sets the timestamp type to `CreateTime` and the largest timestamp. Like [`stamp`](Self::stamp), it
    /// changes `header` only.
    pub fn set_create_time(&mut self, max_timestamp_ms: i64) {
        let attributes = self.header.attributes.with_timestamp_type(TimestampType::CreateTime);
        if (self.header.attributes, self.header.max_timestamp_ms) != (attributes, max_timestamp_ms) {
            (self.header.attributes, self.header.max_timestamp_ms) = (attributes, max_timestamp_ms);
            self.header.crc = self.header.crc_with(self.bytes.get(HEADER_BYTES..).unwrap_or_default());
        }
    }

    /// The batch with the header as it is now, as one piece.
    #[must_use]
    pub fn to_stamped_bytes(&self) -> Bytes {
        let records = self.bytes.get(HEADER_BYTES..).unwrap_or_default();
        [&self.header.to_bytes(), records].concat().into()
    }

    /// The records as they are in the batch, compressed or not.
    fn content(&self) -> Bytes {
        self.bytes.slice(HEADER_BYTES.min(self.bytes.len())..)
    }

    /// Decodes all records; neither their content nor what else they take may have more than `bytes_max`.
    ///
    /// # Errors
    /// When the content is not what the header says, or is larger than allowed.
    pub fn records(&self, bytes_max: usize) -> Result<Vec<Record>, RecordError> {
        Records::new(self, bytes_max)?.collect_all(bytes_max)
    }

    /// Decodes the records one by one, so that any number of them fits into memory; inflates at most
    /// `inflated_bytes_max`.
    ///
    /// # Errors
    /// When the content cannot be inflated, or is larger than allowed.
    pub fn read_records(&self, inflated_bytes_max: usize) -> Result<Records, RecordError> {
        Records::new(self, inflated_bytes_max)
    }

    /// The same batch, compressed in another way; inflates at most `inflated_bytes_max`.
    ///
    /// # Errors
    /// When the content cannot be inflated, or is larger than allowed.
    pub fn recompress(
        &self,
        compression: Compression,
        level: Option<i32>,
        inflated_bytes_max: usize,
    ) -> Result<Self, CompressionError> {
        let present = self.header.attributes.compression().ok_or(CompressionError::Unknown)?;
        let content = present.decompress(self.content(), inflated_bytes_max)?;
        let compressed = compression.compress_at(&content, level)?;
        let mut header = self.header;
        header.attributes = header.attributes.with_compression(compression);
        Ok(header.seal(&compressed))
    }
}

/// Iterates over the whole batches of a buffer; ends at the first that is not whole.
#[derive(Clone, Debug)]
pub struct Batches {
    rest: Bytes,
    failed: bool,
}

impl Batches {
    /// The batches in `bytes`.
    #[must_use]
    pub const fn new(bytes: Bytes) -> Self {
        Self { rest: bytes, failed: false }
    }

    /// The unconsumed bytes: after the last batch, an incomplete one or nothing.
    #[must_use]
    pub const fn rest(&self) -> &Bytes {
        &self.rest
    }
}

impl Iterator for Batches {
    type Item = Result<Batch, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed || self.rest.is_empty() {
            return None;
        }
        match Batch::split_from(&mut self.rest) {
            Ok(batch) => Some(Ok(batch)),
            // A fetch may end inside a batch. That is not an error; `rest` returns the bytes.
            Err(BatchError::Incomplete { .. }) => None,
            Err(error) => {
                self.failed = true;
                Some(Err(error))
            }
        }
    }
}

#[cfg(test)]
mod tests;
