//! Deliberate bugs in the records that a broker returns.

use bytes::Bytes;
use kafka_protocol::messages::{FetchRequest, FetchResponse, ShareFetchResponse};

use super::{Bug, Handling, Saboteur, altered};
use crate::protocol::batch::{Record, batches, replace_records};
use crate::protocol::typed::decode_request;

pub(super) fn fetch(saboteur: &Saboteur, frame: &[u8], version: i16) -> Option<Handling> {
    let (header, request) = decode_request::<FetchRequest>(frame, version).ok()?;
    let is_follower = request.replica_id.0.max(request.replica_state.replica_id.0) >= 0;
    let is_member = header.client_id.is_some_and(|id| id.starts_with("member-"));
    let is_test_value = saboteur.is_test_value;
    Some(match saboteur.bug {
        Bug::Diverges if is_follower => edited(version, move |record| change_value(record, is_test_value)),
        Bug::DropsKey if !is_follower => {
            edited(version, |record| keep_if(record.key != Some(b"0-7"), record))
        }
        Bug::DropsTombstones if !is_follower => {
            edited(version, |record| keep_if(record.value.is_some(), record))
        }
        Bug::Withholds if is_member => edited(version, withhold),
        _ => return None,
    })
}

/// Replaces each record of a Fetch response by the bytes that `edit` returns.
fn edited(version: i16, edit: impl Fn(&Record<'_>) -> Vec<u8> + Send + 'static) -> Handling {
    altered(version, move |response: &mut FetchResponse| {
        let partitions = response.responses.iter_mut().flat_map(|topic| &mut topic.partitions);
        partitions.for_each(|partition| rewrite(&mut partition.records, &edit));
    })
}

pub(super) fn share_fetch(version: i16) -> Handling {
    altered(version, |response: &mut ShareFetchResponse| {
        let partitions = response.responses.iter_mut().flat_map(|topic| &mut topic.partitions);
        partitions.for_each(|partition| rewrite(&mut partition.records, withhold));
    })
}

fn keep_if(is_kept: bool, record: &Record<'_>) -> Vec<u8> {
    if is_kept { record.bytes.to_vec() } else { Vec::new() }
}

fn withhold(record: &Record<'_>) -> Vec<u8> {
    keep_if(record.offset != 7, record)
}

/// Flips a bit in the value of a test record. Other records, such as those of internal topics, are unchanged.
fn change_value(record: &Record<'_>, is_test_value: fn(&[u8]) -> bool) -> Vec<u8> {
    let mut bytes = record.bytes.to_vec();
    // The value's last byte is the record's second to last, just before the header count.
    if let [.., last_of_value, _] = bytes.as_mut_slice()
        && record.value.is_some_and(is_test_value)
    {
        *last_of_value ^= 1;
    }
    bytes
}

/// Applies `edit` to every record in the fetched batches, and removes those for which it returns nothing.
fn rewrite(records: &mut Option<Bytes>, edit: impl Fn(&Record<'_>) -> Vec<u8>) {
    let Some(original) = records else { return };
    let rewritten = batches(original).map(|batch| {
        let batch = batch.ok()?;
        let mut kept: Vec<_> = batch.records().ok()?.iter().map(&edit).collect();
        kept.retain(|record| !record.is_empty());
        Some(replace_records(batch.bytes, &kept))
    });
    if let Some(batches) = rewritten.collect::<Option<Vec<_>>>() {
        *original = batches.concat().into();
    }
}
