//! Builds a batch of dead letters: one for each archived record, with headers that identify that record.

use bytes::Bytes;
use coordinator::journal::Millis;
use coordinator::share::{DeadLetterCause, DeadLetters};
use wire::batch::{Batch, BatchBuilder, Batches, Header, Record};
use wire::ids::{Offset, TopicPartition};

/// The maximum decompressed size of a source batch. Dead letters for the records of a larger batch are written
/// without key or value.
const INFLATED_BYTES_MAX: usize = 64 << 20;

/// An upper bound on the encoding overhead of one record: its length prefixes and numeric fields, headers
/// included.
const RECORD_OVERHEAD_BYTES: usize = 64;

pub(super) struct DeadLetterBatch<'a> {
    group_id: &'a str,
    source: &'a TopicPartition,
    letters: DeadLetters,
    now: Millis,
    bytes_max: usize,
    builder: BatchBuilder,
    /// The first offset of `letters` that the batch does not cover.
    next: Offset,
}

impl<'a> DeadLetterBatch<'a> {
    pub(super) fn new(
        group_id: &'a str,
        source: &'a TopicPartition,
        letters: DeadLetters,
        now: Millis,
        bytes_max: usize,
    ) -> Self {
        Self {
            group_id,
            source,
            letters,
            now,
            bytes_max,
            builder: BatchBuilder::new(Offset(0)),
            next: letters.first,
        }
    }

    /// Adds dead letters for the records in `stored`, which holds source batches read from the first offset of
    /// `letters`. Offsets that compaction has removed are skipped.
    pub(super) fn add_stored(&mut self, stored: Bytes, copies_records: bool) {
        for batch in Batches::new(stored).map_while(Result::ok) {
            if self.next > self.letters.last || !self.add_batch(&batch, copies_records) {
                return;
            }
        }
        if self.next == self.letters.first {
            self.add_unreadable(self.letters.last);
        }
    }

    /// Adds dead letters without key or value for the unreadable offsets up to `last`. Returns whether all fit.
    pub(super) fn add_unreadable(&mut self, last: Offset) -> bool {
        (self.next.0..=last.min(self.letters.last).0).all(|offset| self.add(Offset(offset), None, None))
    }

    fn add_batch(&mut self, batch: &Batch, copies_records: bool) -> bool {
        self.next = self.next.max(batch.header.base_offset);
        let Ok(records) = batch.read_records(INFLATED_BYTES_MAX) else {
            return self.add_unreadable(batch.header.last_offset());
        };
        for record in records {
            let Ok(Record { offset, key, value, .. }) = record else {
                return self.add_unreadable(batch.header.last_offset());
            };
            let (key, value) = if copies_records { (key, value) } else { (None, None) };
            if (self.next..=self.letters.last).contains(&offset) && !self.add(offset, key, value) {
                return false;
            }
        }
        self.next = self.next.max(batch.header.next_offset());
        true
    }

    /// Adds a dead letter, or returns false if the batch is full. The key and value are omitted if they would not
    /// fit even in an empty batch.
    fn add(&mut self, offset: Offset, key: Option<Bytes>, value: Option<Bytes>) -> bool {
        let headers = self.headers(offset);
        let texts = headers.iter().flat_map(|header| [Some(&header.key), header.value.as_ref()]);
        let size = texts.chain([key.as_ref(), value.as_ref()]).flatten().map(Bytes::len).sum::<usize>();
        let fits = self.builder.size_bytes() + size + RECORD_OVERHEAD_BYTES <= self.bytes_max;
        if !fits && self.builder.record_count() > 0 {
            return false;
        }
        let (key, value) = if fits { (key, value) } else { (None, None) };
        let position = Offset(self.builder.record_count().into());
        let headers = headers.into_iter().collect();
        self.builder.append_record(&Record { offset: position, timestamp_ms: self.now, key, value, headers });
        self.next = offset.plus(1);
        true
    }

    /// The headers of a dead letter. Their names and values match Kafka's, since applications read them.
    fn headers(&self, offset: Offset) -> [Header; 6] {
        let cause = match self.letters.cause {
            DeadLetterCause::Rejected => "Offset rejected by client.",
            DeadLetterCause::DeliveryCountExceeded => "Offset delivery count exceeded the threshold.",
        };
        [
            ("__dlq.errors.topic", self.source.topic.to_string()),
            ("__dlq.errors.partition", self.source.partition.to_string()),
            ("__dlq.errors.offset", offset.0.to_string()),
            ("__dlq.errors.group", self.group_id.to_owned()),
            ("__dlq.errors.delivery.count", self.letters.deliveries.to_string()),
            ("__dlq.errors.message", cause.to_owned()),
        ]
        .map(|(key, value)| Header { key: key.into(), value: Some(value.into()) })
    }

    /// Returns the last source offset handled, and the encoded batch unless it is empty.
    pub(super) fn finish(self) -> (Offset, Option<Bytes>) {
        let last = self.next.plus(-1).min(self.letters.last);
        (last, (self.builder.record_count() > 0).then(|| self.builder.build()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds dead letters for offsets `first..=3` of a four-record batch. Returns the last offset handled and the
    /// size of each dead letter's value.
    fn build(first: i64, bytes_max: usize) -> (i64, Vec<Option<usize>>) {
        let mut stored = BatchBuilder::new(Offset(0));
        [10, 20, 5_000, 30].iter().for_each(|size| stored.append(0, None, Some(&vec![7; *size])));
        let letters = DeadLetters {
            first: Offset(first),
            last: Offset(3),
            deliveries: 1,
            cause: DeadLetterCause::Rejected,
        };
        let source = TopicPartition::new("jobs", 0);
        let mut batch = DeadLetterBatch::new("workers", &source, letters, 0, bytes_max);
        batch.add_stored(stored.build(), true);
        let (last, batch) = batch.finish();
        let mut batch = batch.unwrap();
        assert!(batch.len() <= bytes_max);
        let records = Batch::split_from(&mut batch).unwrap().records(1 << 20).unwrap();
        (last.0, records.iter().map(|record| record.value.as_ref().map(Bytes::len)).collect())
    }

    #[test]
    fn a_batch_ends_at_the_queues_limit_and_an_oversized_record_is_only_named() {
        assert_eq!(build(1, 10_000), (3, vec![Some(20), Some(5_000), Some(30)]));
        assert_eq!(build(0, 1_000), (1, vec![Some(10), Some(20)]));
        assert_eq!(build(2, 1_000), (3, vec![None, Some(30)]));
    }
}
