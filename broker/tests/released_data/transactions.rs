//! A committed, an aborted and an open transaction, each with one record and one offset commit.
//!
//! Each transaction's id is also its record's value and its consumer group.

use kafka_protocol::messages::*;
use wire::client::Client;
use wire::ids;

use super::groups::{self, committed};
use super::records::{batch, fetch, produce, values};
use super::server::until;
use super::topics::configure;
use crate::one_node::{ask, create, locate, text};

const TOPIC: &str = "payments";
const CONSUMED: i64 = 2;

pub(crate) async fn write(client: &Client) {
    create(client, TOPIC).await;
    // Use `LogAppendTime`, because old record timestamps would make the producer state expire.
    configure(client, (2, TOPIC), "message.timestamp.type", "LogAppendTime").await;
    for (name, outcome) in [("committed", Some(true)), ("aborted", Some(false)), ("open", None)] {
        let producer = Producer::init(client, name).await;
        producer.send().await;
        producer.commit_offset().await;
        if let Some(commit) = outcome {
            producer.end(commit).await;
        }
    }
}

pub(crate) async fn verify(client: &Client) {
    let expected = [
        ("committed", "CompleteCommit", CONSUMED),
        ("aborted", "CompleteAbort", -1),
        ("open", "Ongoing", -1),
    ];
    for (name, state, offset) in expected {
        assert_eq!(describe(client, name).await.transaction_state.as_str(), state);
        assert_eq!(committed(client, name).await.0, offset, "{name}");
    }
    let fetched = fetch(client, TOPIC, 0).await;
    assert_eq!((fetched.last_stable_offset, fetched.high_watermark), (4, 5));
    assert_eq!(values(&fetched), ["committed", "aborted"]);
    let aborted: Vec<_> =
        fetched.aborted_transactions.iter().flatten().map(|it| (it.producer_id, it.first_offset)).collect();
    assert_eq!(aborted, [(describe(client, "aborted").await.producer_id, 2)]);

    let open = describe(client, "open").await;
    let producer = Producer { client, name: "open", id: open.producer_id, epoch: open.producer_epoch };
    assert_eq!(producer.send().await, 4, "a retried batch is recognized as a duplicate");
    producer.end(true).await;
    assert_eq!(values(&fetch(client, TOPIC, 4).await), ["open"]);
    assert_eq!(committed(client, "open").await.0, CONSUMED);
    assert!(Producer::init(client, "new").await.id > producer.id, "no producer id is used twice");
}

async fn describe(client: &Client, name: &'static str) -> describe_transactions_response::TransactionState {
    let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![text(name)]);
    ask(client, request, |response| response.transaction_states[0].error_code)
        .await
        .transaction_states
        .remove(0)
}

struct Producer<'a> {
    client: &'a Client,
    name: &'static str,
    id: ProducerId,
    epoch: i16,
}

impl<'a> Producer<'a> {
    async fn init(client: &'a Client, name: &'static str) -> Self {
        locate(client, 1, name).await;
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(text(name)))
            .with_transaction_timeout_ms(900_000);
        let response = ask(client, request, |response| response.error_code).await;
        Self { client, name, id: response.producer_id, epoch: response.producer_epoch }
    }

    async fn send(&self) -> i64 {
        let batch =
            batch(0, self.name).producer(ids::ProducerId(self.id.0), ids::ProducerEpoch(self.epoch), 0);
        produce(self.client, TOPIC, Some(self.name), batch.transactional()).await
    }

    async fn commit_offset(&self) {
        use txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(CONSUMED);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(text(groups::TOPIC))
            .with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(text(self.name))
            .with_group_id(text(self.name))
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_topics(vec![topic]);
        ask(self.client, request, |response| response.topics[0].partitions[0].error_code).await;
    }

    async fn end(&self, commit: bool) {
        let request = EndTxnRequest::default()
            .with_transactional_id(text(self.name))
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_committed(commit);
        ask(self.client, request, |response| response.error_code).await;
        until("the markers are written", async || {
            describe(self.client, self.name).await.transaction_state.starts_with("Complete").then_some(())
        })
        .await;
    }
}
