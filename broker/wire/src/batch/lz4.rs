//! Decodes LZ4 frames, accepting only frames that Kafka's Java consumer can also read.

use std::io::{self, Cursor, Read};

use lz4_flex::frame::{Error, FrameDecoder};
use twox_hash::XxHash32;

const MAGIC: [u8; 4] = 0x184D_2204_u32.to_le_bytes();
const INDEPENDENT_BLOCKS: u8 = 1 << 5;
const HAS_CONTENT_SIZE: u8 = 1 << 3;
/// The descriptor's byte for each maximum block size.
const BLOCK_SIZES: [(u8, usize); 4] = [(0x40, 64 << 10), (0x50, 256 << 10), (0x60, 1 << 20), (0x70, 4 << 20)];
/// LZ4's maximum compression ratio.
const RATIO_MAX: usize = 255;

/// Creates an LZ4 frame decoder. It rejects linked blocks and a missing end mark, as Java's consumer does.
pub(super) fn decoder(content: &[u8]) -> io::Result<impl Read> {
    let Some(frame @ [flags, ..]) = content.strip_prefix(&MAGIC) else {
        return Err(io::Error::other("an LZ4 frame is expected"));
    };
    if flags & INDEPENDENT_BLOCKS == 0 {
        return Err(io::Error::other("the LZ4 frame's blocks must be independent"));
    }
    let descriptor_bytes = if flags & HAS_CONTENT_SIZE == 0 { 2 } else { 10 };
    let Some((descriptor, [stored, blocks @ ..])) = frame.split_at_checked(descriptor_bytes) else {
        return Err(io::ErrorKind::UnexpectedEof.into());
    };
    if *stored != checksum(descriptor) {
        return Err(io::Error::other("the LZ4 frame's header has a wrong checksum"));
    }
    let header = header(descriptor, blocks.len().saturating_mul(RATIO_MAX));
    Ok(Frame::new(Cursor::new(header).chain(blocks).chain(MissingEndMark)))
}

/// A frame's content. As in Kafka, an empty uncompressed block ends it: the format allows that block, but `lz4_flex`
/// refuses it.
pub(super) struct Frame<R: Read> {
    decoder: FrameDecoder<R>,
    has_ended: bool,
}

impl<R: Read> Frame<R> {
    pub(super) fn new(frame: R) -> Self {
        Self { decoder: FrameDecoder::new(frame), has_ended: false }
    }
}

impl<R: Read> Read for Frame<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.has_ended {
            return Ok(0);
        }
        match self.decoder.read(buffer) {
            Err(error) if is_empty_block(&error) => {
                self.has_ended = true;
                Ok(0)
            }
            result => result,
        }
    }
}

fn is_empty_block(error: &io::Error) -> bool {
    matches!(error.get_ref().and_then(|cause| cause.downcast_ref()), Some(Error::InvalidBlockInfo))
}

/// Rebuilds the frame header with the smallest block size that holds `needed_bytes`. This saves time: lz4_flex
/// zeroes a buffer of the declared size, and Go clients declare 4 MiB even for tiny batches.
fn header(descriptor: &[u8], needed_bytes: usize) -> Vec<u8> {
    let mut descriptor = descriptor.to_vec();
    if let Some(stated) = descriptor.get_mut(1)
        && BLOCK_SIZES.iter().any(|(code, _)| code == stated)
        && let Some((enough, _)) = BLOCK_SIZES.iter().find(|(_, bytes)| *bytes >= needed_bytes)
    {
        *stated = (*stated).min(*enough);
    }
    [&MAGIC[..], &descriptor, &[checksum(&descriptor)]].concat()
}

fn checksum(descriptor: &[u8]) -> u8 {
    (XxHash32::oneshot(0, descriptor) >> 8) as u8
}

/// A reader that always fails. It is chained after the frame's bytes to reject a frame without an end mark, because
/// `lz4_flex` would treat the end of the input as a normal end of the frame.
struct MissingEndMark;

impl Read for MissingEndMark {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::Error::other("the LZ4 frame has no end mark"))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};

    use super::*;
    use crate::batch::Compression;

    fn round_trip(info: FrameInfo, content: &[u8]) -> io::Result<Vec<u8>> {
        let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(content)?;
        let mut decoded = Vec::new();
        decoder(&encoder.finish()?)?.read_to_end(&mut decoded).map(|_| decoded)
    }

    #[test]
    fn large_blocks_are_read_at_the_highest_ratio_and_with_every_option() {
        for bytes in [1, 60 << 10, 65 << 10, 257 << 10, 1025 << 10] {
            let content = vec![0; bytes];
            let info = FrameInfo::new().block_size(BlockSize::Max4MB);
            let with_options =
                info.clone().content_size(Some(bytes as u64)).content_checksum(true).block_checksums(true);
            for info in [info, with_options] {
                assert!(round_trip(info, &content).unwrap() == content, "{bytes} bytes");
            }
        }
        assert_eq!(header(&[0x60, 0x70], 100)[5], 0x40);
    }

    #[test]
    fn an_empty_uncompressed_block_ends_the_content() {
        let frame = Compression::Lz4.compress(b"records").unwrap();
        let (blocks, end_mark) = frame.split_at(frame.len() - 4);
        let frame = [blocks, &0x8000_0000_u32.to_le_bytes(), end_mark].concat();
        let mut streamed = Vec::new();
        decoder(&frame).unwrap().read_to_end(&mut streamed).unwrap();
        assert_eq!(streamed, b"records");
        assert_eq!(Compression::Lz4.decompress(frame.into(), 100).unwrap(), b"records"[..]);
    }

    #[test]
    fn linked_blocks_are_refused() {
        let error = round_trip(FrameInfo::new().block_mode(BlockMode::Linked), b"records").unwrap_err();
        assert!(error.to_string().contains("independent"), "{error}");
    }
}
