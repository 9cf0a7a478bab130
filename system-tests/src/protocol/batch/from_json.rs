//! Encodes the record batches described in test cases. Every header field can be overridden, to make a batch
//! malformed.

use anyhow::{Context as _, bail};
use serde_json::{Value, json};

use super::Codec;
use super::header::{self, Field};
use super::write::{Defects, NewRecord, encode_header, encode_records, seal};
use crate::protocol::notation;

/// The default record timestamp. It is constant, so that responses are the same in every run.
pub(super) const DEFAULT_TIMESTAMP: i64 = 1_700_000_000_000;

/// The attribute bits of a batch.
pub(super) const FLAGS: [(&str, i64); 4] = [
    ("LogAppendTime", header::LOG_APPEND_TIME),
    ("Transactional", header::TRANSACTIONAL),
    ("Control", header::CONTROL),
    ("DeleteHorizon", header::DELETE_HORIZON),
];

/// The header fields that a test case can set.
const OVERRIDES: [(&str, Field); 10] = [
    ("BaseOffset", header::BASE_OFFSET),
    ("LeaderEpoch", header::LEADER_EPOCH),
    ("Magic", header::MAGIC),
    ("Attributes", header::ATTRIBUTES),
    ("LastOffsetDelta", header::LAST_OFFSET_DELTA),
    ("MaxTimestamp", header::MAX_TIMESTAMP),
    ("ProducerId", header::PRODUCER_ID),
    ("Epoch", header::PRODUCER_EPOCH),
    ("Sequence", header::BASE_SEQUENCE),
    ("Count", header::COUNT),
];

const BATCH_FIELDS: &str = "Records Compression ProducerId Epoch Sequence LogAppendTime Transactional Control \
    DeleteHorizon Attributes BaseOffset LeaderEpoch Magic Count LastOffsetDelta MaxTimestamp Payload Trailing \
    CrcError LengthError Truncate";
const RECORD_FIELDS: &str =
    "Key Value Headers Timestamp OffsetDelta Attributes HeaderCount Trailing LengthError";

/// Encodes a list of batches. Text in the list is taken as raw bytes.
pub(in crate::protocol) fn write(batches: &Value) -> anyhow::Result<Vec<u8>> {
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
    let records = batch.list("Records").iter().map(record).collect::<anyhow::Result<Vec<_>>>()?;
    let name = batch.0.get("Compression").map_or_else(|| "none".into(), notation::text);
    let codec = Codec::ALL.into_iter().find(|codec| codec.name() == name);
    let codec =
        codec.with_context(|| format!("Compression is one of {}", Codec::ALL.map(Codec::name).join(", ")))?;
    let flags = FLAGS.iter().filter(|(name, _)| batch.0.get(name) == Some(&Value::Bool(true)));

    let mut out = encode_header(&records, codec);
    header::ATTRIBUTES.set(&mut out, codec as i64 + flags.map(|(_, bit)| bit).sum::<i64>());
    for (name, field) in OVERRIDES {
        if let Some(value) = batch.int(name)? {
            field.set(&mut out, value);
        }
    }
    let plain = [encode_records(&records), batch.bytes("Trailing").unwrap_or_default()].concat();
    out.extend(batch.bytes("Payload").map_or_else(|| codec.compress(plain), Ok)?);
    seal(&mut out);

    for (name, field) in [("LengthError", header::LENGTH), ("CrcError", header::CRC)] {
        let wrong = field.get(&out).wrapping_add(batch.int(name)?.unwrap_or(0));
        field.set(&mut out, wrong);
    }
    out.truncate(out.len().saturating_sub(batch.int("Truncate")?.unwrap_or(0) as usize));
    Ok(out)
}

/// Reads a record's description, which is either its fields or only its value.
fn record(description: &Value) -> anyhow::Result<NewRecord> {
    let expanded = if description.is_object() { description } else { &json!({"Value": description}) };
    let record = Fields::new(expanded, RECORD_FIELDS)?;
    let headers = record.list("Headers").iter().map(|header| {
        Fields::new(header, "Key Value").map(|header| [header.bytes("Key"), header.bytes("Value")])
    });
    Ok(NewRecord {
        timestamp_ms: record.int("Timestamp")?.unwrap_or(DEFAULT_TIMESTAMP),
        key: record.bytes("Key"),
        value: record.bytes("Value"),
        headers: headers.collect::<anyhow::Result<_>>()?,
        defects: Defects {
            attributes: record.int("Attributes")?.unwrap_or(0) as u8,
            offset_delta: record.int("OffsetDelta")?,
            header_count: record.int("HeaderCount")?,
            trailing: record.bytes("Trailing").unwrap_or_default(),
            length_error: record.int("LengthError")?.unwrap_or(0),
        },
    })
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

    fn int(&self, name: &str) -> anyhow::Result<Option<i64>> {
        self.0
            .get(name)
            .map(|value| value.as_i64().with_context(|| format!("{name} is no integer")))
            .transpose()
    }

    fn bytes(&self, name: &str) -> Option<Vec<u8>> {
        self.0.get(name).filter(|value| !value.is_null()).map(|value| notation::text(value).into_bytes())
    }

    fn list(&self, name: &str) -> &'a [Value] {
        self.0.get(name).and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default()
    }
}
