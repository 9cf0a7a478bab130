//! A log's producer state, which rejects duplicates, sequence gaps and fenced producers (KIP-98).

mod snapshot;

use std::collections::{BTreeMap, HashMap};

use wire::batch::{BatchHeader, Marker, NO_SEQUENCE, NO_TIMESTAMP};
use wire::ids::{Offset, ProducerEpoch, ProducerId};

use super::origin::Origin;

/// The number of batches kept per producer to detect duplicates: a client's maximum of in-flight requests.
const REMEMBERED_BATCHES: usize = 5;
const NO_EPOCH: ProducerEpoch = ProducerEpoch(-1);
/// A producer snapshot up to this size counts as small: it takes one filesystem block, the minimum for a file.
pub(crate) const SMALL_SNAPSHOT_BYTES: u64 = 4096;

/// One producer's state in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Producer {
    /// The current producer epoch.
    pub epoch: ProducerEpoch,
    /// The coordinator epoch of its last transaction marker, or -1.
    pub coordinator_epoch: i32,
    /// The timestamp of its last write.
    pub last_timestamp_ms: i64,
    /// The first record of its open transaction.
    pub transaction_start: Option<Offset>,
    /// Its last batches, oldest first.
    batches: Vec<Written>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Written {
    last_sequence: i32,
    last_offset: Offset,
    offset_delta: i32,
    timestamp_ms: i64,
}

impl Written {
    fn first_sequence(self) -> i32 {
        (i64::from(self.last_sequence) - i64::from(self.offset_delta)).rem_euclid(1 << 31) as i32
    }
}

impl Producer {
    const fn new() -> Self {
        Self {
            epoch: NO_EPOCH,
            coordinator_epoch: -1,
            last_timestamp_ms: -1,
            transaction_start: None,
            batches: Vec::new(),
        }
    }

    /// The sequence number of its last record, or -1.
    #[must_use]
    pub fn last_sequence(&self) -> i32 {
        self.batches.last().map_or(NO_SEQUENCE, |batch| batch.last_sequence)
    }

    /// The offset of its last data record, if known.
    #[must_use]
    pub fn last_offset(&self) -> Option<Offset> {
        self.batches.last().map(|batch| batch.last_offset)
    }

    fn enter_epoch(&mut self, epoch: ProducerEpoch) {
        if epoch != self.epoch {
            self.epoch = epoch;
            self.batches.clear();
        }
    }

    fn remember(&mut self, batch: Written) {
        if self.batches.len() == REMEMBERED_BATCHES {
            self.batches.remove(0);
        }
        self.batches.push(batch);
    }

    /// Finds the recently appended batch of which `header` is a retry.
    fn duplicate_of(&self, header: &BatchHeader) -> Option<Written> {
        let same = |batch: &&Written| {
            batch.last_sequence == header.last_sequence() && batch.first_sequence() == header.base_sequence
        };
        self.batches.iter().find(same).filter(|_| self.epoch == header.producer_epoch).copied()
    }

    fn check_sequence(&self, header: &BatchHeader) -> Result<(), ProducerError> {
        let next = header.base_sequence;
        let expected = if header.producer_epoch == self.epoch {
            self.last_sequence().checked_add(1).unwrap_or(0)
        } else {
            0
        };
        // A producer whose records were all deleted has no state, so any sequence is accepted.
        if self.epoch == NO_EPOCH || next == expected {
            return Ok(());
        }
        Err(ProducerError::OutOfOrderSequence { id: header.producer_id, expected, found: next })
    }
}

