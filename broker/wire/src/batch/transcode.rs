//! Recompresses a batch as a stream, without buffering the decompressed records.

use std::io::{self, Read as _, Write};

use super::{Batch, Compression, CompressionError, HEADER_BYTES, inflate};

impl Batch {
    /// Recompresses the batch with another codec. Returns `None` if the result would be larger than `size_bytes_max`.
    /// The batch must have been validated by [`walk_records`](Self::walk_records), and `inflated_bytes` must be the
    /// size that it returned.
    ///
    /// # Errors
    /// When a codec fails.
    pub fn transcode(
        &self,
        compression: Compression,
        level: Option<i32>,
        inflated_bytes: usize,
        size_bytes_max: usize,
    ) -> Result<Option<Self>, CompressionError> {
        let present = self.header.attributes.compression().ok_or(CompressionError::Unknown)?;
        let content = self.bytes.get(HEADER_BYTES..).unwrap_or_default();
        let _window = super::zstd_window::reserve(present, content);
        let records =
            inflate::decoder(present, content, inflated_bytes).map_err(CompressionError::Damaged)?;
        let mut output = Capped {
            bytes: Vec::new(),
            max_bytes: size_bytes_max.saturating_sub(HEADER_BYTES),
            is_full: false,
        };
        let written = compression.compress_into(records.take(inflated_bytes as u64), level, &mut output);
        if output.is_full {
            return Ok(None);
        }
        written.map_err(CompressionError::Damaged)?;
        let mut header = self.header;
        header.attributes = header.attributes.with_compression(compression);
        Ok(Some(header.seal(&output.bytes)))
    }
}

struct Capped {
    bytes: Vec<u8>,
    max_bytes: usize,
    is_full: bool,
}

impl Write for Capped {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.is_full |= self.bytes.len() + bytes.len() > self.max_bytes;
        if self.is_full { Err(io::ErrorKind::FileTooLarge.into()) } else { self.bytes.write(bytes) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
