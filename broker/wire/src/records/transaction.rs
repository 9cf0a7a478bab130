//! The records of `__transaction_state`.

use kafka_protocol::protocol::StrBytes;

use super::coordinator::coordinator_records;
use super::schema::schema;
use crate::ids::{ProducerEpoch, ProducerId};

coordinator_records! {
    /// A key and value of `__transaction_state`. A `None` value is a tombstone.
    pub enum TransactionRecord {
        0 => Transaction(TransactionLogKey, TransactionLogValue),
    }
}

schema! {
    /// The key of a transaction record.
    pub struct TransactionLogKey(versions 0..=0) {
        /// `transactional.id`
        transactional_id: StrBytes [0..],
    }

    /// A transactional id, and its last transaction.
    pub struct TransactionLogValue(versions 0..=1, flexible 1..) {
        /// The producer.
        producer_id: ProducerId [0..],
        /// The previous producer id, whose epochs were exhausted.
        previous_producer_id: ProducerId [1.., tag 0] = ProducerId::NONE,
        /// The next producer id, if the epochs of `producer_id` are exhausted.
        next_producer_id: ProducerId [1.., tag 1] = ProducerId::NONE,
        /// The producer epoch.
        producer_epoch: ProducerEpoch [0..],
        /// The first epoch of the next producer id.
        next_producer_epoch: ProducerEpoch [1.., tag 3] = ProducerEpoch(-1),
        /// The transaction timeout.
        transaction_timeout_ms: i32 [0..],
        /// The transaction's state: 0 `Empty`, 1 `Ongoing`, 2 `PrepareCommit`, 3 `PrepareAbort`, 4 `CompleteCommit`,
        /// 5 `CompleteAbort`.
        transaction_status: i8 [0..],
        /// The transaction's partitions; null if there is no transaction.
        transaction_partitions: Option<Vec<TransactionPartitions>> [0..],
        /// When the transaction state was last updated, in milliseconds since 1970.
        transaction_last_update_timestamp_ms: i64 [0..],
        /// When the transaction began, in milliseconds since 1970.
        transaction_start_timestamp_ms: i64 [0..],
        /// `transaction.version` of the producer.
        client_transaction_version: i16 [1.., tag 2],
    }

    /// Partitions of one topic in a transaction.
    pub struct TransactionPartitions {
        /// The topic.
        topic: StrBytes [0..],
        /// The partition indexes.
        partition_ids: Vec<i32> [0..],
    }
}
