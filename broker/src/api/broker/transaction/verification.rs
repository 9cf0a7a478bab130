//! Whether the partitions of a Produce may take part in its transaction.

use coordinator::journal::Producer;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ProduceRequest;
use wire::batch::BatchHeader;
use wire::ids::{TopicId, TopicPartition};

use crate::api::broker::Broker;
use crate::coordinators::{VerificationRequest, VerificationResults};

/// Since this version a producer can be told to abort and continue.
const ABORTABLE: i16 = 11;
/// Since this version it leaves it to the brokers to tell its coordinator where it writes.
const ADDS_ITSELF: i16 = 12;

/// The partitions that the request writes to in a transaction: each with the right to do so, or with what the
/// producer is told.
pub(in crate::api::broker) async fn verifications(
    broker: &Broker,
    version: i16,
    request: &ProduceRequest,
) -> VerificationResults {
    let Some(transactional_id) = &request.transactional_id else { return VerificationResults::new() };
    let mut producer = None;
    let mut partitions = Vec::new();
    for topic in &request.topic_data {
        let name = if topic.topic_id.is_nil() {
            topic.name.as_str().into()
        } else {
            let image = broker.image();
            let Some(topic) = image.topic_by_id(TopicId(topic.topic_id)) else { continue };
            topic.name.clone()
        };
        for partition in &topic.partition_data {
            let header = partition.records.as_ref().and_then(|records| BatchHeader::parse(records).ok());
            if let Some(header) = header.filter(|header| header.attributes.is_transactional()) {
                producer = Some(Producer { id: header.producer_id, epoch: header.producer_epoch });
                partitions.push(TopicPartition { topic: name.clone(), partition: partition.index });
            }
        }
    }
    let Some(producer) = producer else { return VerificationResults::new() };
    let transactional_id = transactional_id.0.clone();
    let verification =
        VerificationRequest { transactional_id, producer, adds_itself: version >= ADDS_ITSELF };
    let verifications = broker.coordinators.admit(&verification, partitions).await;
    let told = |admission: Result<_, _>| admission.map_err(|error| told(error, version));
    verifications.into_iter().map(|(partition, admission)| (partition, told(admission))).collect()
}

/// Maps an error for producers. Every version retries after NOT_ENOUGH_REPLICAS.
fn told(error: ResponseError, version: i16) -> ResponseError {
    match error {
        ResponseError::ConcurrentTransactions
        | ResponseError::CoordinatorLoadInProgress
        | ResponseError::CoordinatorNotAvailable
        | ResponseError::NotCoordinator => ResponseError::NotEnoughReplicas,
        ResponseError::TransactionAbortable if version < ABORTABLE => ResponseError::InvalidTxnState,
        // Fenced by InitProducerId or by the end of its own transaction.
        ResponseError::ProducerFenced => ResponseError::InvalidProducerEpoch,
        error => error,
    }
}
