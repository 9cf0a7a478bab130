//! The codecs of record batches. Whatever inflates has a limit, for the content comes from strangers.

use std::io::{self, Read as _, Write as _};

use bytes::{Buf as _, BufMut as _, Bytes};

/// The compression codec of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Compression {
    /// Not at all.
    #[default]
    None,
    /// gzip.
    Gzip,
    /// Snappy: written in xerial's framing, as Java clients do; read with and without it.
    Snappy,
    /// LZ4 frames.
    Lz4,
    /// Zstandard.
    Zstd,
}

/// Why content cannot be compressed or inflated.
#[derive(Debug, thiserror::Error)]
pub enum CompressionError {
    /// The attributes name a codec that does not exist.
    #[error("the batch has an unknown compression codec")]
    Unknown,
    /// The content would take more memory than allowed.
    #[error("the records decompress to more than {max_bytes} bytes")]
    TooLarge {
        /// The limit.
        max_bytes: usize,
    },
    /// The codec cannot read the content.
    #[error("the records cannot be decompressed: {0}")]
    Damaged(#[source] io::Error),
}

const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";
const XERIAL_HEADER_BYTES: usize = 16;
const XERIAL_BLOCK_BYTES: usize = 32 * 1024;

impl Compression {
    const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// The codec's number in a batch's attributes.
    #[must_use]
    pub const fn id(self) -> i16 {
        self as i16
    }

    /// The codec of that number.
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

    /// The codec of that name in `compression.type`; `producer` is none.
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
    /// When the codec finds no memory to work in.
    pub fn compress(self, content: &[u8]) -> Result<Vec<u8>, CompressionError> {
        self.compress_at(content, None)
    }

    /// Compresses `content`, as hard as `level` says. Snappy and LZ4 know one level only.
    ///
    /// # Errors
    /// When the codec finds no memory to work in.
    pub fn compress_at(self, content: &[u8], level: Option<i32>) -> Result<Vec<u8>, CompressionError> {
        let compressed = match self {
            Self::None => Ok(content.to_vec()),
            Self::Gzip => {
                let level = level.and_then(|level| u32::try_from(level).ok());
                let level = level.map_or_else(flate2::Compression::default, flate2::Compression::new);
                let mut encoder = flate2::write::GzEncoder::new(Vec::new(), level);
                encoder.write_all(content).and_then(|()| encoder.finish())
            }
            Self::Snappy => compress_xerial(content),
            Self::Lz4 => {
                let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
                encoder.write_all(content).and_then(|()| encoder.finish().map_err(io::Error::other))
            }
            Self::Zstd => zstd::stream::encode_all(content, level.unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL)),
        };
        compressed.map_err(CompressionError::Damaged)
    }

    /// Inflates `content` to `max_bytes` at most. What is not compressed is handed back as it is.
    ///
    /// # Errors
    /// When the content is damaged or too large.
    pub fn decompress(self, content: Bytes, max_bytes: usize) -> Result<Bytes, CompressionError> {
        match self {
            Self::None => Ok(content),
            Self::Gzip => read_capped(flate2::read::MultiGzDecoder::new(content.reader()), max_bytes),
            Self::Snappy => decompress_snappy(&content, max_bytes),
            Self::Lz4 => read_capped(lz4_flex::frame::FrameDecoder::new(content.reader()), max_bytes),
            Self::Zstd => {
                let decoder = zstd::stream::read::Decoder::new(content.reader());
                read_capped(decoder.map_err(CompressionError::Damaged)?, max_bytes)
            }
        }
    }
}

fn read_capped(reader: impl io::Read, max_bytes: usize) -> Result<Bytes, CompressionError> {
    let mut inflated = Vec::new();
    let limit_bytes = (max_bytes as u64).saturating_add(1);
    reader.take(limit_bytes).read_to_end(&mut inflated).map_err(CompressionError::Damaged)?;
    if inflated.len() > max_bytes {
        return Err(CompressionError::TooLarge { max_bytes });
    }
    Ok(inflated.into())
}

fn compress_xerial(content: &[u8]) -> io::Result<Vec<u8>> {
    let mut framed = XERIAL_MAGIC.to_vec();
    framed.put_i32(1); // the version
    framed.put_i32(1); // the oldest version that can read it
    for block in content.chunks(XERIAL_BLOCK_BYTES) {
        let compressed = snap::raw::Encoder::new().compress_vec(block)?;
        framed.put_i32(compressed.len() as i32);
        framed.put_slice(&compressed);
    }
    Ok(framed)
}

fn decompress_snappy(content: &[u8], max_bytes: usize) -> Result<Bytes, CompressionError> {
    let mut inflated = Vec::new();
    if !content.starts_with(XERIAL_MAGIC) {
        append_snappy(&mut inflated, content, max_bytes)?;
        return Ok(inflated.into());
    }
    let damaged = || CompressionError::Damaged(io::ErrorKind::UnexpectedEof.into());
    let mut rest = content.get(XERIAL_HEADER_BYTES..).ok_or_else(damaged)?;
    while !rest.is_empty() {
        let length_bytes = rest.try_get_u32().map_err(|_| damaged())? as usize;
        let (block, after) = rest.split_at_checked(length_bytes).ok_or_else(damaged)?;
        append_snappy(&mut inflated, block, max_bytes)?;
        rest = after;
    }
    Ok(inflated.into())
}

fn append_snappy(inflated: &mut Vec<u8>, block: &[u8], max_bytes: usize) -> Result<(), CompressionError> {
    let damaged = |error: snap::Error| CompressionError::Damaged(error.into());
    // The length is known before anything is allocated for it.
    let block_bytes = snap::raw::decompress_len(block).map_err(damaged)?;
    if inflated.len().saturating_add(block_bytes) > max_bytes {
        return Err(CompressionError::TooLarge { max_bytes });
    }
    inflated.extend(snap::raw::Decoder::new().decompress_vec(block).map_err(damaged)?);
    Ok(())
}
