//! Streams the records of a compressed batch through a window of fixed size.

use std::io::{self, Read};

use super::snappy::SnappyReader;
use super::walk::Input;
use super::{Compression, CompressionError, lz4};

const WINDOW_BYTES: usize = 16 << 10;

/// Decompressed bytes, up to a limit. They seem to end at the first error.
pub(super) struct Inflating<'a> {
    decoder: Box<dyn Read + 'a>,
    window: Vec<u8>,
    /// The unread part of `window`.
    unread: std::ops::Range<usize>,
    inflated_bytes: usize,
    max_bytes: usize,
    error: Option<CompressionError>,
}

impl<'a> Inflating<'a> {
    pub(super) fn new(
        codec: Compression,
        content: &'a [u8],
        max_bytes: usize,
    ) -> Result<Self, CompressionError> {
        let decoder = decoder(codec, content, max_bytes).map_err(CompressionError::Damaged)?;
        Ok(Self {
            decoder,
            window: vec![0; WINDOW_BYTES],
            unread: 0..0,
            inflated_bytes: 0,
            max_bytes,
            error: None,
        })
    }

    /// The error that ended the stream early.
    pub(super) fn into_error(self) -> Option<CompressionError> {
        self.error
    }

    #[cold]
    fn refill(&mut self) -> Option<()> {
        let max_bytes = self.max_bytes;
        let error = match self.decoder.read(&mut self.window) {
            Ok(0) => return None,
            Ok(count) if count <= max_bytes - self.inflated_bytes => {
                self.inflated_bytes += count;
                self.unread = 0..count;
                return Some(());
            }
            Ok(_) => CompressionError::TooLarge { max_bytes },
            Err(error) => CompressionError::of(error, max_bytes),
        };
        self.error.get_or_insert(error);
        None
    }
}

impl Input for Inflating<'_> {
    #[inline]
    fn byte(&mut self) -> Option<u8> {
        if self.unread.is_empty() {
            self.refill()?;
        }
        self.window.get(self.unread.next()?).copied()
    }

    #[inline]
    fn skip(&mut self, mut count: usize) -> Option<()> {
        while count > self.unread.len() {
            count -= self.unread.len();
            self.unread = 0..0;
            self.refill()?;
        }
        self.unread.start += count;
        Some(())
    }

    #[inline]
    fn position(&self) -> usize {
        self.inflated_bytes - self.unread.len()
    }
}

pub(super) fn decoder<'a>(
    codec: Compression,
    content: &'a [u8],
    max_bytes: usize,
) -> io::Result<Box<dyn Read + 'a>> {
    Ok(match codec {
        Compression::None => Box::new(content),
        Compression::Gzip => Box::new(flate2::bufread::MultiGzDecoder::new(content)),
        Compression::Snappy => Box::new(SnappyReader::new(content, max_bytes)?),
        Compression::Lz4 => Box::new(lz4::decoder(content)?),
        Compression::Zstd => Box::new(zstd::stream::read::Decoder::with_buffer(content)?),
    })
}
