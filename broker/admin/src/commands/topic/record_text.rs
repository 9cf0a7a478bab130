//! Records as lines of JSON. `consume --json` writes them, and `produce --format json` reads them.

use anyhow::ensure;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use wire::batch::{Header, Record};
use wire::ids::{Offset, TopicPartition};

/// A record as JSON. Data that is not UTF-8 goes into the matching `_base64` field. Null data sets neither field.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct JsonRecord {
    topic: Option<String>,
    partition: Option<i32>,
    offset: Option<i64>,
    timestamp_ms: Option<i64>,
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    headers: Vec<JsonHeader>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct JsonHeader {
    key: String,
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

impl JsonRecord {
    pub(super) fn new(partition: &TopicPartition, record: &Record) -> Self {
        let header = |header: Header| {
            let (value, value_base64) = encode(header.value.as_deref());
            JsonHeader { key: String::from_utf8_lossy(&header.key).into_owned(), value, value_base64 }
        };
        let (key, key_base64) = encode(record.key.as_deref());
        let (value, value_base64) = encode(record.value.as_deref());
        Self {
            topic: Some(partition.topic.to_string()),
            partition: Some(partition.partition),
            offset: Some(record.offset.0),
            timestamp_ms: Some(record.timestamp_ms),
            key,
            key_base64,
            value,
            value_base64,
            headers: record.headers.iter().map(header).collect(),
        }
    }

    /// Converts to a record to produce. Drops the topic, partition and offset, so that it can go to any topic.
    pub(super) fn into_record(self, now_ms: i64) -> anyhow::Result<Record> {
        let header = |header: JsonHeader| {
            Ok(Header { key: header.key.into(), value: decode(header.value, header.value_base64)? })
        };
        Ok(Record {
            offset: Offset(0),
            timestamp_ms: self.timestamp_ms.unwrap_or(now_ms),
            key: decode(self.key, self.key_base64)?,
            value: decode(self.value, self.value_base64)?,
            headers: self.headers.into_iter().map(header).collect::<anyhow::Result<_>>()?,
        })
    }
}

/// Encodes a field as `(text, None)` if it is valid UTF-8, and otherwise as `(None, base64)`.
fn encode(field: Option<&[u8]>) -> (Option<String>, Option<String>) {
    let Some(bytes) = field else { return (None, None) };
    match str::from_utf8(bytes) {
        Ok(text) => (Some(text.to_owned()), None),
        Err(_) => (None, Some(STANDARD.encode(bytes))),
    }
}

fn decode(text: Option<String>, base64: Option<String>) -> anyhow::Result<Option<Bytes>> {
    let Some(base64) = base64 else { return Ok(text.map(Bytes::from)) };
    ensure!(text.is_none(), "a field is given both as text and as Base64");
    Ok(Some(STANDARD.decode(base64)?.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_empty_and_null_fields_survive_json() {
        let headers =
            [Some(Bytes::from_static(b"\xff")), None].map(|value| Header { key: "h".into(), value });
        for (key, value) in [(None, Some(Bytes::from_static(b"\xfe\0\n"))), (Some(Bytes::new()), None)] {
            let record = Record {
                timestamp_ms: 7,
                key,
                value,
                headers: headers.clone().into_iter().collect(),
                offset: Offset(0),
            };
            let line =
                serde_json::to_string(&JsonRecord::new(&TopicPartition::new("t", 0), &record)).unwrap();
            assert_eq!(serde_json::from_str::<JsonRecord>(&line).unwrap().into_record(0).unwrap(), record);
        }
    }
}
