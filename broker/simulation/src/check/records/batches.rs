//! Turns sent records into batches, and fetched batches back into them.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use wire::batch::{Batch, BatchBuilder, Batches, Header, Marker, Record};
use wire::ids::Offset;

use super::{RecordId, Sent};
use crate::random::Random;

/// One offset of a log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    pub(crate) offset: i64,
    /// `None` for a transaction marker.
    pub(crate) record: Option<RecordId>,
    /// Whether a `read_committed` consumer passes it on.
    pub(crate) is_shown: Option<bool>,
}

/// A record's key, value and header follow from its id.
fn record(id: RecordId, sent: &Sent, offset: i64) -> Record {
    let value = sent.value_bytes.map(|length| {
        let mut value = vec![0; length];
        Random::new(id as u64).fill(&mut value[..length.min(32)]);
        Bytes::from(value)
    });
    let header = Header { key: Bytes::from_static(b"id"), value: Some(id.to_string().into()) };
    let key = Some(sent.key.to_string().into());
    Record {
        offset: Offset(offset),
        timestamp_ms: sent.wall_ms,
        key,
        value,
        headers: [header].into_iter().collect(),
    }
}

pub(crate) fn encode(mut builder: BatchBuilder, ids: &[RecordId], sent: &[Sent]) -> Bytes {
    for (offset, id) in (0..).zip(ids) {
        builder.append_record(&record(*id, &sent[*id], offset));
    }
    builder.build()
}

/// Returns the entries from offset `from` on, and the offset after the last batch. With `aborted`, the producer ids and
/// first offsets of a response, it decides as a `read_committed` consumer does.
pub(crate) fn decode(
    bytes: Bytes,
    from: i64,
    mut aborted: Option<Vec<(i64, i64)>>,
    sent: &[Sent],
) -> Result<(Vec<Entry>, i64), String> {
    let (mut entries, mut end) = (Vec::new(), from);
    let mut aborting = BTreeSet::new();
    for batch in Batches::new(bytes) {
        let batch = batch.map_err(|error| format!("the batch after offset {end}: {error}"))?;
        let header = batch.header;
        let describe =
            |error: &dyn std::fmt::Display| format!("the batch at offset {}: {error}", header.base_offset);
        batch.verify_crc().map_err(|error| describe(&error))?;
        if let Some(aborted) = &mut aborted {
            aborting.extend(
                aborted
                    .extract_if(.., |(_, first)| *first <= header.last_offset().0)
                    .map(|(producer, _)| producer),
            );
        }
        let is_hidden = header.attributes.is_transactional() && aborting.contains(&header.producer_id.0);
        for found in batch.records(usize::MAX).map_err(|error| describe(&error))? {
            let mut entry = Entry {
                offset: found.offset.0,
                record: None,
                is_shown: aborted.as_ref().map(|_| !is_hidden),
            };
            if !header.attributes.is_control() {
                entry.record =
                    Some(identify(&found, sent).ok_or_else(|| describe(&"nobody has sent its records"))?);
            } else if Marker::from_record(&found).is_some_and(|marker| !marker.committed) {
                aborting.remove(&header.producer_id.0);
            }
            if entry.offset >= end {
                entries.push(entry);
            }
        }
        end = end.max(header.next_offset().0);
    }
    Ok((entries, end))
}

/// A segment from its first intact batch that reaches into `offsets`. The bytes before it may be damaged.
pub(crate) fn without_batches_below(mut segment: Bytes, offsets: &Range<i64>) -> Bytes {
    while !segment.is_empty() {
        let mut rest = segment.clone();
        match Batch::split_from(&mut rest) {
            // The checksum does not cover the base offset.
            Ok(batch) if batch.verify_crc().is_ok() && batch.header.base_offset.0 <= offsets.end => {
                if batch.header.next_offset().0 > offsets.start {
                    break;
                }
                segment = rest;
            }
            _ => segment = segment.slice(1..),
        }
    }
    segment
}

fn identify(found: &Record, sent: &[Sent]) -> Option<RecordId> {
    let id = str::from_utf8(&found.headers.iter().next()?.value?).ok()?.parse().ok()?;
    let expected = record(id, sent.get(id)?, found.offset.0);
    if (&expected.key, &expected.value) == (&found.key, &found.value) { Some(id) } else { None }
}
