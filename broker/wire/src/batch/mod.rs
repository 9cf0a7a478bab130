//! Record batches. The broker treats the records as opaque bytes, and only reads and updates the header.
//!
//! Replication and fetch only split bytes into [`Batches`]. Produce also validates the records, with
//! [`Batch::walk_records`]. Records are fully decoded ([`Batch::records`]) only for coordinators, compaction and
//! legacy formats. New batches are written with [`BatchBuilder`].
//!
//! Batches use message format v2 (magic 2, KIP-98). The [`legacy`] module up-converts the older formats that earlier
//! Kafka versions left on disk.

mod builder;
mod compression;
mod control;
mod header;
mod headers;
mod inflate;
mod key_scan;
mod key_stream;
pub mod legacy;
mod lz4;
mod record;
mod snappy;
mod transcode;
mod varint;
mod walk;
mod zstd_encoder;
mod zstd_window;

pub use builder::BatchBuilder;
pub use compression::{Compression, CompressionError};
pub use control::{ControlType, Marker};
pub use header::{Attributes, BatchHeader, HEADER_BYTES, NO_SEQUENCE, NO_TIMESTAMP, TimestampType};
pub use headers::{Header, Headers};
pub use key_scan::{KeyScan, KeyedRecord};
pub use record::{Record, RecordError, Records};
pub use walk::RecordSummary;

use bytes::Bytes;

use crate::ids::{LeaderEpoch, Offset};

/// The bytes that a batch's length field does not count: the base offset and the length itself.
pub const LENGTH_PREFIX_BYTES: usize = 12;

/// Why bytes are not a valid record batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The input ends in the middle of a batch. Read more, or truncate.
    #[error("the batch needs {needed_bytes} bytes and {present_bytes} are there")]
    Incomplete {
        /// The number of bytes needed to parse the batch.
        needed_bytes: usize,
        /// The number of bytes available.
        present_bytes: usize,
    },
    /// The length is invalid, so the next batch cannot be located.
    #[error("a batch length of {0} is not possible")]
    Length(i32),
    /// Not magic 2: an old format, or garbage.
    #[error("magic {0} is not 2")]
    Magic(i8),
    /// The CRC does not match.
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
    /// The parsed header. Changes to it are not written back to `bytes`.
    pub header: BatchHeader,
    /// Header and records.
    pub bytes: Bytes,
}

impl Batch {
    /// Cuts the first batch off `buffer`. Lengths are checked, the CRC is not.
    ///
    /// # Errors
    /// When `buffer` does not start with a complete batch. In that case `buffer` is unchanged.
    pub fn split_from(buffer: &mut Bytes) -> Result<Self, BatchError> {
        let header = BatchHeader::parse(buffer)?;
        let needed_bytes = header.size_bytes();
        if buffer.len() < needed_bytes {
            return Err(BatchError::Incomplete { needed_bytes, present_bytes: buffer.len() });
        }
        Ok(Self { header, bytes: buffer.split_to(needed_bytes) })
    }

    /// Checks the content against the header's CRC32C.
    ///
    /// # Errors
    /// [`BatchError::Crc`] when they differ.
    pub fn verify_crc(&self) -> Result<(), BatchError> {
        self.header.verify_crc(&self.bytes)
    }

    /// Assigns the base offset, the leader epoch and optionally the log append time. `bytes` may be shared, so it
    /// keeps the old encoded header and only the `header` field changes. Use
    /// [`to_stamped_bytes`](Self::to_stamped_bytes) to get the updated encoding.
    pub fn stamp(&mut self, base_offset: Offset, leader_epoch: LeaderEpoch, append_time_ms: Option<i64>) {
        let records = self.bytes.get(HEADER_BYTES..).unwrap_or_default();
        self.header.stamp(records, base_offset, leader_epoch, append_time_ms);
    }

    /// Sets the timestamp type to `CreateTime` and the max timestamp to `max_timestamp_ms`. Like
    /// [`stamp`](Self::stamp), it updates the `header` field but not the encoded `bytes`.
    pub fn set_create_time(&mut self, max_timestamp_ms: i64) {
        let attributes = self.header.attributes.with_timestamp_type(TimestampType::CreateTime);
        if (self.header.attributes, self.header.max_timestamp_ms) != (attributes, max_timestamp_ms) {
            (self.header.attributes, self.header.max_timestamp_ms) = (attributes, max_timestamp_ms);
            self.header.crc = self.header.crc_with(self.bytes.get(HEADER_BYTES..).unwrap_or_default());
        }
    }

    /// Encodes the current `header` and the records into one buffer.
    #[must_use]
    pub fn to_stamped_bytes(&self) -> Bytes {
        let records = self.bytes.get(HEADER_BYTES..).unwrap_or_default();
        [&self.header.to_bytes(), records].concat().into()
    }

    /// The records as they are in the batch, compressed or not.
    fn content(&self) -> Bytes {
        self.bytes.slice(HEADER_BYTES.min(self.bytes.len())..)
    }

    /// Decodes all records. `bytes_max` limits both the decompressed data and the memory of the [`Record`]
    /// structs.
    ///
    /// # Errors
    /// When the records are malformed or exceed the limit.
    pub fn records(&self, bytes_max: usize) -> Result<Vec<Record>, RecordError> {
        Records::new(self, bytes_max)?.collect_all(bytes_max)
    }

    /// Decompresses up to `inflated_bytes_max`, and decodes the records lazily to save memory.
    ///
    /// # Errors
    /// When decompression fails or exceeds the limit.
    pub fn read_records(&self, inflated_bytes_max: usize) -> Result<Records, RecordError> {
        Records::new(self, inflated_bytes_max)
    }

    /// Recompresses the batch with another codec.
    ///
    /// # Errors
    /// When a codec fails, or the records decompress to more than `inflated_bytes_max`.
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

/// Iterates over the batches in a buffer, stopping at the first incomplete or invalid batch.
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

    /// The bytes not yet consumed. After the last whole batch, this is a partial batch or empty.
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
