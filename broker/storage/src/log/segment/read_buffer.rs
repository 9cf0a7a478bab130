//! A read buffer over a segment file that grows while the file is read sequentially.

use std::ops::Range;

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use wire::batch::{BatchHeader, HEADER_BYTES};

use crate::FileError;
use crate::log::io::{DiskFile, Unreadable};

const READ_BYTES_MIN: usize = 8 << 10;
const READ_BYTES_MAX: usize = 256 << 10;
/// The first byte of a batch that its CRC covers.
const CRC_FROM: usize = 21;

#[derive(Debug)]
pub(crate) struct ReadBuffer<'a> {
    file: &'a DiskFile,
    end: u64,
    position: u64,
    bytes: Bytes,
    read_bytes: usize,
    /// The ranges that could not be read, in file order. They are not tried again.
    unreadable: Vec<(Range<u64>, Unreadable)>,
}

impl<'a> ReadBuffer<'a> {
    pub(crate) const fn new(file: &'a DiskFile, end: u64) -> Self {
        Self {
            file,
            end,
            position: 0,
            bytes: Bytes::new(),
            read_bytes: READ_BYTES_MIN,
            unreadable: Vec::new(),
        }
    }

    /// The `length` bytes at `position`; fewer at the end of the file, or before an unreadable range.
    pub(crate) fn get(&mut self, position: u64, length: usize) -> Result<Bytes, FileError> {
        let end = self.next_unreadable(position).map_or(self.end, |(bytes, _)| bytes.start);
        let available = end.saturating_sub(position) as usize;
        let length = length.min(available);
        if length == 0 {
            return Ok(Bytes::new());
        }
        if position < self.position || position + length as u64 > self.position + self.bytes.len() as u64 {
            // Also read the next batch's header. Reading it separately would refill the whole buffer, and if that
            // batch is larger than the buffer, the same bytes would be read again when it is loaded.
            let wanted = (length + HEADER_BYTES).max(self.read_bytes).min(available);
            let (bytes, unreadable) = self.file.read_until_unreadable(position, wanted)?;
            if let Some(unreadable) = unreadable {
                let start = position + bytes.len() as u64;
                let at = self.unreadable.partition_point(|(known, _)| known.start < start);
                self.unreadable.insert(at, (start..self.file.unreadable_end(start, end), unreadable));
            }
            (self.bytes, self.position) = (bytes.into(), position);
            self.read_bytes = (self.read_bytes * 2).min(READ_BYTES_MAX);
        }
        let from = (position - self.position) as usize;
        Ok(self.bytes.slice(from..(from + length).min(self.bytes.len())))
    }

    /// The first range that ends after `position` and has turned out to be unreadable.
    pub(crate) fn next_unreadable(&self, position: u64) -> Option<&(Range<u64>, Unreadable)> {
        self.unreadable.iter().find(|(bytes, _)| bytes.end > position)
    }

    /// Computes the CRC of the batch with `header`, assuming that it occupies the byte range `extent`. The file is
    /// read in chunks to bound memory use.
    pub(crate) fn crc(&mut self, header: &BatchHeader, extent: Range<u64>) -> Result<u32, FileError> {
        let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
        digest.update(header.to_bytes().get(CRC_FROM..).unwrap_or_default());
        for position in (extent.start + HEADER_BYTES as u64..extent.end).step_by(READ_BYTES_MAX) {
            digest.update(&self.get(position, READ_BYTES_MAX.min((extent.end - position) as usize))?);
        }
        Ok(digest.finalize() as u32)
    }
}
