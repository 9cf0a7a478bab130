//! Zero-copy responses: record batches are sent separately instead of being copied into the message.
//!
//! During encoding, the record batches are replaced with a [`placeholder`] of the same length. The placeholder is
//! never read: when the encoder tries to copy it, [`Spliced`] records a gap instead.

use std::sync::LazyLock;

use bytes::buf::UninitSlice;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::protocol::buf::ByteBufMut;

/// The maximum length of a placeholder. It exceeds the request size limit, so any batch fits.
const LENGTH_MAX: usize = 128 << 20;
/// The memory behind every placeholder. It is never touched, so it takes only address space. A static array
/// would enlarge every executable.
static PLACEHOLDER_BYTES: LazyLock<&[u8]> = LazyLock::new(|| vec![0; LENGTH_MAX].leak());

/// Stands in for `length` bytes in a message that is encoded into [`Spliced`]. `None` when `length` is too
/// large.
#[must_use]
pub fn placeholder(length: usize) -> Option<Bytes> {
    PLACEHOLDER_BYTES.get(..length).map(Bytes::from_static)
}

/// An encoded message with gaps where record batches are inserted when it is sent.
#[derive(Debug, Default)]
pub struct Spliced {
    /// The bytes after the last gap.
    tail: BytesMut,
    /// The bytes before each gap, and the gap's length.
    parts: Vec<(Bytes, usize)>,
}

impl Spliced {
    /// Splits the message at its gaps. Returns, for each gap, the bytes before it and the gap's length, followed by
    /// the bytes after the last gap.
    #[must_use]
    pub fn into_parts(self) -> (Vec<(Bytes, usize)>, Bytes) {
        (self.parts, self.tail.freeze())
    }
}

// SAFETY: every operation on the buffer is delegated to `BytesMut`.
unsafe impl BufMut for Spliced {
    fn remaining_mut(&self) -> usize {
        self.tail.remaining_mut()
    }

    unsafe fn advance_mut(&mut self, count: usize) {
        // SAFETY: the caller has initialized `count` bytes of `chunk_mut`, which is `tail`'s chunk.
        unsafe { self.tail.advance_mut(count) }
    }

    fn chunk_mut(&mut self) -> &mut UninitSlice {
        self.tail.chunk_mut()
    }

    fn put_slice(&mut self, bytes: &[u8]) {
        if !bytes.is_empty() && std::ptr::eq(bytes.as_ptr(), PLACEHOLDER_BYTES.as_ptr()) {
            self.parts.push((self.tail.split().freeze(), bytes.len()));
        } else {
            self.tail.put_slice(bytes);
        }
    }

    fn put<T: Buf>(&mut self, bytes: T) {
        self.tail.put(bytes);
    }
}

impl ByteBufMut for Spliced {
    fn offset(&self) -> usize {
        self.tail.len()
    }

    fn seek(&mut self, offset: usize) {
        self.tail.seek(offset);
    }

    fn range(&mut self, range: std::ops::Range<usize>) -> &mut [u8] {
        self.tail.range(range)
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::FetchRequest;
    use kafka_protocol::messages::fetch_response::{FetchResponse, FetchableTopicResponse, PartitionData};

    use super::*;
    use crate::request::{encode_response, encode_spliced};

    #[test]
    fn a_message_with_its_gaps_filled_is_the_same() {
        let batches = [Bytes::from(vec![1; 70_000]), Bytes::new(), Bytes::from(vec![2; 3])];
        let response = |records: &dyn Fn(&Bytes) -> Bytes| {
            let partitions =
                batches.iter().map(|batch| PartitionData::default().with_records(Some(records(batch))));
            let topic = FetchableTopicResponse::default().with_partitions(partitions.collect());
            FetchResponse::default().with_responses(vec![topic])
        };
        for version in 4..=18 {
            let whole = encode_response::<FetchRequest>(7, version, &response(&Bytes::clone)).unwrap();
            let gaps = response(&|batch| placeholder(batch.len()).unwrap());
            let (parts, tail) = encode_spliced::<FetchRequest>(7, version, &gaps).unwrap();
            let mut filled = Vec::new();
            for ((before, length), batch) in
                parts.iter().zip(batches.iter().filter(|batch| !batch.is_empty()))
            {
                assert_eq!(*length, batch.len());
                filled.extend_from_slice(before);
                filled.extend_from_slice(batch);
            }
            filled.extend_from_slice(&tail);
            assert_eq!(filled, whole, "version {version}");
        }
    }
}
