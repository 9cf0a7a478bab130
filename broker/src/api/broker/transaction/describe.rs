//! DescribeTransactions: the state of transactional ids.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use coordinator::transaction::{Transaction, Transactions};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use kafka_protocol::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse, TransactionalId};
use kafka_protocol::protocol::StrBytes;

use super::with_coordinator;
use crate::api::broker::Broker;
use crate::network::RequestContext;

/// The maximum number of repeated transactional ids described per request. It bounds the size of the response.
const REPEATS_MAX: usize = 100;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let describe = |id: TransactionalId| {
        let known = with_coordinator(broker, &id, |known| known.get(&id).map(|it| state(known, it)));
        let known = known.and_then(|known| known.ok_or(ResponseError::TransactionalIdNotFound));
        known
            .unwrap_or_else(|error| TransactionState::default().with_error_code(error.code()))
            .with_transactional_id(id)
    };
    let mut seen = HashSet::new();
    let mut repeats = 0..REPEATS_MAX;
    let ids = request.transactional_ids.into_iter();
    let states = ids.filter(|id| seen.insert(id.clone()) || repeats.next().is_some()).map(describe).collect();
    DescribeTransactionsResponse::default().with_transaction_states(states)
}

fn state(all: &Transactions, transaction: &Transaction) -> TransactionState {
    let mut topics = BTreeMap::<&str, Vec<i32>>::new();
    for partition in &transaction.partitions {
        topics.entry(partition.topic.as_str()).or_default().push(partition.partition);
    }
    let topic = |(name, partitions): (&str, _)| {
        TopicData::default()
            .with_topic(StrBytes::from_string(name.to_owned()).into())
            .with_partitions(partitions)
    };
    TransactionState::default()
        .with_transaction_state(transaction.status.name().into())
        .with_transaction_timeout_ms(transaction.timeout_ms)
        .with_transaction_start_time_ms(transaction.started_at.map_or(-1, |at| all.wall_time(at)))
        .with_producer_id(transaction.producer.id.0.into())
        .with_producer_epoch(transaction.producer.epoch.0)
        .with_topics(topics.into_iter().map(topic).collect())
}
