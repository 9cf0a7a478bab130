//! The compression codecs of record batches.

use std::borrow::Cow;
use std::io::{Read as _, Write as _};

use lz4_flex::frame::{BlockSize, FrameDecoder, FrameEncoder, FrameInfo};

use crate::protocol::Reader;

/// A compression codec. The discriminant is the codec's ID in the batch attributes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Codec {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

/// The magic bytes that start the 16-byte header of a snappy-java (Xerial) stream.
const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";

impl Codec {
    /// The codecs, in the order of their IDs.
    pub(super) const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// The codec's value of `compression.type`.
    pub(super) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// Compresses with the LZ4 block size and the Zstandard level of Kafka's clients.
    pub(super) fn compress(self, plain: Vec<u8>) -> anyhow::Result<Vec<u8>> {
        Ok(match self {
            Self::None => plain,
            Self::Gzip => {
                let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
                encoder.write_all(&plain)?;
                encoder.finish()?
            }
            Self::Snappy => snap::raw::Encoder::new().compress_vec(&plain)?,
            Self::Lz4 => {
                let blocks = FrameInfo::new().block_size(BlockSize::Max64KB);
                let mut encoder = FrameEncoder::with_frame_info(blocks, Vec::new());
                encoder.write_all(&plain)?;
                encoder.finish()?
            }
            Self::Zstd => zstd::encode_all(plain.as_slice(), 3)?,
        })
    }

    pub(super) fn decompress(self, compressed: &[u8]) -> anyhow::Result<Cow<'_, [u8]>> {
        let mut plain = Vec::new();
        match self {
            Self::None => return Ok(compressed.into()),
            Self::Gzip => drop(flate2::read::GzDecoder::new(compressed).read_to_end(&mut plain)?),
            Self::Snappy if compressed.starts_with(XERIAL_MAGIC) => {
                let mut reader = Reader(compressed);
                reader.take(16)?;
                while !reader.0.is_empty() {
                    let length = reader.int(4)? as usize;
                    plain.extend(snap::raw::Decoder::new().decompress_vec(reader.take(length)?)?);
                }
            }
            Self::Snappy => plain = snap::raw::Decoder::new().decompress_vec(compressed)?,
            Self::Lz4 => drop(FrameDecoder::new(compressed).read_to_end(&mut plain)?),
            Self::Zstd => plain = zstd::decode_all(compressed)?,
        }
        Ok(plain.into())
    }
}
