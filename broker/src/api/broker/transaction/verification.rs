//! Verifies that the partitions of a Produce request are part of its transaction.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::journal::Producer;
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::batch::BatchHeader;
use wire::ids::TopicPartition;

use crate::api::broker::Broker;
use crate::coordinators::{VerificationGuard, VerificationRequest};

/// The first Produce version that supports the error TRANSACTION_ABORTABLE.
const ABORTABLE: i16 = 11;
/// The first Produce version in which the broker, rather than the client, adds partitions to the transaction.
const ADDS_ITSELF: i16 = 12;

/// Proof that a partition is part of the producer's transaction, so that the producer may write to it.
#[derive(Clone, Debug)]
pub(in crate::api::broker) struct Verified {
    /// The highest base sequence that a producer without state in the log may start with.
    pub(in crate::api::broker) first_sequence_max: i32,
    _guard: Arc<VerificationGuard>,
}

/// Verifies the partitions of a request's transactional batches with the coordinator.
///
/// # Errors
/// When the batches are not all of one producer and epoch.
pub(in crate::api::broker) async fn verify(
    broker: &Broker,
    version: i16,
    transactional_id: &StrBytes,
    batches: &[(&TopicPartition, &BatchHeader)],
) -> Result<BTreeMap<TopicPartition, Result<Verified, ResponseError>>, ResponseError> {
    let mut producers =
        batches.iter().map(|(_, header)| Producer { id: header.producer_id, epoch: header.producer_epoch });
    let Some(producer) = producers.next() else { return Ok(BTreeMap::new()) };
    if producers.any(|other| other != producer) {
        return Err(ResponseError::InvalidProducerIdMapping);
    }
    let adds_itself = version >= ADDS_ITSELF;
    let mut sequences = BTreeMap::new();
    for (partition, header) in batches {
        let lowest = broker.coordinators.note_sequence(partition, producer, header.base_sequence);
        // Record the highest sequence with which a producer that is new to the log may start. With transaction
        // version 2 (KIP-890) that is 0, because each transaction has a new producer epoch. Otherwise it is the
        // lowest sequence seen so far, so that a later batch cannot overtake an earlier one that is being retried.
        sequences.insert((*partition).clone(), if adds_itself { 0 } else { lowest });
    }
    let request = VerificationRequest { transactional_id: transactional_id.clone(), producer, adds_itself };
    let results = broker.coordinators.admit(&request, sequences.keys().cloned().collect()).await;
    let verified = |(partition, result): (TopicPartition, Result<_, _>)| {
        let first_sequence_max = sequences.get(&partition).copied().unwrap_or_default();
        let result = result.map(|guard| Verified { first_sequence_max, _guard: Arc::new(guard) });
        (partition, result.map_err(|error| for_producer(error, version)))
    };
    Ok(results.into_iter().map(verified).collect())
}

/// Maps a transaction coordinator error to a Produce error. Transient errors become NOT_ENOUGH_REPLICAS, which all
/// clients retry.
const fn for_producer(error: ResponseError, version: i16) -> ResponseError {
    match error {
        ResponseError::ConcurrentTransactions if version < ADDS_ITSELF => ResponseError::NotEnoughReplicas,
        ResponseError::CoordinatorLoadInProgress
        | ResponseError::CoordinatorNotAvailable
        | ResponseError::NotCoordinator => ResponseError::NotEnoughReplicas,
        ResponseError::TransactionAbortable if version < ABORTABLE => ResponseError::InvalidTxnState,
        // Produce never returns PRODUCER_FENCED. It reports any stale producer epoch as INVALID_PRODUCER_EPOCH,
        // whether a new producer instance or the end of a transaction bumped the epoch.
        ResponseError::ProducerFenced => ResponseError::InvalidProducerEpoch,
        error => error,
    }
}

/// Returns the client-facing message for an error from [`verify`].
pub(in crate::api::broker) const fn explain(error: ResponseError) -> &'static str {
    match error {
        ResponseError::NotEnoughReplicas => "the transaction coordinator cannot verify the partition now",
        ResponseError::ConcurrentTransactions => "the producer's previous transaction is still ending",
        ResponseError::InvalidTxnState | ResponseError::TransactionAbortable => {
            "the partition was not added to the transaction"
        }
        ResponseError::InvalidProducerEpoch => {
            "the producer's epoch is not the current one of its transactional id"
        }
        ResponseError::InvalidProducerIdMapping => "the producer id does not belong to the transactional id",
        _ => "the transaction coordinator refused the partition",
    }
}
