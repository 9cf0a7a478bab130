//! Converts transaction state to and from log records.

use std::collections::BTreeMap;

use kafka_protocol::protocol::StrBytes;
use wire::ids::{ProducerEpoch, ProducerId, TopicPartition};
use wire::records::transaction::{
    TransactionLogKey, TransactionLogValue, TransactionPartitions, TransactionRecord,
};

use crate::journal::{Millis, Producer, Record};

use super::state::{Status, Transaction};
use super::version::EPOCH_PER_TRANSACTION;
use super::{Slot, Transactions};

/// Kafka's status of a transactional id that is about to expire.
const DEAD: i8 = 6;
/// Kafka's status of an open transaction that is about to be aborted.
const PREPARE_EPOCH_FENCE: i8 = 7;

pub(super) fn record(id: &StrBytes, next: Option<&Transaction>, wall_offset_ms: Millis) -> Record {
    let key = TransactionLogKey { transactional_id: id.clone() };
    let value = next.map(|next| shifted(next.into(), wall_offset_ms));
    let (key, value) = TransactionRecord::Transaction(key, value).encode();
    Record { key, value }
}

/// Adds `by_ms` to the record's timestamps, to convert them between the coordinator's monotonic clock and wall-clock
/// time.
fn shifted(mut value: TransactionLogValue, by_ms: Millis) -> TransactionLogValue {
    for time in [&mut value.transaction_last_update_timestamp_ms, &mut value.transaction_start_timestamp_ms] {
        if *time >= 0 {
            *time = time.saturating_add(by_ms).max(0);
        }
    }
    value
}

impl Transactions {
    pub(super) fn replay_record(&mut self, record: TransactionRecord) {
        let TransactionRecord::Transaction(TransactionLogKey { transactional_id: id }, value) = record;
        match value.filter(|value| value.transaction_status != DEAD) {
            Some(value) => self.slots.insert(id, Slot::new(shifted(value, -self.wall_offset_ms).into())),
            None => self.slots.remove(&id),
        };
    }

    /// Finishes loading: resumes prepared transactions and starts the timers.
    pub(super) fn begin(&mut self, now: Millis) {
        // Clamp timestamps to now. If the previous coordinator's clock was ahead, timeouts would otherwise fire
        // late.
        for Slot { transaction, .. } in self.slots.values_mut() {
            transaction.updated_at = transaction.updated_at.min(now);
            transaction.started_at = transaction.started_at.map(|at| at.min(now));
        }
        for id in self.slots.keys().cloned().collect::<Vec<_>>() {
            self.endings.extend(self.slots.get(&id).and_then(|slot| slot.ending(&id)));
            self.set_timer(&id);
        }
        if !self.slots.is_empty() {
            let transactional_ids = self.slots.len();
            let endings = self.endings.len();
            tracing::info!(transactional_ids, endings, "transactions loaded");
        }
    }
}

impl Status {
    /// Kafka's status code, which is the index in [`Self::ALL`].
    fn code(self) -> i8 {
        (0..).zip(Self::ALL).find(|(_, status)| *status == self).map_or(0, |(code, _)| code)
    }

    fn from_code(code: i8) -> Self {
        if code == PREPARE_EPOCH_FENCE {
            return Self::Ongoing;
        }
        (0..).zip(Self::ALL).find(|(known, _)| *known == code).map_or(Self::Empty, |(_, status)| status)
    }
}

