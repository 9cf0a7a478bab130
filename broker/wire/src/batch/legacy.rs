//! Up-converts magic 0 and 1 messages, which brokers before Kafka 0.11 left on disk, to record batches with
//! the same offsets. As in Kafka 4, clients cannot produce these formats.

use bytes::{Buf as _, Bytes};

use super::record::take_bytes;
use super::{
    BatchBuilder, Compression, CompressionError, Headers, LENGTH_PREFIX_BYTES, NO_TIMESTAMP, Record,
};
use crate::ids::Offset;

/// The position of the magic byte in every format.
const MAGIC_AT: usize = 16;
/// The minimum size of a legacy message: offset, size, CRC, magic, attributes, and the lengths of key and value.
const MESSAGE_BYTES_MIN: usize = 26;
/// Messages that are not compressed are gathered into batches of about this size.
const BATCH_BYTES: usize = 16 << 10;
const LOG_APPEND_TIME: i8 = 1 << 3;

/// Why messages cannot be turned into a batch.
#[derive(Debug, thiserror::Error)]
pub enum LegacyError {
    /// The input ends in the middle of a message. Read more, or truncate.
    #[error("the message needs {needed_bytes} bytes")]
    Incomplete {
        /// The number of bytes needed to parse the message.
        needed_bytes: usize,
    },
    /// A length or attribute is invalid.
    #[error("a message is malformed")]
    Malformed,
    /// The CRC does not match.
    #[error("a message fails its CRC check")]
    Crc,
    /// The compressed content is damaged, or too large.
    #[error(transparent)]
    Compression(#[from] CompressionError),
}

struct Message {
    offset: i64,
    magic: i8,
    timestamp_ms: i64,
    has_append_time: bool,
    compression: Compression,
    key: Option<Bytes>,
    value: Option<Bytes>,
}

impl Message {
    fn append_time_ms(&self) -> Option<i64> {
        self.has_append_time.then_some(self.timestamp_ms)
    }

    /// A batch with this message's codec and timestamp type. As in Kafka, magic 0 becomes `CreateTime`.
    fn builder(&self, base_offset: i64) -> BatchBuilder {
        let builder = BatchBuilder::new(Offset(base_offset)).compression(self.compression);
        if self.has_append_time { builder.log_append_time() } else { builder }
    }

