//! Snappy as Kafka's clients use it: blocks in xerial's framing, or one bare block.

use std::io::{self, Cursor, Read, Write};

use bytes::Buf as _;

const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";
const XERIAL_HEADER_BYTES: usize = 16;
const XERIAL_BLOCK_BYTES: u64 = 32 * 1024;
/// Snappy's maximum compression ratio: a 3-byte element can copy 64 bytes.
const RATIO_MAX: usize = 22;

pub(super) fn compress(mut input: impl Read, mut output: impl Write) -> io::Result<()> {
    // The xerial header: magic, version, and minimum compatible version.
    output.write_all(&[XERIAL_MAGIC, &1_i32.to_be_bytes(), &1_i32.to_be_bytes()].concat())?;
    let mut encoder = snap::raw::Encoder::new();
    let mut block = Vec::new();
    while input.by_ref().take(XERIAL_BLOCK_BYTES).read_to_end(&mut block)? > 0 {
        let compressed = encoder.compress_vec(&block)?;
        output.write_all(&(compressed.len() as i32).to_be_bytes())?;
        output.write_all(&compressed)?;
        block.clear();
    }
    Ok(())
}

/// Decompresses one block at a time. A block above the limit fails with [`io::ErrorKind::FileTooLarge`].
pub(super) struct SnappyReader<'a> {
    rest: &'a [u8],
    is_framed: bool,
    block: Cursor<Vec<u8>>,
    block_bytes_max: usize,
}

impl<'a> SnappyReader<'a> {
    pub(super) fn new(content: &'a [u8], block_bytes_max: usize) -> io::Result<Self> {
        let is_framed = content.starts_with(XERIAL_MAGIC);
        let header_bytes = if is_framed { XERIAL_HEADER_BYTES } else { 0 };
        let rest = content.get(header_bytes..).ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok(Self { rest, is_framed, block: Cursor::default(), block_bytes_max })
    }

    fn next_block(&mut self) -> io::Result<()> {
        let length = if self.is_framed { self.rest.try_get_u32()? as usize } else { self.rest.len() };
        let compressed = self.rest.split_off(..length).ok_or(io::ErrorKind::UnexpectedEof)?;
        // Validate the block's declared uncompressed size before allocating memory for it.
        let block_bytes = snap::raw::decompress_len(compressed)?;
        if block_bytes > length.saturating_mul(RATIO_MAX) {
            return Err(io::Error::other("a Snappy block states an impossible size"));
        }
        if block_bytes > self.block_bytes_max {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.block.set_position(0);
        self.block.get_mut().resize(block_bytes, 0);
        snap::raw::Decoder::new().decompress(compressed, self.block.get_mut())?;
        Ok(())
    }
}

impl Read for SnappyReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while !self.block.has_remaining() && !self.rest.is_empty() {
            self.next_block()?;
        }
        self.block.read(buffer)
    }
}
