//! The codecs of record batches.

use std::io::{Read as _, Write as _};

use super::reader::Reader;

/// The codecs' names, in the order of their ids.
pub(crate) const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

/// The magic bytes that start the 16-byte header of a snappy-java (Xerial) stream.
const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";

pub(super) fn compress(codec: &str, plain: &[u8]) -> anyhow::Result<Vec<u8>> {
    Ok(match codec {
        "gzip" => {
            let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
            encoder.write_all(plain)?;
            encoder.finish()?
        }
        "snappy" => snap::raw::Encoder::new().compress_vec(plain)?,
        "lz4" => {
            let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
            encoder.write_all(plain)?;
            encoder.finish()?
        }
        "zstd" => zstd::encode_all(plain, 1)?,
        _ => plain.to_vec(),
    })
}

pub(crate) fn decompress(codec: &str, compressed: &[u8]) -> anyhow::Result<Vec<u8>> {
    let mut plain = Vec::new();
    match codec {
        "gzip" => drop(flate2::read::GzDecoder::new(compressed).read_to_end(&mut plain)?),
        "snappy" if compressed.starts_with(XERIAL_MAGIC) => {
            let mut reader = Reader(compressed);
            reader.take(16)?;
            while !reader.0.is_empty() {
                let length = reader.int(4)? as usize;
                plain.extend(snap::raw::Decoder::new().decompress_vec(reader.take(length)?)?);
            }
        }
        "snappy" => plain = snap::raw::Decoder::new().decompress_vec(compressed)?,
        "lz4" => drop(lz4_flex::frame::FrameDecoder::new(compressed).read_to_end(&mut plain)?),
        "zstd" => plain = zstd::decode_all(compressed)?,
        _ => plain.extend(compressed),
    }
    Ok(plain)
}
