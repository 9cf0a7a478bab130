//! Committed offsets, also transactional ones, and producer ids survive a restart.

use crate::one_node::{ask, create, format, locate, start, text};
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::*;
use wire::client::Client;

const TOPIC: &str = "t";
const GROUP: &str = "readers";
const TRANSACTIONAL_ID: &str = "writer";

async fn init(client: &Client) -> InitProducerIdResponse {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(text(TRANSACTIONAL_ID)))
        .with_transaction_timeout_ms(60_000)
        .with_producer_id((-1).into())
        .with_producer_epoch(-1);
    ask(client, request, |response| response.error_code).await
}

async fn commit(client: &Client, offset: i64) {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default().with_name(text(TOPIC)).with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(text(GROUP))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    ask(client, request, |response| response.topics[0].partitions[0].error_code).await;
}

async fn commit_in_transaction(client: &Client, offset: i64, committed: bool) {
    let producer = init(client).await;
    let topics = vec![AddPartitionsToTxnTopic::default().with_name(text(TOPIC)).with_partitions(vec![0])];
    let transaction = add_partitions_to_txn_request::AddPartitionsToTxnTransaction::default()
        .with_transactional_id(text(TRANSACTIONAL_ID))
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.producer_epoch)
        .with_topics(topics);
    let request = AddPartitionsToTxnRequest::default().with_transactions(vec![transaction]);
    let result = |response: &AddPartitionsToTxnResponse| {
        response.results_by_transaction[0].topic_results[0].results_by_partition[0].partition_error_code
    };
    ask(client, request, result).await;
    let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic =
        TxnOffsetCommitRequestTopic::default().with_name(text(TOPIC)).with_partitions(vec![partition]);
    let request = TxnOffsetCommitRequest::default()
        .with_transactional_id(text(TRANSACTIONAL_ID))
        .with_group_id(text(GROUP))
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.producer_epoch)
        .with_generation_id(-1)
        .with_topics(vec![topic]);
    ask(client, request, |response| response.topics[0].partitions[0].error_code).await;
    let request = EndTxnRequest::default()
        .with_transactional_id(text(TRANSACTIONAL_ID))
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.producer_epoch)
        .with_committed(committed);
    ask(client, request, |response| response.error_code).await;
}

/// The group's stable committed offset.
async fn committed(client: &Client) -> i64 {
    let topic = OffsetFetchRequestTopics::default().with_name(text(TOPIC)).with_partition_indexes(vec![0]);
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(text(GROUP))
        .with_member_epoch(-1)
        .with_topics(Some(vec![topic]));
    let request = OffsetFetchRequest::default().with_groups(vec![group]).with_require_stable(true);
    let error = |response: &OffsetFetchResponse| match response.groups[0].error_code {
        0 => response.groups[0].topics[0].partitions[0].error_code,
        error => error,
    };
    ask(client, request, error).await.groups[0].topics[0].partitions[0].committed_offset
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_and_transactions_survive_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    format(directory.path());
    let (node, client) = start(directory.path()).await;
    create(&client, TOPIC).await;
    locate(&client, 0, GROUP).await;
    locate(&client, 1, TRANSACTIONAL_ID).await;

    commit(&client, 5).await;
    assert_eq!(committed(&client).await, 5);
    commit_in_transaction(&client, 7, false).await;
    assert_eq!(committed(&client).await, 5);
    commit_in_transaction(&client, 9, true).await;
    let before = init(&client).await;
    drop(client);
    node.stop().await;

    let (node, client) = start(directory.path()).await;
    assert_eq!(committed(&client).await, 9);
    let after = init(&client).await;
    assert_eq!((after.producer_id, after.producer_epoch), (before.producer_id, before.producer_epoch + 1));
    drop(client);
    node.stop().await;
}
