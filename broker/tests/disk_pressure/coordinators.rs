//! Tests transactions and share groups while the coordinator's log directory stays full.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::initialize_share_group_state_request::{InitializeStateData, PartitionData};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, DescribeTransactionsRequest, EndTxnRequest, FindCoordinatorRequest,
    InitProducerIdRequest, InitializeShareGroupStateRequest, MetadataRequest, OffsetCommitRequest,
    TxnOffsetCommitRequest,
};
use wire::client::Client;

use super::support::*;
use crate::cluster::{Cluster, until};
use crate::one_node::{ask, text};

const TRANSACTION_KEY: i8 = 1;
const SHARE_KEY: i8 = 2;

async fn start(metrics: &str) -> Cluster {
    let single = [
        "transaction.state.log.replication.factor",
        "transaction.state.log.min.isr",
        "transaction.state.log.num.partitions",
        "share.coordinator.state.topic.replication.factor",
        "share.coordinator.state.topic.min.isr",
        "share.coordinator.state.topic.num.partitions",
    ];
    let mut settings = settings();
    settings.extend(single.map(|key| (key, "1".to_owned())));
    settings
        .extend([("log.dir.ballast.bytes", (2 * MIB).to_string()), ("metrics.listener", metrics.to_owned())]);
    let cluster = Cluster::start_with(1, |_| settings.clone()).await;
    write(&cluster, "t", &[1], 1).await;
    commit(&cluster, "group", "t", 0).await;
    cluster
}

async fn find_coordinator(client: &Client, key_type: i8, key: String) {
    let find =
        FindCoordinatorRequest::default().with_key_type(key_type).with_coordinator_keys(vec![key.into()]);
    ask(client, find, |response| response.coordinators[0].error_code).await;
}

async fn try_commit(client: &Client, group: String, metadata_bytes: usize) -> bool {
    let partition = OffsetCommitRequestPartition::default()
        .with_committed_metadata(Some("m".repeat(metadata_bytes).into()));
    let topic = OffsetCommitRequestTopic::default().with_name(text("t")).with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(kafka_protocol::messages::GroupId(group.into()))
        .with_topics(vec![topic]);
    let code = client.call_at(request, 9).await.unwrap().topics[0].partitions[0].error_code;
    assert!([0, ResponseError::CoordinatorNotAvailable.code()].contains(&code), "{code}");
    code == 0
}

/// Begins a transaction that commits a consumer offset, and returns the EndTxn request that would abort the
/// transaction.
async fn open_transaction(client: &Client) -> EndTxnRequest {
    find_coordinator(client, TRANSACTION_KEY, "id".to_owned()).await;
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(text("id")))
        .with_transaction_timeout_ms(900_000);
    let producer = ask(client, init, |response| response.error_code).await;
    let (id, epoch) = (producer.producer_id, producer.producer_epoch);

    let add =
        AddOffsetsToTxnRequest::default().with_transactional_id(text("id")).with_group_id(text("group"));
    ask(client, add.with_producer_id(id).with_producer_epoch(epoch), |response| response.error_code).await;
    let topic = TxnOffsetCommitRequestTopic::default()
        .with_name(text("t"))
        .with_partitions(vec![TxnOffsetCommitRequestPartition::default()]);
    let send =
        TxnOffsetCommitRequest::default().with_transactional_id(text("id")).with_group_id(text("group"));
    let send = send.with_producer_id(id).with_producer_epoch(epoch).with_topics(vec![topic]);
    assert_eq!(client.call_at(send, 2).await.unwrap().topics[0].partitions[0].error_code, 0);
    EndTxnRequest::default().with_transactional_id(text("id")).with_producer_id(id).with_producer_epoch(epoch)
}

#[tokio::test(flavor = "multi_thread")]
async fn commits_continue_behind_an_open_transaction_and_leave_it_room_to_end() {
    let metrics = metrics_address();
    let cluster = start(&metrics).await;
    let client = cluster.client(1).await;
    let abort = open_transaction(&client).await;
    saturate(&cluster, 1, "t").await;

    // Commit far more offset data than the full directory has reserved space for. This succeeds only if
    // `__consumer_offsets` keeps being compacted despite the open transaction.
    for _ in 0..1000 {
        until("the offset is committed", async || try_commit(&client, "group".to_owned(), 4000).await).await;
    }
    let age = async || metric(&metrics, "oldest_open_transaction_age_seconds").await.unwrap();
    until("the transaction has an age", async || age().await >= 1.0).await;
    assert_eq!(metric(&metrics, "producer_ids").await, Some(1.0));

    // Use up the reserved space by committing each offset for a different group. Every record then has a unique key,
    // so compaction cannot remove any.
    let mut groups = 0..;
    for metadata_bytes in [4000, 0] {
        while try_commit(&client, groups.next().unwrap().to_string(), metadata_bytes).await {}
    }
    // Retry the abort, because a running compaction step temporarily takes some of the reserved space.
    until("the abort is accepted", async || client.call_at(abort.clone(), 3).await.unwrap().error_code == 0)
        .await;
    let describe = DescribeTransactionsRequest::default().with_transactional_ids(vec![text("id")]);
    ask(&client, describe, |response| {
        (&*response.transaction_states[0].transaction_state != "CompleteAbort").into()
    })
    .await;
    assert_eq!(age().await, 0.0);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_share_state_log_is_trimmed_while_saturated() {
    let cluster = start(&metrics_address()).await;
    let client = cluster.client(1).await;
    let topics = client.call(MetadataRequest::default().with_topics(None)).await.unwrap().topics;
    let topic_id = topics.iter().find(|topic| !topic.is_internal).unwrap().topic_id;
    find_coordinator(&client, SHARE_KEY, format!("share:{}:0", wire::ids::uuid_to_string(topic_id))).await;
    // Each call writes one share state record. Use a very long group id to make that record large.
    let initialize = async |group: &str, state_epoch| {
        let partition = PartitionData::default().with_state_epoch(state_epoch);
        let topic = InitializeStateData::default().with_topic_id(topic_id).with_partitions(vec![partition]);
        let request = InitializeShareGroupStateRequest::default().with_group_id(group.repeat(3000).into());
        ask(&client, request.with_topics(vec![topic]), |response| {
            response.results[0].partitions[0].error_code
        })
        .await;
    };
    initialize("i", 0).await;
    saturate(&cluster, 1, "t").await;

    for state_epoch in 0..1000 {
        initialize("b", state_epoch).await;
    }
    commit(&cluster, "group", "t", 1).await;
    cluster.stop().await;
}