    fn into_record(self) -> Record {
        let Self { offset, timestamp_ms, key, value, .. } = self;
        Record { offset: Offset(offset), timestamp_ms, key, value, headers: Headers::default() }
    }
}

/// Whether `bytes` start with a message of magic 0 or 1.
#[must_use]
pub fn is_legacy(bytes: &[u8]) -> bool {
    matches!(bytes.get(MAGIC_AT), Some(0 | 1)) && bytes.len() >= MESSAGE_BYTES_MIN
}

/// Converts the leading messages to a batch: one compressed message set, or several uncompressed messages.
///
/// # Errors
/// When `messages` does not start with a complete magic 0 or 1 message, or that message decompresses to more than
/// `inflated_bytes_max`. `messages` is then unchanged.
pub fn take_batch(messages: &mut Bytes, inflated_bytes_max: usize) -> Result<Bytes, LegacyError> {
    let mut rest = messages.clone();
    let first = take(&mut rest)?;
    let batch = if first.compression == Compression::None {
        let mut builder = first.builder(first.offset);
        // Merge the following uncompressed messages into the batch. A batch has only one timestamp type and one log
        // append time, so stop at a message that differs from the first in either.
        let append_time_ms = first.append_time_ms();
        let base_offset = first.offset;
        builder.append_record(&first.into_record());
        let mut ahead = rest.clone();
        while let Ok(message) = take(&mut ahead)
            && message.compression == Compression::None
            && message.append_time_ms() == append_time_ms
            && (base_offset..base_offset + i64::from(i32::MAX)).contains(&message.offset)
            && builder.size_bytes() < BATCH_BYTES
        {
            builder.append_record(&message.into_record());
            rest = ahead.clone();
        }
        builder.build()
    } else {
        inflate(first, inflated_bytes_max)?
    };
    *messages = rest;
    Ok(batch)
}

/// Converts a compressed wrapper message to a batch.
fn inflate(outer: Message, inflated_bytes_max: usize) -> Result<Bytes, LegacyError> {
    let content = outer.value.clone().ok_or(LegacyError::Malformed)?;
    let content = outer.compression.decompress(content, inflated_bytes_max)?;
    let inner = || {
        let mut rest = content.clone();
        std::iter::from_fn(move || (!rest.is_empty()).then(|| take(&mut rest)))
    };

    let mut first = None;
    let mut last = 0;
    for message in inner() {
        last = message?.offset;
        first.get_or_insert(last);
    }
    // Compute the amount to add to each inner message's offset. In magic 0, inner offsets are already absolute. In
    // magic 1 they are relative, and the wrapper message has the absolute offset of the last inner message.
    let start = if outer.magic == 0 { 0 } else { outer.offset.wrapping_sub(last) };
    let base_offset = start.wrapping_add(first.ok_or(LegacyError::Malformed)?);

    let mut builder = outer.builder(base_offset);
    for message in inner() {
        let mut message = message?;
        message.offset = start.wrapping_add(message.offset);
        if !(base_offset..=outer.offset).contains(&message.offset)
            || outer.offset - base_offset > i32::MAX.into()
        {
            return Err(LegacyError::Malformed);
        }
        if outer.has_append_time {
            message.timestamp_ms = outer.timestamp_ms;
        }
        builder.append_record(&message.into_record());
    }
    Ok(builder.build())
}

fn take(messages: &mut Bytes) -> Result<Message, LegacyError> {
    let mut rest = messages.clone();
    let incomplete = |needed_bytes| move |_| LegacyError::Incomplete { needed_bytes };
    let offset = rest.try_get_i64().map_err(incomplete(MESSAGE_BYTES_MIN))?;
    let size_bytes = rest.try_get_i32().map_err(incomplete(MESSAGE_BYTES_MIN))?;
    let size_bytes = usize::try_from(size_bytes).map_err(|_| LegacyError::Malformed)?;
    let needed_bytes = LENGTH_PREFIX_BYTES + size_bytes;
    if needed_bytes < MESSAGE_BYTES_MIN {
        return Err(LegacyError::Malformed);
    }
    let mut message = take_bytes(&mut rest, size_bytes).ok_or(LegacyError::Incomplete { needed_bytes })?;
    let crc = message.get_u32();
    if crc != crc_fast::crc32_iso_hdlc(&message) {
        return Err(LegacyError::Crc);
    }
    let message = read(offset, message).ok_or(LegacyError::Malformed)?;
    *messages = rest;
    Ok(message)
}

fn read(offset: i64, mut message: Bytes) -> Option<Message> {
    let magic = message.try_get_i8().ok()?;
    let attributes = message.try_get_i8().ok()?;
    let timestamp_ms = match magic {
        0 => NO_TIMESTAMP,
        1 => message.try_get_i64().ok()?,
        _ => return None,
    };
    let has_append_time = magic == 1 && attributes & LOG_APPEND_TIME != 0;
    let compression = Compression::from_id(i16::from(attributes) & 0b111)?;
    let mut field = || {
        let length_bytes = message.try_get_i32().ok()?;
        match usize::try_from(length_bytes) {
            Ok(length_bytes) => take_bytes(&mut message, length_bytes).map(Some),
            Err(_) => Some(None),
        }
    };
    let key = field()?;
    let value = field()?;
    let message = Message { offset, magic, timestamp_ms, has_append_time, compression, key, value };
    (offset >= 0).then_some(message)
}

#[cfg(test)]
mod tests {
    use bytes::{BufMut as _, BytesMut};

    use super::*;
    use crate::batch::Batch;
    use crate::batch::TimestampType::{CreateTime, LogAppendTime};

    fn message(offset: i64, magic: i8, attributes: i8, key: Option<&[u8]>, value: &[u8]) -> Bytes {
        message_at(77, offset, magic, attributes, key, value)
    }

