//! Decodes record batches into JSON values, omitting fields that have their default value.

use anyhow::{Context as _, ensure};
use serde_json::{Map, Value, json};

use super::batch_writer::{DEFAULT_TIMESTAMP, FLAGS};
use super::compression::{CODECS, decompress};
use super::reader::Reader;

/// Decodes the record batches in a Fetch response. A truncated batch at the end is skipped, as a consumer would skip
/// it.
pub(super) fn read(bytes: &[u8]) -> Vec<Value> {
    let mut reader = Reader(bytes);
    let mut next = || {
        let base_offset = reader.int(8).ok()?;
        let length = reader.int(4).ok()?;
        let batch = read_batch(base_offset, Reader(reader.take(length as usize).ok()?));
        Some(batch.unwrap_or_else(|error| json!({"BaseOffset": base_offset, "Malformed": error.to_string()})))
    };
    std::iter::from_fn(&mut next).collect()
}

fn read_batch(base_offset: i64, mut reader: Reader<'_>) -> anyhow::Result<Value> {
    let mut batch = Map::from_iter([("BaseOffset".to_owned(), base_offset.into())]);
    insert_unless(&mut batch, "LeaderEpoch", reader.int(4)?, 0);
    ensure!(reader.int(1)? == 2, "the magic is not 2");
    ensure!(reader.int(4)? as u32 == crc_fast::crc32_iscsi(reader.0), "the checksum is wrong");

    let attributes = reader.int(2)?;
    let codec = *CODECS.get(attributes as usize & 7).context("the codec is unknown")?;
    insert_unless(&mut batch, "Compression", codec, "none");
    for (name, bit) in FLAGS {
        insert_unless(&mut batch, name, attributes & bit != 0, false);
    }
    insert_unless(&mut batch, "LastOffsetDelta", reader.int(4)?, 0);
    let base_timestamp = reader.int(8)?;
    insert_unless(&mut batch, "MaxTimestamp", reader.int(8)?, DEFAULT_TIMESTAMP);
    for (name, width) in [("ProducerId", 8), ("Epoch", 2), ("Sequence", 4)] {
        insert_unless(&mut batch, name, reader.int(width)?, -1);
    }

    let count = reader.int(4)?;
    let plain = decompress(codec, reader.0)?;
    let mut reader = Reader(&plain);
    // Omit per-record timestamps from a LogAppendTime batch, because consumers ignore them.
    let base_timestamp = (!batch.contains_key("LogAppendTime")).then_some(base_timestamp);
    let records = (0..count).map(|index| read_record(&mut reader, index, base_timestamp));
    batch.insert("Records".into(), records.collect::<anyhow::Result<_>>()?);
    ensure!(reader.0.is_empty(), "bytes follow the last record");
    Ok(batch.into())
}

fn read_record(batch: &mut Reader<'_>, index: i64, base_timestamp: Option<i64>) -> anyhow::Result<Value> {
    let length = batch.zigzag()?;
    let mut reader = Reader(batch.take(length as usize)?);
    reader.int(1)?;
    let time_delta = reader.zigzag()?;
    let offset_delta = reader.zigzag()?;
    let mut record = read_key_and_value(&mut reader)?;
    let timestamp = base_timestamp.map_or(DEFAULT_TIMESTAMP, |base| base.wrapping_add(time_delta));
    insert_unless(&mut record, "Timestamp", timestamp, DEFAULT_TIMESTAMP);
    insert_unless(&mut record, "OffsetDelta", offset_delta, index);
    let headers = (0..reader.zigzag()?).map(|_| read_key_and_value(&mut reader));
    insert_unless(&mut record, "Headers", headers.collect::<anyhow::Result<Vec<_>>>()?, Vec::new());
    ensure!(reader.0.is_empty(), "bytes follow a record's headers");
    Ok(record.into())
}

fn read_key_and_value(reader: &mut Reader<'_>) -> anyhow::Result<Map<String, Value>> {
    let mut fields = Map::new();
    for name in ["Key", "Value"] {
        if let Ok(length) = usize::try_from(reader.zigzag()?) {
            fields.insert(name.into(), reader.take(length)?.escape_ascii().to_string().into());
        }
    }
    Ok(fields)
}

fn insert_unless<T: PartialEq + Into<Value>>(
    fields: &mut Map<String, Value>,
    name: &str,
    value: T,
    usual: T,
) {
    if value != usual {
        fields.insert(name.into(), value.into());
    }
}
