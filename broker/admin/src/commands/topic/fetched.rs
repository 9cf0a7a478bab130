//! Extracts the records that a consumer should see from a Fetch response.

use std::collections::HashSet;
use std::ops::{ControlFlow, Range};

use anyhow::Context as _;
use kafka_protocol::messages::fetch_response::PartitionData;
use wire::batch::{Batches, Marker, Record};

/// The maximum size of one batch's records after decompression.
const INFLATED_BYTES_MAX: usize = 1 << 30;

/// Calls `visit` for each record whose offset is in `wanted`, and advances `wanted.start` past the batches that were
/// read. Skips transaction markers and the records of aborted transactions that the response lists.
pub(super) fn visit_records(
    data: PartitionData,
    wanted: &mut Range<i64>,
    mut visit: impl FnMut(&Record) -> ControlFlow<()>,
) -> anyhow::Result<ControlFlow<()>> {
    let mut aborted = data.aborted_transactions.unwrap_or_default();
    aborted.sort_by_key(|transaction| transaction.first_offset);
    let mut aborted = aborted.into_iter().peekable();
    let mut aborting = HashSet::new();

    for batch in Batches::new(data.records.unwrap_or_default()) {
        let place = || format!("the batch at offset {}", wanted.start);
        let batch = batch.and_then(|batch| batch.verify_crc().map(|()| batch)).with_context(place)?;
        let header = batch.header;
        while let Some(begun) = aborted.next_if(|it| it.first_offset <= header.last_offset().0) {
            aborting.insert(begun.producer_id.0);
        }

        let is_aborted = header.attributes.is_transactional() && aborting.contains(&header.producer_id.0);
        if header.attributes.is_control() || !is_aborted {
            for record in batch.read_records(INFLATED_BYTES_MAX).with_context(place)? {
                let record = record.with_context(place)?;
                if header.attributes.is_control() {
                    if Marker::from_record(&record).is_some_and(|marker| !marker.committed) {
                        aborting.remove(&header.producer_id.0);
                    }
                } else if wanted.contains(&record.offset.0) && visit(&record).is_break() {
                    return Ok(ControlFlow::Break(()));
                }
            }
        }
        // Advance to the batch's end offset, because compaction may have removed the batch's last records.
        wanted.start = wanted.start.max(header.next_offset().0);
    }
    Ok(ControlFlow::Continue(()))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kafka_protocol::messages::fetch_response::AbortedTransaction;
    use wire::batch::{Batch, BatchBuilder, Compression};
    use wire::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

    use super::*;

    fn transactional(offset: i64, producer: i64) -> Bytes {
        let builder = BatchBuilder::new(Offset(offset)).compression(Compression::Zstd);
        let mut builder = builder.producer(ProducerId(producer), ProducerEpoch(0), 0).transactional();
        builder.append(0, None, Some(b"first"));
        builder.append(0, None, Some(b"second"));
        builder.build()
    }

    fn marker(offset: i64, producer: i64, committed: bool) -> Bytes {
        let marker = Marker { committed, coordinator_epoch: 0 };
        let mut bytes = BatchBuilder::marker(ProducerId(producer), ProducerEpoch(0), marker, 0);
        let mut batch = Batch::split_from(&mut bytes).unwrap();
        batch.stamp(Offset(offset), LeaderEpoch(0), None);
        batch.to_stamped_bytes()
    }

    fn offsets(log: Vec<u8>, wanted: &mut Range<i64>) -> anyhow::Result<Vec<i64>> {
        let aborted = AbortedTransaction::default().with_producer_id(7.into()).with_first_offset(2);
        let data = PartitionData::default()
            .with_records(Some(log.into()))
            .with_aborted_transactions(Some(vec![aborted]));
        let mut offsets = Vec::new();
        let visit = |record: &Record| {
            offsets.push(record.offset.0);
            ControlFlow::Continue(())
        };
        assert!(visit_records(data, wanted, visit)?.is_continue());
        Ok(offsets)
    }

    #[test]
    fn aborted_records_markers_and_unwanted_offsets_are_skipped() {
        let log = [
            transactional(0, 8),
            transactional(2, 7),
            marker(4, 7, false),
            transactional(5, 7),
            marker(7, 7, true),
        ];
        let mut wanted = 1..6;
        assert_eq!(offsets(log.concat(), &mut wanted).unwrap(), [1, 5]);
        assert_eq!(wanted.start, 8);
    }

    #[test]
    fn a_damaged_batch_is_an_error() {
        let mut log = transactional(0, 8).to_vec();
        *log.last_mut().unwrap() ^= 1;
        assert!(format!("{:#}", offsets(log, &mut (0..2)).unwrap_err()).contains("CRC32C"));
    }
}