    fn message_at(
        timestamp_ms: i64,
        offset: i64,
        magic: i8,
        attributes: i8,
        key: Option<&[u8]>,
        value: &[u8],
    ) -> Bytes {
        let mut body = BytesMut::new();
        body.put_i8(magic);
        body.put_i8(attributes);
        if magic == 1 {
            body.put_i64(timestamp_ms);
        }
        body.put_i32(key.map_or(-1, |key| key.len() as i32));
        body.put_slice(key.unwrap_or_default());
        body.put_i32(value.len() as i32);
        body.put_slice(value);
        let mut message = BytesMut::new();
        message.put_i64(offset);
        message.put_i32(body.len() as i32 + 4);
        message.put_u32(crc_fast::crc32_iso_hdlc(&body));
        message.put_slice(&body);
        message.freeze()
    }

    #[test]
    fn messages_of_both_formats_become_a_batch_at_their_offsets() {
        for (magic, timestamp_ms, first) in [(0, NO_TIMESTAMP, 40), (1, 77, 0)] {
            for codec in [Compression::None, Compression::Gzip, Compression::Snappy] {
                // In magic 1, a compressed set has relative offsets.
                let first = if codec == Compression::None { 40 } else { first };
                // Skip one offset, as in a compacted log.
                let messages =
                    [message(first, magic, 0, Some(b"k"), b"a"), message(first + 2, magic, 0, None, b"b")]
                        .concat();
                let mut set: Bytes = match codec {
                    Compression::None => messages.into(),
                    _ => message(42, magic, codec.id() as i8, None, &codec.compress(&messages).unwrap()),
                };
                let batch = Batch::split_from(&mut take_batch(&mut set, 1000).unwrap()).unwrap();
                assert!(set.is_empty());
                assert_eq!(batch.header.attributes.compression(), Some(codec));
                assert_eq!((batch.header.base_offset, batch.header.last_offset()), (Offset(40), Offset(42)));
                let records = batch.records(1000).unwrap();
                let found: Vec<_> =
                    records.iter().map(|r| (r.offset.0, r.key.as_deref(), r.value.as_deref())).collect();
                assert_eq!(found, [(40, Some(&b"k"[..]), Some(&b"a"[..])), (42, None, Some(b"b"))]);
                assert!(records.iter().all(|record| record.timestamp_ms == timestamp_ms));
            }
        }
    }

    #[test]
    fn every_message_keeps_its_timestamp_and_its_type() {
        let inner = Compression::Gzip.compress(&message(0, 1, 0, None, b"a")).unwrap();
        let messages = [
            message_at(10, 0, 1, LOG_APPEND_TIME, None, b"a"),
            message_at(10, 1, 1, LOG_APPEND_TIME, None, b"a"),
            message_at(20, 2, 1, LOG_APPEND_TIME, None, b"a"),
            message_at(20, 3, 1, 0, None, b"a"),
            message(4, 0, LOG_APPEND_TIME, None, b"a"),
            message_at(30, 5, 1, LOG_APPEND_TIME | Compression::Gzip.id() as i8, None, &inner),
        ];
        let mut messages = Bytes::from(messages.concat());
        for expected in [
            (LogAppendTime, vec![10, 10]),
            (LogAppendTime, vec![20]),
            (CreateTime, vec![20, NO_TIMESTAMP]),
            (LogAppendTime, vec![30]),
        ] {
            let batch = Batch::split_from(&mut take_batch(&mut messages, 1000).unwrap()).unwrap();
            batch.verify_crc().unwrap();
            let times = Vec::from_iter(batch.records(1000).unwrap().iter().map(|record| record.timestamp_ms));
            assert_eq!((batch.header.attributes.timestamp_type(), times), expected);
        }
    }

    #[test]
    fn damaged_messages_are_refused() {
        let whole = message(0, 1, 0, None, b"value");
        for cut in 0..whole.len() {
            let error = take_batch(&mut whole.slice(..cut), 1000).unwrap_err();
            assert!(matches!(error, LegacyError::Incomplete { .. }), "{cut}: {error}");
        }
        let mut flipped = whole.to_vec();
        flipped[25] ^= 1;
        assert!(matches!(take_batch(&mut flipped.into(), 1000), Err(LegacyError::Crc)));
        assert!(take_batch(&mut Bytes::from_static(&[0; 100]), 1000).is_err());
    }
}
