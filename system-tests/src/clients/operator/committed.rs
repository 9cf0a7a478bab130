//! Fetches and filters records as a `read_committed` consumer does.

use std::collections::HashSet;

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, FetchResponse};

use super::topics::name;
use super::{CallError, Connection};
use crate::protocol::batch::{Record, batches};

pub(super) const READ_COMMITTED: i8 = 1;
pub(super) const FETCH_VERSION: i16 = 12;
const FETCH_BYTES: i32 = 4 << 20;

/// The key of a control record that aborts a transaction: version 0, type 0.
const ABORT_MARKER: &[u8] = &[0; 4];

pub(super) fn fetch_request(topic: &str, partition: i32, offset: i64, bytes_max: i32) -> FetchRequest {
    let partition = FetchPartition::default()
        .with_partition(partition)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(bytes_max);
    let topic = FetchTopic::default().with_topic(name(topic)).with_partitions(vec![partition]);
    FetchRequest::default().with_isolation_level(READ_COMMITTED).with_topics(vec![topic])
}

impl Connection {
    pub(crate) fn fetch_committed(
        &mut self,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<FetchResponse, CallError> {
        self.call(&fetch_request(topic, partition, offset, FETCH_BYTES), FETCH_VERSION)
    }
}

/// The committed records of one partition in a Fetch response.
pub(crate) struct Committed<T> {
    pub(crate) records: Vec<T>,
    pub(crate) next_offset: i64,
    /// The number of offsets before `next_offset` that have no record, not even a marker or an aborted one.
    pub(crate) gaps: u64,
    /// The size of all batches, including markers and aborted ones.
    pub(super) bytes: u64,
}

impl<T> Committed<T> {
    /// Decodes the fetched records at or after offset `from`, and applies `convert` to each. Skips control records
    /// and the records of aborted transactions.
    pub(crate) fn read(
        fetched: &PartitionData,
        from: i64,
        convert: impl Fn(&Record<'_>) -> anyhow::Result<T>,
    ) -> anyhow::Result<Self> {
        let mut upcoming: Vec<_> = fetched.aborted_transactions.iter().flatten().collect();
        upcoming.sort_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
        let mut aborting = HashSet::new();
        let mut committed = Self { records: Vec::new(), next_offset: from, gaps: 0, bytes: 0 };
        let mut present = 0;

        for batch in batches(fetched.records.as_deref().unwrap_or_default()) {
            let batch = batch?;
            committed.next_offset = committed.next_offset.max(batch.last_offset.saturating_add(1));
            committed.bytes += batch.bytes.len() as u64;
            while let Some(aborted) = upcoming.pop_if(|it| it.first_offset <= batch.last_offset) {
                aborting.insert(aborted.producer_id.0);
            }

            let records = batch.records()?;
            present += records.iter().filter(|record| record.offset >= from).count() as u64;
            if batch.is_control() && records.iter().any(|marker| marker.key == Some(ABORT_MARKER)) {
                aborting.remove(&batch.producer_id);
            }
            if batch.is_control() || (batch.is_transactional() && aborting.contains(&batch.producer_id)) {
                continue;
            }
            for record in records.iter().filter(|record| record.offset >= from) {
                committed.records.push(convert(record)?);
            }
        }
        committed.gaps = committed.next_offset.abs_diff(from).saturating_sub(present);
        Ok(committed)
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::fetch_response::AbortedTransaction;

    use super::*;

    const TRANSACTIONAL: u8 = 0x10;
    const MARKER: u8 = 0x30;

    /// A batch of one record, with a key of four zeros and no value.
    fn batch(offset: i64, producer: i64, attributes: u8) -> Vec<u8> {
        let record = [20, 0, 0, 0, 8, 0, 0, 0, 0, 1, 0];
        let header: [&[u8]; 9] = [
            &offset.to_be_bytes(),
            &60_u32.to_be_bytes(),
            &[0, 0, 0, 0, 2],
            &[0; 5],
            &[attributes],
            &[0; 20],
            &producer.to_be_bytes(),
            &[0; 6],
            &1_u32.to_be_bytes(),
        ];
        [&header.concat()[..], &record].concat()
    }

    #[test]
    fn markers_aborted_records_and_a_partial_batch_are_left_out() {
        let batches = [
            (7, TRANSACTIONAL),
            (7, TRANSACTIONAL),
            (8, TRANSACTIONAL),
            (7, MARKER),
            (7, TRANSACTIONAL),
            (-1, 0),
        ];
        let mut records: Vec<_> =
            (0..).zip(batches).flat_map(|(offset, (id, kind))| batch(offset, id, kind)).collect();
        records.pop();
        let aborted = AbortedTransaction::default().with_producer_id(7.into()).with_first_offset(1);
        let fetched = PartitionData::default()
            .with_records(Some(records.into()))
            .with_aborted_transactions(Some(vec![aborted]));

        let committed = Committed::read(&fetched, 0, |record| Ok(record.offset)).unwrap();
        assert_eq!(committed.records, [0, 2, 4]);
        assert_eq!((committed.next_offset, committed.gaps), (5, 0));
    }

    #[test]
    fn offsets_that_compaction_has_removed_are_counted() {
        let records = [batch(1, -1, 0), batch(4, 7, MARKER), batch(7, -1, 0)].concat();
        let fetched = PartitionData::default().with_records(Some(records.into()));
        assert_eq!(Committed::read(&fetched, 2, |_| Ok(())).unwrap().gaps, 4);
    }
}
