//! Deliberate bugs in the records that a broker returns.

use bytes::Bytes;
use kafka_protocol::messages::{FetchRequest, FetchResponse, ShareFetchRequest, ShareFetchResponse};

use super::Bug;
use super::connection::Expected;
use super::frames::{altered, decode, seal};
use crate::clients::workload::Stamp;
use crate::protocol::batch::{HEADER_BYTES, Record, batches};

/// The positions of a batch's length field and codec. The length counts the bytes after its field.
const LENGTH: std::ops::Range<usize> = 8..12;
const CODEC_AT: usize = 22;

/// Returns the bytes that replace a record.
type Edit = fn(&Record<'_>) -> Vec<u8>;

pub(super) fn fetch(bug: Bug, frame: &[u8], version: i16) -> Option<Expected> {
    let (header, request) = decode::<FetchRequest>(frame, version)?;
    let is_follower = request.replica_id.0.max(request.replica_state.replica_id.0) >= 0;
    let is_member = header.client_id.is_some_and(|id| id.starts_with("member-"));
    let edit: Edit = match bug {
        Bug::Diverges if is_follower => change_value,
        Bug::DropsKey if !is_follower => |record| keep_if(record.key != Some(b"0-7"), record),
        Bug::DropsTombstones if !is_follower => |record| keep_if(record.value.is_some(), record),
        Bug::Withholds if is_member => withhold,
        _ => return None,
    };
    Some(altered(version, move |response: &mut FetchResponse| {
        let partitions = response.responses.iter_mut().flat_map(|topic| &mut topic.partitions);
        partitions.for_each(|partition| rewrite(&mut partition.records, edit));
    }))
}

pub(super) fn share_fetch(bug: Bug, frame: &[u8], version: i16) -> Option<Expected> {
    decode::<ShareFetchRequest>(frame, version).filter(|_| bug == Bug::Withholds)?;
    Some(altered(version, |response: &mut ShareFetchResponse| {
        let partitions = response.responses.iter_mut().flat_map(|topic| &mut topic.partitions);
        partitions.for_each(|partition| rewrite(&mut partition.records, withhold));
    }))
}

fn keep_if(is_kept: bool, record: &Record<'_>) -> Vec<u8> {
    if is_kept { record.bytes.to_vec() } else { Vec::new() }
}

fn withhold(record: &Record<'_>) -> Vec<u8> {
    keep_if(record.offset != 7, record)
}

/// Flips a bit in the value of a test record. Other records, such as those of internal topics, are unchanged.
fn change_value(record: &Record<'_>) -> Vec<u8> {
    let mut bytes = record.bytes.to_vec();
    // The value's last byte is the record's second to last, just before the header count.
    if let [.., last_of_value, _] = bytes.as_mut_slice()
        && record.value.and_then(Stamp::decode).is_some()
    {
        *last_of_value ^= 1;
    }
    bytes
}

/// Applies `edit` to every record in the fetched batches. A batch keeps its base and last offsets even if `edit`
/// removes records, as it would after log compaction.
fn rewrite(records: &mut Option<Bytes>, edit: Edit) {
    let Some(original) = records else { return };
    let rewritten = batches(original).map(|batch| {
        let batch = batch.ok()?;
        let mut kept: Vec<_> = batch.records().ok()?.iter().map(edit).collect();
        kept.retain(|record| !record.is_empty());

        // Copy the batch header, replacing its last field, the record count.
        let mut bytes = batch.bytes.get(..HEADER_BYTES - 4)?.to_vec();
        bytes.extend(u32::try_from(kept.len()).ok()?.to_be_bytes());
        bytes.extend(kept.concat());
        let length = u32::try_from(bytes.len() - LENGTH.end).ok()?;
        bytes.get_mut(LENGTH)?.copy_from_slice(&length.to_be_bytes());
        *bytes.get_mut(CODEC_AT)? &= !0x07;
        seal(&mut bytes);
        Some(bytes)
    });
    if let Some(batches) = rewritten.collect::<Option<Vec<_>>>() {
        *original = batches.concat().into();
    }
}
