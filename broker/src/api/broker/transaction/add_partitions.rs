//! AddPartitionsToTxn: a producer adds partitions to its transaction, or a partition leader adds or verifies
//! them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coordinator::transaction::Sender;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use kafka_protocol::protocol::StrBytes;
use wire::ids::{TopicName, TopicPartition};

use super::{call_coordinator, code, producer, with_coordinator};
use crate::api::broker::Broker;
use crate::coordinators::internal_topics::is_internal;
use crate::join::join_all;
use crate::network::RequestContext;

/// The first version with the error PRODUCER_FENCED.
const KNOWS_FENCED: i16 = 2;
/// The first version for brokers, with several transactions in one request.
const BATCHED: i16 = 4;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    if context.api_version >= BATCHED {
        let added = request.transactions.into_iter().map(async |transaction| {
            let transactional_id = transaction.transactional_id.clone();
            let topics = add(broker, context.api_version, transaction).await;
            AddPartitionsToTxnResult::default()
                .with_transactional_id(transactional_id)
                .with_topic_results(topics)
        });
        return AddPartitionsToTxnResponse::default().with_results_by_transaction(join_all(added).await);
    }
    let transaction = AddPartitionsToTxnTransaction::default()
        .with_transactional_id(request.v3_and_below_transactional_id)
        .with_producer_id(request.v3_and_below_producer_id)
        .with_producer_epoch(request.v3_and_below_producer_epoch)
        .with_topics(request.v3_and_below_topics);
    AddPartitionsToTxnResponse::default()
        .with_results_by_topic_v3_and_below(add(broker, context.api_version, transaction).await)
}

async fn add(
    broker: &Broker,
    version: i16,
    transaction: AddPartitionsToTxnTransaction,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let id = &transaction.transactional_id.0;
    let producer = producer(transaction.producer_id, transaction.producer_epoch);
    let names = transaction.topics.iter().flat_map(|topic| {
        let name = TopicName::from(topic.name.as_str());
        topic.partitions.iter().map(move |index| TopicPartition { topic: name.clone(), partition: *index })
    });
    let partitions: BTreeSet<_> = names.collect();

    let image = broker.image();
    let fault = |name: &TopicPartition| {
        if version < BATCHED && is_internal(name.topic.as_str()) {
            return Some(ResponseError::TopicAuthorizationFailed);
        }
        let exists = image
            .topic(name.topic.as_str())
            .is_some_and(|topic| topic.partitions.contains_key(&name.partition));
        (!exists).then_some(ResponseError::UnknownTopicOrPartition)
    };
    if partitions.iter().any(|name| fault(name).is_some()) {
        return results(&partitions, version, |name| {
            Some(fault(name).unwrap_or(ResponseError::OperationNotAttempted))
        });
    }

    if transaction.verify_only {
        let verify =
            |name: &_| with_coordinator(broker, id, |known| known.verify(id, producer, name)).flatten().err();
        return results(&partitions, version, verify);
    }

    let sender = if version < BATCHED { Sender::Producer } else { Sender::Leader };
    let added = call_coordinator(broker, id, |known, reply, now| {
        known.add_partitions(id, producer, partitions, sender, reply, now)
    })
    .await;
    // As in Kafka, the response lists the partitions in request order, including duplicates.
    let topic = |topic: &AddPartitionsToTxnTopic| {
        let results = topic.partitions.iter().map(|index| result(*index, version, added.err()));
        AddPartitionsToTxnTopicResult::default()
            .with_name(topic.name.clone())
            .with_results_by_partition(results.collect())
    };
    transaction.topics.iter().map(topic).collect()
}

fn result(index: i32, version: i16, error: Option<ResponseError>) -> AddPartitionsToTxnPartitionResult {
    let error_code = error.map_or(0, |error| code(error, version >= KNOWS_FENCED));
    AddPartitionsToTxnPartitionResult::default()
        .with_partition_index(index)
        .with_partition_error_code(error_code)
}

fn results(
    partitions: &BTreeSet<TopicPartition>,
    version: i16,
    error: impl Fn(&TopicPartition) -> Option<ResponseError>,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for name in partitions {
        topics.entry(name.topic.as_str()).or_default().push(result(name.partition, version, error(name)));
    }
    let topic = |(name, results): (&str, _)| {
        let name = StrBytes::from_string(name.to_owned());
        AddPartitionsToTxnTopicResult::default().with_name(name.into()).with_results_by_partition(results)
    };
    topics.into_iter().map(topic).collect()
}