impl From<&Transaction> for TransactionLogValue {
    fn from(transaction: &Transaction) -> Self {
        let mut topics = BTreeMap::<&str, Vec<i32>>::new();
        for TopicPartition { topic, partition } in &transaction.partitions {
            topics.entry(topic.as_str()).or_default().push(*partition);
        }

        let topic = |(name, partition_ids): (&str, _)| TransactionPartitions {
            topic: name.to_owned().into(),
            partition_ids,
        };
        let no_producer = Producer { id: ProducerId::NONE, epoch: ProducerEpoch(-1) };
        let successor = transaction.successor.unwrap_or(no_producer);
        let is_empty = matches!(transaction.status, Status::Empty);

        Self {
            producer_id: transaction.producer.id,
            previous_producer_id: transaction.former_id.unwrap_or(ProducerId::NONE),
            next_producer_id: successor.id,
            producer_epoch: transaction.producer.epoch,
            next_producer_epoch: successor.epoch,
            transaction_timeout_ms: transaction.timeout_ms,
            transaction_status: transaction.status.code(),
            transaction_partitions: (!is_empty).then(|| topics.into_iter().map(topic).collect()),
            transaction_last_update_timestamp_ms: transaction.updated_at,
            transaction_start_timestamp_ms: transaction.started_at.unwrap_or(-1),
            client_transaction_version: if transaction.epoch_per_transaction {
                EPOCH_PER_TRANSACTION
            } else {
                0
            },
        }
    }
}

impl From<TransactionLogValue> for Transaction {
    fn from(value: TransactionLogValue) -> Self {
        let known = |id: ProducerId| (id != ProducerId::NONE).then_some(id);
        let topics = value.transaction_partitions.unwrap_or_default();
        let partitions = topics.iter().flat_map(|topic| {
            let name = wire::ids::TopicName::from(topic.topic.as_str());
            let of_topic =
                move |partition: &i32| TopicPartition { topic: name.clone(), partition: *partition };
            topic.partition_ids.iter().map(of_topic)
        });
        Self {
            producer: Producer { id: value.producer_id, epoch: value.producer_epoch },
            former_epoch: None,
            // Normalize records written by Kafka: ignore a previous producer id that equals the current id, and
            // treat a next producer epoch of -1 as 0.
            former_id: known(value.previous_producer_id).filter(|id| *id != value.producer_id),
            successor: known(value.next_producer_id)
                .map(|id| Producer { id, epoch: value.next_producer_epoch.max(ProducerEpoch(0)) }),
            timeout_ms: value.transaction_timeout_ms,
            status: Status::from_code(value.transaction_status),
            partitions: partitions.collect(),
            started_at: Some(value.transaction_start_timestamp_ms).filter(|at: &Millis| *at >= 0),
            updated_at: value.transaction_last_update_timestamp_ms,
            epoch_per_transaction: value.client_transaction_version >= EPOCH_PER_TRANSACTION,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use wire::ids::Offset;

    use super::*;
    use crate::journal::CoordinatorShard as _;
    use crate::transaction::Decision;

    /// Loads a record of producer 7 in its last epoch, with the tagged fields that Kafka 4.4 sets.
    fn load(status: i8, next_producer_id: i64) -> Transactions {
        let value = TransactionLogValue {
            producer_id: ProducerId(7),
            previous_producer_id: ProducerId(7),
            next_producer_id: ProducerId(next_producer_id),
            producer_epoch: ProducerEpoch(i16::MAX),
            transaction_status: status,
            transaction_partitions: Some(Vec::new()),
            client_transaction_version: 2,
            ..TransactionLogValue::default()
        };
        let key = TransactionLogKey { transactional_id: "id".into() };
        let (key, value) = TransactionRecord::Transaction(key, Some(value)).encode();
        let mut transactions = Transactions::new(Arc::default());
        transactions.replay(Record { key, value }, Offset(0), None, 0);
        transactions
    }

    #[test]
    fn every_status_of_kafka_loads() {
        let status = |code| load(code, -1).get(&"id".into()).map(|known| known.status.name());
        let names = ["Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"];
        assert_eq!([0, 1, 2, 3, 4, 5].map(status), names.map(Some));
        assert_eq!([DEAD, PREPARE_EPOCH_FENCE].map(status), [None, Some("Ongoing")]);
    }

    #[test]
    fn a_next_producer_id_without_an_epoch_starts_at_zero() {
        let transactions = load(2, 8);
        let known = transactions.get(&"id".into()).unwrap();
        assert_eq!(known.former_id, None);
        let expected = Producer { id: ProducerId(8), epoch: ProducerEpoch(0) };
        assert_eq!(known.complete(Decision::Commit, 1).producer, expected);
    }
}
