//! Finds the replica for each batch of a request, and queues the batches on their logs.

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, TopicName};
use smallvec::SmallVec;
use storage::log::RejectedRecords;
use storage::{Incoming, Origin};
use uuid::Uuid;
use wire::batch::{Batch, BatchHeader};
use wire::ids::{LeaderEpoch, TopicId, TopicPartition};

use super::framing;
use crate::api::broker::Broker;
use crate::api::broker::transaction::verification::Verified;
use crate::coordinators::internal_topics::is_internal;
use crate::network::RequestContext;
use crate::replica::{Acks, Appending, Partition, ReplicaError};

/// The client id that Kafka allows to write to internal topics, for repair tools.
const ADMIN_CLIENT_ID: &str = "__admin_client";

const INVALID_ACKS: ProduceError =
    ProduceError::Refused(ResponseError::InvalidRequiredAcks, "acks must be -1, 0 or 1");

/// One topic of a Produce request. Each partition has its index and either an error or its batch at the current
/// processing stage, `T`.
pub(super) struct Topic<T> {
    pub(super) name: TopicName,
    pub(super) id: Uuid,
    pub(super) partitions: SmallVec<(i32, Result<T, ProduceError>), 1>,
}

/// The reason why a partition's batch was rejected.
pub(super) enum ProduceError {
    Refused(ResponseError, &'static str),
    /// A log directory that holds one of the partition's replicas is nearly full.
    Throttled(String),
    Replica(ReplicaError),
}

/// A validated batch that is ready to be queued for appending to its partition's log.
pub(super) struct Write {
    replica: Arc<Partition>,
    batch: Batch,
    acks: Option<Acks>,
    /// For a transactional batch, the leader epoch before its verification. Another leader could end the transaction
    /// without this broker noticing, so the batch is appended only in this epoch.
    epoch: Option<LeaderEpoch>,
    pub(super) verified: Option<Verified>,
}

/// A batch in its log's queue.
pub(super) struct Queued {
    pub(super) append: Appending,
    pub(super) rejected: RejectedRecords,
}

impl Write {
    /// The partition and header of a batch that is part of a transaction.
    pub(super) fn transactional(&self) -> Option<(&TopicPartition, &BatchHeader)> {
        let header = &self.batch.header;
        (header.attributes.is_transactional() && header.has_producer()).then(|| (self.replica.name(), header))
    }

    /// Whether the log has a later epoch of the batch's producer.
    pub(super) async fn is_fenced(&self) -> bool {
        let header = &self.batch.header;
        let producers = self.replica.log().active_producers().await;
        producers
            .iter()
            .flatten()
            .any(|(id, known)| *id == header.producer_id && known.epoch > header.producer_epoch)
    }

