//! The batches that stand in for dropped records.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use wire::batch::{Attributes, BatchBuilder, BatchHeader, Marker, NO_SEQUENCE, NO_TIMESTAMP};
use wire::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use super::AbortedTransaction;
use super::producers::Producers;

/// A batch without records that covers `offsets` offsets.
pub(super) fn empty(offsets: i32) -> Bytes {
    let header = BatchHeader {
        base_offset: Offset(0),
        length_bytes: 0,
        leader_epoch: LeaderEpoch::NONE,
        crc: 0,
        attributes: Attributes::default(),
        last_offset_delta: offsets - 1,
        base_timestamp_ms: NO_TIMESTAMP,
        max_timestamp_ms: NO_TIMESTAMP,
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch(-1),
        base_sequence: NO_SEQUENCE,
        record_count: 0,
    };
    BatchBuilder::like(&header).build()
}

/// The known outcomes of the transactions that reach into a dropped range.
pub(super) struct Outcomes<'a> {
    pub(super) aborted: Vec<AbortedTransaction>,
    /// The first offsets of the transactions that are still open.
    pub(super) open: &'a [Offset],
    /// Without the transaction index, the absence of an abort does not prove a commit.
    pub(super) is_index_present: bool,
}

impl Outcomes<'_> {
    /// Markers, by offset, for the transactions that `producers` have open before `dropped`. Without them the
    /// surviving records would share the outcome of their producer's next transaction.
    pub(super) fn markers(&self, producers: &Producers, dropped: &Range<Offset>) -> BTreeMap<Offset, Bytes> {
        let is_free = |offset: &Offset| self.aborted.iter().all(|aborted| aborted.last_offset != *offset);
        let mut free = (dropped.start.0..dropped.end.0).map(Offset).filter(is_free);
        let markers = producers.iter().filter_map(|(id, producer)| {
            let start = producer.transaction_start?;
            let aborted = self.aborted.iter().find(|it| it.producer_id == id && it.first_offset <= start);
            let offset = match aborted {
                Some(aborted) => Some(aborted.last_offset).filter(|offset| dropped.contains(offset))?,
                None if self.open.contains(&start) => return None,
                None => free.next()?,
            };
            let committed = aborted.is_none() && self.is_index_present;
            let marker = Marker { committed, coordinator_epoch: producer.coordinator_epoch.max(0) };
            Some((offset, BatchBuilder::marker(id, producer.epoch, marker, producer.last_timestamp_ms)))
        });
        markers.collect()
    }
}
