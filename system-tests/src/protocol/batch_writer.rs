//! Encodes the record batches described in test cases. Every header field can be overridden, to make a batch
//! malformed.

use anyhow::{Context as _, bail};
use bytes::BufMut as _;
use serde_json::{Value, json};

use super::compression::{CODECS, compress};
use super::encode::put_varint;
use crate::protocol::notation;

/// The default record timestamp. It is constant, so that responses are the same in every run.
pub(super) const DEFAULT_TIMESTAMP: i64 = 1_700_000_000_000;

/// The attribute bits of a batch.
pub(super) const FLAGS: [(&str, i64); 4] =
    [("LogAppendTime", 0x08), ("Transactional", 0x10), ("Control", 0x20), ("DeleteHorizon", 0x40)];

const BATCH_FIELDS: &str = "Records Compression ProducerId Epoch Sequence LogAppendTime Transactional Control \
    DeleteHorizon Attributes BaseOffset LeaderEpoch Magic Count LastOffsetDelta MaxTimestamp Payload Trailing \
    CrcError LengthError Truncate";
const RECORD_FIELDS: &str =
    "Key Value Headers Timestamp OffsetDelta Attributes HeaderCount Trailing LengthError";

/// Encodes a list of batches. Text in the list is taken as raw bytes.
pub(super) fn write(batches: &Value) -> anyhow::Result<Vec<u8>> {
    let mut out = Vec::new();
    for batch in batches.as_array().context("expected a list of batches")? {
        match batch {
            Value::Object(_) => out.extend(write_batch(&Fields::new(batch, BATCH_FIELDS)?)?),
            raw => out.extend(notation::text(raw).bytes()),
        }
    }
    Ok(out)
}

fn write_batch(batch: &Fields<'_>) -> anyhow::Result<Vec<u8>> {
    let expand = |record: &Value| if record.is_object() { record.clone() } else { json!({"Value": record}) };
    let records: Vec<_> = batch.list("Records").iter().map(expand).collect();
    let records = records.iter().map(|record| Fields::new(record, RECORD_FIELDS));
    let checked = write_checked_part(batch, &records.collect::<anyhow::Result<Vec<_>>>()?)?;
    let mut out = Vec::new();
    out.put_i64(batch.int("BaseOffset", 0)?);
    out.put_int(checked.len() as i64 + 9 + batch.int("LengthError", 0)?, 4);
    out.put_int(batch.int("LeaderEpoch", -1)?, 4);
    out.put_int(batch.int("Magic", 2)?, 1);
    out.put_int(i64::from(crc_fast::crc32_iscsi(&checked)) + batch.int("CrcError", 0)?, 4);
    out.extend(checked);
    out.truncate(out.len().saturating_sub(batch.int("Truncate", 0)? as usize));
    Ok(out)
}

/// Encodes the part of a batch that the CRC covers.
fn write_checked_part(batch: &Fields<'_>, records: &[Fields<'_>]) -> anyhow::Result<Vec<u8>> {
    let timestamps = records.iter().map(|record| record.int("Timestamp", DEFAULT_TIMESTAMP));
    let timestamps = timestamps.collect::<anyhow::Result<Vec<_>>>()?;
    let base_timestamp = timestamps.first().copied().unwrap_or(-1);

    let mut plain = Vec::new();
    for ((index, record), timestamp) in (0..).zip(records).zip(&timestamps) {
        write_record(&mut plain, record, index, timestamp.wrapping_sub(base_timestamp))?;
    }
    plain.extend(batch.bytes("Trailing").unwrap_or_default());

    let codec = batch.0.get("Compression").map_or_else(|| "none".into(), notation::text);
    let codec_id = CODECS.iter().position(|name| *name == codec);
    let codec_id = codec_id.with_context(|| format!("Compression is one of {}", CODECS.join(", ")))?;
    let flags = FLAGS.iter().filter(|(name, _)| batch.0.get(name) == Some(&Value::Bool(true)));

    let mut out = Vec::new();
    out.put_int(batch.int("Attributes", codec_id as i64 + flags.map(|(_, bit)| bit).sum::<i64>())?, 2);
    out.put_int(batch.int("LastOffsetDelta", records.len() as i64 - 1)?, 4);
    out.put_i64(base_timestamp);
    out.put_i64(batch.int("MaxTimestamp", timestamps.iter().copied().max().unwrap_or(-1))?);
    out.put_i64(batch.int("ProducerId", -1)?);
    out.put_int(batch.int("Epoch", -1)?, 2);
    out.put_int(batch.int("Sequence", -1)?, 4);
    out.put_int(batch.int("Count", records.len() as i64)?, 4);
    out.extend(batch.bytes("Payload").map_or_else(|| compress(&codec, &plain), Ok)?);
    Ok(out)
}

fn write_record(out: &mut Vec<u8>, record: &Fields<'_>, index: i64, time_delta: i64) -> anyhow::Result<()> {
    let mut body = vec![record.int("Attributes", 0)? as u8];
    put_zigzag(&mut body, time_delta);
    put_zigzag(&mut body, record.int("OffsetDelta", index)?);
    put_key_and_value(&mut body, record);
    let headers = record.list("Headers");
    put_zigzag(&mut body, record.int("HeaderCount", headers.len() as i64)?);
    for header in headers {
        put_key_and_value(&mut body, &Fields::new(header, "Key Value")?);
    }
    body.extend(record.bytes("Trailing").unwrap_or_default());
    put_zigzag(out, body.len() as i64 + record.int("LengthError", 0)?);
    out.extend(body);
    Ok(())
}

fn put_key_and_value(out: &mut Vec<u8>, fields: &Fields<'_>) {
    for bytes in [fields.bytes("Key"), fields.bytes("Value")] {
        put_zigzag(out, bytes.as_ref().map_or(-1, |bytes| bytes.len() as i64));
        out.extend(bytes.unwrap_or_default());
    }
}

fn put_zigzag(out: &mut Vec<u8>, value: i64) {
    put_varint(out, (value << 1 ^ value >> 63) as u64);
}

/// The fields that a test case gives for a batch or record. The constructor rejects unknown field names.
struct Fields<'a>(&'a Value);

impl<'a> Fields<'a> {
    fn new(value: &'a Value, allowed: &str) -> anyhow::Result<Self> {
        let mut names = value.as_object().context("expected {Name=value ...}")?.keys();
        if let Some(unknown) = names.find(|name| allowed.split(' ').all(|allowed| allowed != *name)) {
            bail!("there is no field {unknown}; the fields are {allowed}");
        }
        Ok(Self(value))
    }

    fn int(&self, name: &str, default: i64) -> anyhow::Result<i64> {
        self.0.get(name).map_or(Some(default), Value::as_i64).with_context(|| format!("{name} is no integer"))
    }

    fn bytes(&self, name: &str) -> Option<Vec<u8>> {
        self.0.get(name).filter(|value| !value.is_null()).map(|value| notation::text(value).into_bytes())
    }

    fn list(&self, name: &str) -> &'a [Value] {
        self.0.get(name).and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default()
    }
}