    /// Queues the batch for appending to its log. The borrow of `self` keeps a transactional batch's verification
    /// guard alive, so that the transaction's commit or abort marker cannot be queued ahead of the batch.
    async fn queue(&self, request_bytes: usize, request_batches: usize) -> Result<Queued, ProduceError> {
        let rejected = RejectedRecords::default();
        let mut incoming = Incoming::in_request(self.batch.bytes.clone(), request_bytes)
            .one_of(request_batches)
            .reporting_to(&rejected);
        if let Some(verified) = &self.verified {
            incoming = incoming.starting_by(verified.first_sequence_max);
        }
        let append = self
            .replica
            .queue_or_confirm(self.epoch, &incoming, Origin::Client, self.acks.ok_or(INVALID_ACKS)?)
            .await;
        Ok(Queued { append: append.map_err(ProduceError::Replica)?, rejected })
    }
}

/// Runs the validation that needs neither a log nor a coordinator. `acks` is `None` if the request's value is
/// invalid.
pub(super) fn resolve(
    broker: &Broker,
    context: &RequestContext,
    request: &ProduceRequest,
    acks: Option<Acks>,
) -> Vec<Topic<Write>> {
    let lacks_id = request.transactional_id.is_none() && has_transactional_batch(request);
    let write = |topic: &TopicProduceData, data: &PartitionProduceData| {
        if lacks_id {
            let reason = "a request with a transactional batch must have a transactional id";
            return Err(ProduceError::Refused(ResponseError::TransactionalIdAuthorizationFailed, reason));
        }
        let replica = broker.replicas.find(&topic.name, topic.topic_id, data.index);
        // `look_up` decides the error for an unknown topic, because `find` takes a nil topic id for a lookup by name.
        let is_internal = look_up(broker, context.api_version, topic).map_err(ProduceError::Replica)?;
        if let Err(error @ (ReplicaError::UnknownPartition | ReplicaError::UnknownTopicId)) = replica {
            return Err(ProduceError::Replica(error));
        }
        let batch = framing::only_batch(data.records.as_ref(), context.api_version)?;
        // Reject an invalid `acks` value. For a transactional batch, `Write::queue` does this later, because Kafka
        // gives precedence to errors from transaction verification.
        if acks.is_none() && !batch.header.attributes.is_transactional() {
            return Err(INVALID_ACKS);
        }
        if is_internal && context.client_id.as_deref() != Some(ADMIN_CLIENT_ID) {
            let reason = "clients may not write to an internal topic";
            return Err(ProduceError::Refused(ResponseError::InvalidTopicException, reason));
        }
        // As in Kafka, an invalid batch takes precedence over NOT_LEADER_OR_FOLLOWER.
        let replica = replica.map_err(ProduceError::Replica)?;
        let mut epoch = None;
        if batch.header.attributes.is_transactional() {
            // Check leadership before contacting the transaction coordinator, because only the leader may add the
            // partition to the transaction.
            replica.check_epoch(LeaderEpoch::NONE, true).map_err(ProduceError::Replica)?;
            epoch = Some(replica.leading(|leader| leader.epoch()).unwrap_or(LeaderEpoch::NONE));
        }
        Ok(Write { replica, batch, acks, epoch, verified: None })
    };
    let topic = |topic: &TopicProduceData| Topic {
        name: topic.name.clone(),
        id: topic.topic_id,
        partitions: topic.partition_data.iter().map(|data| (data.index, write(topic, data))).collect(),
    };
    request.topic_data.iter().filter(|topic| !topic.partition_data.is_empty()).map(topic).collect()
}

pub(in crate::api::broker) fn has_transactional_batch(request: &ProduceRequest) -> bool {
    let partitions = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let is_transactional = |records: &Bytes| {
        Batch::split_from(&mut records.clone()).is_ok_and(|batch| batch.header.attributes.is_transactional())
    };
    partitions.filter_map(|partition| partition.records.as_ref()).any(is_transactional)
}

/// Checks that the topic exists in the metadata, and returns whether it is internal.
fn look_up(broker: &Broker, version: i16, topic: &TopicProduceData) -> Result<bool, ReplicaError> {
    /// The first version of Produce that names topics by id.
    const TOPIC_ID_VERSION: i16 = 13;
    let metadata = broker.metadata.borrow();
    let topic = if version >= TOPIC_ID_VERSION {
        metadata.image.topic_by_id(TopicId(topic.topic_id)).ok_or(ReplicaError::UnknownTopicId)?
    } else {
        metadata.image.topic(&topic.name).ok_or(ReplicaError::UnknownPartition)?
    };
    Ok(is_internal(topic.name.as_str()))
}

/// Queues the batches in the order of the request.
pub(super) async fn queue(mut topics: Vec<Topic<Write>>) -> SmallVec<Topic<Queued>, 1> {
    let writes =
        topics.iter().flat_map(|topic| &topic.partitions).filter_map(|(_, write)| write.as_ref().ok());
    let (count, bytes) =
        writes.fold((0, 0), |(count, bytes), write| (count + 1, bytes + write.batch.bytes.len()));
    let mut queued = SmallVec::with_capacity(topics.len());
    for topic in &mut topics {
        let mut partitions = SmallVec::with_capacity(topic.partitions.len());
        for (index, write) in std::mem::take(&mut topic.partitions) {
            let outcome = match write {
                Ok(ref write) => Box::pin(write.queue(bytes, count)).await,
                Err(error) => Err(error),
            };
            partitions.push((index, outcome));
        }
        queued.push(Topic { name: std::mem::take(&mut topic.name), id: topic.id, partitions });
    }
    queued
}