/// Why a producer's batch is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProducerError {
    /// A batch before this one is missing.
    #[error("producer {id} sent sequence {found}, but {expected} is expected")]
    OutOfOrderSequence {
        /// The producer id.
        id: ProducerId,
        /// The expected sequence.
        expected: i32,
        /// The batch's base sequence.
        found: i32,
    },
    /// The batch's producer epoch has been fenced by a newer one.
    #[error("producer {id} is fenced: the current epoch is {current}, the batch has {found}")]
    OldEpoch {
        /// The producer id.
        id: ProducerId,
        /// The current epoch.
        current: ProducerEpoch,
        /// The batch's producer epoch.
        found: ProducerEpoch,
    },
    /// The producer sent a non-transactional batch while it has an open transaction.
    #[error("producer {0} has an open transaction, and the batch is not in it")]
    OutsideTransaction(ProducerId),
    /// A marker from a fenced coordinator.
    #[error(
        "coordinator epoch {current} ended a transaction of producer {id} before, this marker is of {found}"
    )]
    OldCoordinator {
        /// The producer id.
        id: ProducerId,
        /// The current coordinator epoch.
        current: i32,
        /// The marker's coordinator epoch.
        found: i32,
    },
}

/// A transaction that a marker ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ended {
    pub(crate) producer_id: ProducerId,
    pub(crate) first_offset: Offset,
    pub(crate) marker_offset: Offset,
    pub(crate) committed: bool,
}

/// The producers of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Producers(HashMap<ProducerId, Producer>);

impl Producers {
    pub(in crate::log) fn iter(&self) -> impl Iterator<Item = (ProducerId, &Producer)> {
        self.0.iter().map(|(id, producer)| (*id, producer))
    }

    pub(crate) fn forget_transactions(&mut self) {
        self.0.values_mut().for_each(|producer| producer.transaction_start = None);
    }

    pub(in crate::log) fn len(&self) -> usize {
        self.0.len()
    }

    pub(in crate::log) fn get(&self, id: ProducerId) -> Option<&Producer> {
        self.0.get(&id)
    }

    /// The producers that have an open transaction.
    pub(in crate::log) fn in_transactions(&self) -> Self {
        let open = self.0.iter().filter(|(_, producer)| producer.transaction_start.is_some());
        Self(open.map(|(id, producer)| (*id, producer.clone())).collect())
    }

    /// The first offset of each open transaction.
    pub(in crate::log) fn transaction_starts(&self) -> BTreeMap<ProducerId, Offset> {
        self.iter().filter_map(|(id, producer)| Some((id, producer.transaction_start?))).collect()
    }

    /// Ends the producer's transaction without a marker.
    pub(in crate::log) fn forget_transaction(&mut self, id: ProducerId) {
        if let Some(producer) = self.0.get_mut(&id) {
            producer.transaction_start = None;
        }
    }

    /// The offsets of the batch that `header` duplicates, when a producer retries after a lost response.
    pub(in crate::log) fn duplicate_of(&self, header: &BatchHeader) -> Option<(Offset, Offset)> {
        let batch = self.0.get(&header.producer_id)?.duplicate_of(header)?;
        Some((batch.last_offset.plus(-i64::from(batch.offset_delta)), batch.last_offset))
    }

    /// The largest timestamp of the batch that `header` duplicates.
    pub(in crate::log) fn duplicate_timestamp_ms(&self, header: &BatchHeader) -> i64 {
        let batch = self.0.get(&header.producer_id).and_then(|producer| producer.duplicate_of(header));
        batch.map_or(NO_TIMESTAMP, |batch| batch.timestamp_ms)
    }

    /// Rejects a batch from a producer with no state in this log if its base sequence exceeds `sequence_max`. Such a
    /// batch has overtaken an earlier one, which could no longer be appended if this one were accepted.
    pub(in crate::log) fn check_first_sequence(
        &self,
        header: &BatchHeader,
        sequence_max: i32,
    ) -> Result<(), ProducerError> {
        let id = header.producer_id;
        let found = header.base_sequence;
        if found > sequence_max && !self.0.contains_key(&id) {
            return Err(ProducerError::OutOfOrderSequence { id, expected: sequence_max, found });
        }
        Ok(())
    }

