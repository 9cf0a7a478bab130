//! Converts a coordinator's entries to record batches and back.

use bytes::Bytes;
use coordinator::journal::{Content, CoordinatorShard, Entry, Millis, Producer, Record};
use storage::{Incoming, Origin};
use wire::batch::{Batch, BatchBuilder, Marker, NO_SEQUENCE, RecordError};
use wire::ids::Offset;

/// Entries share a batch up to this size, or up to `max.message.bytes` if that is less.
const BATCH_BYTES: usize = 256 << 10;

/// The limit on a batch's decompressed size. Coordinator records are far smaller.
const INFLATED_BYTES_MAX: usize = 256 << 20;

/// A record batch to append, with the actions to run once its outcome is known.
#[derive(Debug)]
pub(super) struct PendingBatch<T> {
    pub(super) batch: Bytes,
    pub(super) origin: Origin,
    /// Whether every entry in the batch helps to free disk space.
    pub(super) frees_space: bool,
    /// For each coordinator write in the batch: the offset delta of its first record, and the action to run
    /// afterwards.
    pub(super) completions: Vec<(i64, T)>,
}

impl<T> PendingBatch<T> {
    pub(super) fn incoming(&self) -> Incoming {
        let incoming = Incoming::from(self.batch.clone());
        if self.frees_space { incoming.freeing_space() } else { incoming }
    }
}

/// Packs a coordinator's pending writes into as few batches as their order and transactions allow. A write above
/// `bytes_max` gets a batch of its own, and so does, on a full disk, a run of writes that free space: the log refuses a
/// batch as a whole.
pub(super) fn pack<M: CoordinatorShard>(
    entries: Vec<Entry<M::Then>>,
    bytes_max: usize,
    is_saturated: bool,
    now: Millis,
) -> Vec<PendingBatch<M::Then>> {
    let count = entries.len();
    let mut packs = Vec::new();
    let mut open = Open::new();

    for Entry { content, then } in entries {
        match content {
            Content::Records(None, records) => {
                let are_tombstones = || records.iter().all(|record| record.value.is_none());
                let frees_space = is_saturated && (M::frees_space(&then) || are_tombstones());
                let size_bytes =
                    open.builder.size_bytes() + records.iter().map(Record::bytes_max).sum::<usize>();
                if size_bytes > BATCH_BYTES.min(bytes_max) || open.frees_space != frees_space {
                    packs.extend(std::mem::replace(&mut open, Open::new()).close());
                }
                open.frees_space = frees_space;
                open.add(&records, then, now);
            }
            Content::Records(Some(producer), records) => {
                packs.extend(std::mem::replace(&mut open, Open::new()).close());
                let mut transactional = Open::new();
                transactional.builder =
                    transactional.builder.producer(producer.id, producer.epoch, NO_SEQUENCE).transactional();
                transactional.add(&records, then, now);
                packs.extend(transactional.close());
            }
            Content::Marker { producer: Producer { id, epoch }, marker, is_of_next_epoch } => {
                packs.extend(std::mem::replace(&mut open, Open::new()).close());
                let batch = BatchBuilder::marker(id, epoch, marker, now);
                let origin = Origin::of_marker(is_of_next_epoch);
                packs.push(PendingBatch { batch, origin, frees_space: true, completions: vec![(0, then)] });
            }
        }
    }

    packs.extend(open.close());
    debug_assert_eq!(
        packs.iter().map(|pack| pack.completions.len()).sum::<usize>(),
        count,
        "every entry gets an outcome"
    );
    packs
}

struct Open<T> {
    builder: BatchBuilder,
    frees_space: bool,
    completions: Vec<(i64, T)>,
}

impl<T> Open<T> {
    fn new() -> Self {
        Self { builder: BatchBuilder::new(Offset(0)), frees_space: false, completions: Vec::new() }
    }

    fn add(&mut self, records: &[Record], then: T, now: Millis) {
        self.completions.push((self.builder.record_count().into(), then));
        for record in records {
            self.builder.append(now, Some(&record.key), record.value.as_deref());
        }
    }

    fn close(self) -> Option<PendingBatch<T>> {
        (!self.completions.is_empty()).then(|| PendingBatch {
            batch: self.builder.build(),
            origin: Origin::Coordinator,
            frees_space: self.frees_space,
            completions: self.completions,
        })
    }
}

/// Replays one batch of the log into the state machine.
pub(super) fn replay(
    machine: &mut impl CoordinatorShard,
    batch: &Batch,
    now: Millis,
) -> Result<(), RecordError> {
    let header = &batch.header;
    let records = batch.records(INFLATED_BYTES_MAX)?;
    if header.attributes.is_control() {
        for marker in records.iter().filter_map(Marker::from_record) {
            machine.end_transaction(header.producer_id, marker.committed);
        }
        return Ok(());
    }
    let producer = header.attributes.is_transactional().then_some(header.producer_id);
    for record in records {
        let Some(key) = record.key else { continue };
        let value = record.value.map(Vec::from);
        machine.replay(Record { key: key.into(), value }, record.offset, producer, now);
    }
    Ok(())
}
