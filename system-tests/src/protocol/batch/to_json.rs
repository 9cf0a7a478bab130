//! Decodes record batches into JSON values, omitting fields that have their default value.

use anyhow::ensure;
use serde_json::{Map, Value, json};

use super::from_json::{DEFAULT_TIMESTAMP, FLAGS};
use super::header;
use super::read::{Batch, KeyAndValue, split};

/// Decodes the record batches in a Fetch response. A truncated batch at the end is skipped, as a consumer would skip
/// it.
pub(in crate::protocol) fn read(bytes: &[u8]) -> Vec<Value> {
    let read_or_describe = |batch| {
        let base_offset = header::BASE_OFFSET.get(batch);
        read_batch(base_offset, batch)
            .unwrap_or_else(|error| json!({"BaseOffset": base_offset, "Malformed": error.to_string()}))
    };
    split(bytes).map(read_or_describe).collect()
}

fn read_batch(base_offset: i64, bytes: &[u8]) -> anyhow::Result<Value> {
    let batch = Batch::parse(bytes)?;
    ensure!(header::CRC.get(bytes) == header::checksum(bytes), "the checksum is wrong");

    let mut fields = Map::from_iter([("BaseOffset".to_owned(), base_offset.into())]);
    insert_unless(&mut fields, "LeaderEpoch", header::LEADER_EPOCH.get(bytes), 0);
    insert_unless(&mut fields, "Compression", batch.codec.name().as_str(), "none");
    for (name, bit) in FLAGS {
        insert_unless(&mut fields, name, batch.has_attribute(bit), false);
    }
    for (name, field, usual) in [
        ("LastOffsetDelta", header::LAST_OFFSET_DELTA, 0),
        ("MaxTimestamp", header::MAX_TIMESTAMP, DEFAULT_TIMESTAMP),
        ("ProducerId", header::PRODUCER_ID, -1),
        ("Epoch", header::PRODUCER_EPOCH, -1),
        ("Sequence", header::BASE_SEQUENCE, -1),
    ] {
        insert_unless(&mut fields, name, field.get(bytes), usual);
    }

    let mut records = Vec::new();
    for (index, record) in (0..).zip(batch.records()?) {
        let mut fields = key_and_value([record.key, record.value]);
        // Omit per-record timestamps from a LogAppendTime batch, because consumers ignore them.
        if !batch.has_attribute(header::LOG_APPEND_TIME) {
            insert_unless(&mut fields, "Timestamp", record.timestamp_ms, DEFAULT_TIMESTAMP);
        }
        insert_unless(&mut fields, "OffsetDelta", record.offset.wrapping_sub(base_offset), index);
        let headers = record.raw_headers()?.into_iter().map(key_and_value).collect();
        insert_unless(&mut fields, "Headers", headers, Vec::new());
        records.push(fields);
    }
    fields.insert("Records".into(), records.into());
    Ok(fields.into())
}

fn key_and_value(pair: KeyAndValue<'_>) -> Map<String, Value> {
    let named = ["Key", "Value"].into_iter().zip(pair);
    named.filter_map(|(name, bytes)| Some((name.into(), bytes?.escape_ascii().to_string().into()))).collect()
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