    /// Removes producers that have been inactive for `expiration_ms` and have no open transaction.
    pub(in crate::log) fn expire(&mut self, now_ms: i64, expiration_ms: i64) {
        self.0.retain(|_, producer| {
            producer.transaction_start.is_some()
                || now_ms.saturating_sub(producer.last_timestamp_ms) < expiration_ms
        });
    }

    pub(in crate::log) fn stage(&self) -> Staged<'_> {
        Staged { producers: self, changed: HashMap::new(), ended: Vec::new() }
    }

    /// Applies staged changes after their batches are written.
    pub(in crate::log) fn commit(&mut self, changes: Changes) {
        self.0.extend(changes.0);
    }
}

/// The changes collected by [`Staged`].
#[derive(Debug, Default)]
pub(crate) struct Changes(HashMap<ProducerId, Producer>);

impl Changes {
    /// The first offsets of the transactions that are open after the change.
    pub(crate) fn open_transactions(&self) -> impl Iterator<Item = Offset> {
        self.0.values().filter_map(|producer| producer.transaction_start)
    }
}

/// Validates a sequence of batches against the producer state, and stages the changes until they are written.
#[derive(Debug)]
pub(crate) struct Staged<'a> {
    producers: &'a Producers,
    changed: HashMap<ProducerId, Producer>,
    ended: Vec<Ended>,
}

impl Staged<'_> {
    /// Validates and stages one batch. `marker` is its transaction marker, if any.
    ///
    /// Replicated batches are not validated, because the leader has done that.
    pub(crate) fn add(
        &mut self,
        header: &BatchHeader,
        marker: Option<Marker>,
        origin: Origin,
    ) -> Result<(), ProducerError> {
        let id = header.producer_id;
        if !header.has_producer() || (header.attributes.is_control() && marker.is_none()) {
            return Ok(());
        }

        let known = || self.producers.get(id).cloned().unwrap_or(const { Producer::new() });
        let producer = self.changed.entry(id).or_insert_with(known);
        // With KIP-890, a marker that does not bump the epoch is a duplicate. Reject it if it would end a newer
        // transaction. The maximum epoch is exempt, since no transaction begins in it.
        let ends_another = origin == Origin::NextEpoch
            && header.producer_epoch == producer.epoch
            && header.producer_epoch.0 != i16::MAX
            && producer.transaction_start.is_some();
        if ends_another || (header.producer_epoch < producer.epoch && origin != Origin::Replication) {
            let current = producer.epoch;
            let found = header.producer_epoch;
            return Err(ProducerError::OldEpoch { id, current, found });
        }

        if let Some(marker) = marker {
            if marker.coordinator_epoch < producer.coordinator_epoch && origin != Origin::Replication {
                let current = producer.coordinator_epoch;
                let found = marker.coordinator_epoch;
                return Err(ProducerError::OldCoordinator { id, current, found });
            }
            producer.enter_epoch(header.producer_epoch);
            producer.coordinator_epoch = marker.coordinator_epoch;
            producer.last_timestamp_ms = header.max_timestamp_ms;
            if let Some(first_offset) = producer.transaction_start.take() {
                let marker_offset = header.base_offset;
                let committed = marker.committed;
                self.ended.push(Ended { producer_id: id, first_offset, marker_offset, committed });
            }
            return Ok(());
        }

        if origin == Origin::Client {
            producer.check_sequence(header)?;
        }
        match (producer.transaction_start, header.attributes.is_transactional()) {
            (Some(_), false) if origin != Origin::Replication => {
                return Err(ProducerError::OutsideTransaction(id));
            }
            (None, true) => producer.transaction_start = Some(header.base_offset),
            _ => {}
        }

        producer.enter_epoch(header.producer_epoch);
        producer.last_timestamp_ms = header.max_timestamp_ms;
        producer.remember(Written {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            timestamp_ms: header.max_timestamp_ms,
        });
        Ok(())
    }

    /// The changes, and the transactions that ended.
    pub(crate) fn finish(self) -> (Changes, Vec<Ended>) {
        (Changes(self.changed), self.ended)
    }
}

#[cfg(test)]
mod tests;
