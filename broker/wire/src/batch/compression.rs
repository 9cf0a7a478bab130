//! Compression codecs. Decompression always has a size limit, because the input is untrusted.

use std::io::{self, Read, Write};

use bytes::{Buf as _, Bytes};

use super::snappy::{self, SnappyReader};
use super::{lz4, zstd_encoder};

/// The compression codec of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// gzip.
    Gzip,
    /// Snappy. It is written with xerial framing, as Java clients do, and can be read with or without that framing.
    Snappy,
    /// LZ4 frames.
    Lz4,
    /// Zstandard.
    Zstd,
}

/// Why content cannot be compressed or decompressed.
#[derive(Debug, thiserror::Error)]
pub enum CompressionError {
    /// The attributes name a codec that does not exist.
    #[error("the batch has an unknown compression codec")]
    Unknown,
    /// The content would take more memory than allowed.
    #[error("the records decompress to more than {max_bytes} bytes")]
    TooLarge {
        /// The maximum decompressed size.
        max_bytes: usize,
    },
    /// The codec cannot read the content.
    #[error("the records cannot be decompressed: {0}")]
    Damaged(#[source] io::Error),
}

impl CompressionError {
    /// Classifies a decoder's error.
    pub(super) fn of(error: io::Error, max_bytes: usize) -> Self {
        if error.kind() == io::ErrorKind::FileTooLarge {
            Self::TooLarge { max_bytes }
        } else {
            Self::Damaged(error)
        }
    }
}

impl Compression {
    const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// The codec's number in a batch's attributes.
    #[must_use]
    pub const fn id(self) -> i16 {
        self as i16
    }

    /// The codec with this id, or `None` if the id is unknown.
    #[must_use]
    pub const fn from_id(id: i16) -> Option<Self> {
        match id {
            0 => Some(Self::None),
            1 => Some(Self::Gzip),
            2 => Some(Self::Snappy),
            3 => Some(Self::Lz4),
            4 => Some(Self::Zstd),
            _ => None,
        }
    }

    /// Parses a `compression.type` value. `producer` is not a codec, and gives `None`.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|codec| codec.name() == name)
    }

    /// The name in `compression.type`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "uncompressed",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    /// Compresses `content`.
    ///
    /// # Errors
    /// When the codec cannot allocate memory.
    pub fn compress(self, content: &[u8]) -> Result<Vec<u8>, CompressionError> {
        self.compress_at(content, None)
    }

    /// Compresses `content` at `level`, which Snappy and LZ4 ignore.
    ///
    /// # Errors
    /// When the codec cannot allocate memory.
    pub fn compress_at(self, content: &[u8], level: Option<i32>) -> Result<Vec<u8>, CompressionError> {
        let mut compressed = Vec::new();
        self.compress_into(content, level, &mut compressed).map_err(CompressionError::Damaged)?;
        Ok(compressed)
    }

    pub(super) fn compress_into(
        self,
        mut input: impl Read,
        level: Option<i32>,
        mut output: impl Write,
    ) -> io::Result<()> {
        match self {
            Self::None => io::copy(&mut input, &mut output).map(drop),
            Self::Gzip => {
                let level = level.and_then(|level| u32::try_from(level).ok());
                let level = level.map_or_else(flate2::Compression::default, flate2::Compression::new);
                let mut encoder = flate2::write::GzEncoder::new(output, level);
                io::copy(&mut input, &mut encoder)?;
                encoder.try_finish()
            }
            Self::Snappy => snappy::compress(input, output),
            Self::Lz4 => {
                let mut encoder = lz4_flex::frame::FrameEncoder::new(output);
                io::copy(&mut input, &mut encoder)?;
                encoder.finish().map(drop).map_err(io::Error::other)
            }
            Self::Zstd => {
                zstd_encoder::compress(input, level.unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL), output)
            }
        }
    }

    /// Decompresses `content` to at most `max_bytes`. Uncompressed content is returned unchanged.
    ///
    /// # Errors
    /// When the content is corrupt or too large.
    pub fn decompress(self, content: Bytes, max_bytes: usize) -> Result<Bytes, CompressionError> {
        match self {
            Self::None => Ok(content),
            Self::Gzip => read_capped(flate2::read::MultiGzDecoder::new(content.reader()), max_bytes),
            Self::Snappy => read_capped(
                SnappyReader::new(&content, max_bytes).map_err(CompressionError::Damaged)?,
                max_bytes,
            ),
            Self::Lz4 => read_capped(lz4::Frame::new(content.reader()), max_bytes),
            Self::Zstd => {
                let decoder = zstd::stream::read::Decoder::new(content.reader());
                read_capped(decoder.map_err(CompressionError::Damaged)?, max_bytes)
            }
        }
    }
}

fn read_capped(reader: impl Read, max_bytes: usize) -> Result<Bytes, CompressionError> {
    let mut inflated = Vec::new();
    let limit_bytes = (max_bytes as u64).saturating_add(1);
    reader
        .take(limit_bytes)
        .read_to_end(&mut inflated)
        .map_err(|error| CompressionError::of(error, max_bytes))?;
    if inflated.len() > max_bytes {
        return Err(CompressionError::TooLarge { max_bytes });
    }
    Ok(inflated.into())
}
