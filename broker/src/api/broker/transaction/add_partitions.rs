//! AddPartitionsToTxn: a producer says where it is about to write, or a partition's leader asks whether it
//! may.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use wire::ids::TopicPartition;

use super::producer;
use crate::api::broker::Broker;
use crate::network::RequestContext;

/// Since this version brokers ask, for many transactions at once.
const BATCHED: i16 = 4;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    if context.api_version >= BATCHED {
        let added = request.transactions.into_iter().map(async |transaction| {
            let transactional_id = transaction.transactional_id.clone();
            let topics = add(broker, transaction).await;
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
    AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(add(broker, transaction).await)
}

async fn add(
    broker: &Broker,
    transaction: AddPartitionsToTxnTransaction,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let id = &transaction.transactional_id.0;
    let asker = producer(transaction.producer_id, transaction.producer_epoch);
    if transaction.verify_only {
        return results(&transaction.topics, |partition| {
            let verify =
                |known: &mut coordinator::transaction::Transactions, _| known.verify(id, asker, partition);
            broker.coordinators.with_transactions(id, verify).flatten()
        });
    }
    let names = transaction.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| TopicPartition::new(topic.name.as_str(), *partition))
    });
    let partitions: BTreeSet<_> = names.collect();
    let exists = |name: &TopicPartition| {
        let metadata = broker.metadata.borrow();
        metadata
            .image
            .topic(name.topic.as_str())
            .is_some_and(|topic| topic.partitions.contains_key(&name.partition))
    };
    if !partitions.iter().all(exists) {
        return results(&transaction.topics, |partition| {
            let attempted = if exists(partition) {
                ResponseError::OperationNotAttempted
            } else {
                ResponseError::UnknownTopicOrPartition
            };
            Err(attempted)
        });
    }
    let added = broker
        .coordinators
        .ask_transactions(id, |known, reply, now| known.add_partitions(id, asker, &partitions, reply, now))
        .await
        .flatten();
    results(&transaction.topics, |_| added.map(|_| ()))
}

fn results(
    topics: &[AddPartitionsToTxnTopic],
    outcome: impl Fn(&TopicPartition) -> Result<(), ResponseError>,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let topic = |topic: &AddPartitionsToTxnTopic| {
        let partitions = topic.partitions.iter().map(|partition| {
            let error = outcome(&TopicPartition::new(topic.name.as_str(), *partition)).err();
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(*partition)
                .with_partition_error_code(error.map_or(0, |error| error.code()))
        });
        AddPartitionsToTxnTopicResult::default()
            .with_name(topic.name.clone())
            .with_results_by_partition(partitions.collect())
    };
    topics.iter().map(topic).collect()
}
