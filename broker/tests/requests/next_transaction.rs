//! A producer begins its next transaction as soon as EndTxn is answered. No request may be refused.

use std::time::Duration;

use futures::future::join_all;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, OffsetFetchRequest,
    TxnOffsetCommitRequest,
};
use quotafs::fault::{Effect, Operation, Rule};
use wire::client::Client;

use super::support::{Producer, error, init, request, transactional};
use super::transactions::{abort_marker, marker_code};
use crate::cluster::{Cluster, fetch, until};
use crate::one_node::{ask, await_leader, text};

const TOPICS: [&str; 2] = ["first", "second"];

/// The brokers that lead `__transaction_state`, `__consumer_offsets` and each of the `TOPICS`.
type Leaders = [i32; 4];

async fn start(leaders: Leaders) -> Cluster {
    let cluster = Cluster::start(leaders.into_iter().max().unwrap()).await;
    for (topic, leader) in
        ["__transaction_state", "__consumer_offsets"].into_iter().chain(TOPICS).zip(leaders)
    {
        cluster.create_topic_on(topic, &[leader]).await;
        await_leader(&cluster.client(leader).await, topic).await;
        for member in &cluster.members {
            until("every broker knows the topic", async || {
                cluster.partition(topic, member.id).await.is_some()
            })
            .await;
        }
    }
    let offsets = OffsetFetchRequest::default().with_group_id(text("group"));
    let groups = cluster.client(leaders[1]).await;
    until("the group coordinator is loaded", async || {
        groups.call_at(offsets.clone(), 7).await.unwrap().error_code == 0
    })
    .await;
    cluster
}

/// Delays the writes to a topic, so that the next transaction's first request arrives ahead of a marker.
fn slow_down(cluster: &mut Cluster, broker: i32, topic: &str) {
    let slow = Rule::new(topic, Effect::DelayMs(50)).on([Operation::Write]).at(format!("**/{topic}-0/*.log"));
    cluster.member(broker).disk.faults().add(slow).unwrap();
}

/// A transactional producer that fails the test on any error.
struct Session {
    id: &'static str,
    producer: Producer,
    /// Whether it uses the requests of `transaction.version` 2.
    is_v2: bool,
    sequence: i32,
    transactions: Client,
    groups: Client,
    partitions: [Client; 2],
}

impl Session {
    async fn start(cluster: &Cluster, leaders: Leaders, id: &'static str, is_v2: bool) -> Self {
        let transactions = cluster.client(leaders[0]).await;
        let started = ask(&transactions, init(id, (-1, -1)), |response| response.error_code).await;
        let producer = (started.producer_id.0, started.producer_epoch);
        let groups = cluster.client(leaders[1]).await;
        let partitions = [cluster.client(leaders[2]).await, cluster.client(leaders[3]).await];
        Self { id, producer, is_v2, sequence: 0, transactions, groups, partitions }
    }

    async fn restart(&mut self) {
        let response = self.transactions.call(init(self.id, (-1, -1))).await.unwrap();
        assert_eq!(error(response.error_code), None, "InitProducerId");
        (self.producer, self.sequence) = ((response.producer_id.0, response.producer_epoch), 0);
    }

    /// Writes to both topics at the same time.
    async fn produce(&mut self) {
        if !self.is_v2 {
            let topic =
                |name| AddPartitionsToTxnTopic::default().with_name(text(name)).with_partitions(vec![0]);
            let add = AddPartitionsToTxnRequest::default()
                .with_v3_and_below_transactional_id(text(self.id))
                .with_v3_and_below_producer_id(self.producer.0.into())
                .with_v3_and_below_producer_epoch(self.producer.1)
                .with_v3_and_below_topics(TOPICS.map(topic).into());
            let added = self.transactions.call_at(add, 3).await.unwrap().results_by_topic_v3_and_below;
            assert_eq!(
                error(added[0].results_by_partition[0].partition_error_code),
                None,
                "AddPartitionsToTxn"
            );
        }
        let writes = self.partitions.iter().zip(TOPICS).map(|(leader, topic)| {
            let write = request(Some(self.id), topic, [transactional(self.producer, self.sequence)]);
            leader.call_at(write, if self.is_v2 { 12 } else { 11 })
        });
        for response in join_all(writes).await {
            assert_eq!(
                error(response.unwrap().responses[0].partition_responses[0].error_code),
                None,
                "Produce"
            );
        }
        self.sequence += 1;
    }

    async fn commit_offset(&self) {
        if !self.is_v2 {
            let add = AddOffsetsToTxnRequest::default()
                .with_transactional_id(text(self.id))
                .with_producer_id(self.producer.0.into())
                .with_producer_epoch(self.producer.1)
                .with_group_id(text("group"));
            assert_eq!(error(self.transactions.call(add).await.unwrap().error_code), None, "AddOffsetsToTxn");
        }
        let partitions = vec![TxnOffsetCommitRequestPartition::default().with_committed_offset(1)];
        let topic =
            TxnOffsetCommitRequestTopic::default().with_name(text(TOPICS[0])).with_partitions(partitions);
        let commit = TxnOffsetCommitRequest::default()
            .with_transactional_id(text(self.id))
            .with_group_id(text("group"))
            .with_producer_id(self.producer.0.into())
            .with_producer_epoch(self.producer.1)
            .with_generation_id(-1)
            .with_topics(vec![topic]);
        let response = self.groups.call_at(commit, if self.is_v2 { 5 } else { 4 }).await.unwrap();
        assert_eq!(error(response.topics[0].partitions[0].error_code), None, "TxnOffsetCommit");
    }

    /// Sends EndTxn `times` times, as after lost responses.
    async fn end(&mut self, committed: bool, times: usize) {
        let end = EndTxnRequest::default()
            .with_transactional_id(text(self.id))
            .with_producer_id(self.producer.0.into())
            .with_producer_epoch(self.producer.1)
            .with_committed(committed);
        for _ in 0..times {
            let response =
                self.transactions.call_at(end.clone(), if self.is_v2 { 5 } else { 4 }).await.unwrap();
            assert_eq!(error(response.error_code), None, "EndTxn");
            if self.is_v2 {
                (self.producer, self.sequence) = ((response.producer_id.0, response.producer_epoch), 0);
            }
        }
    }
}

async fn until_no_transaction_is_open(cluster: &Cluster, leaders: Leaders) {
    for (topic, leader) in TOPICS.into_iter().zip(&leaders[2..]) {
        let client = cluster.client(*leader).await;
        until("every transaction has its marker", async || {
            let response = fetch(&client, topic, 0).await;
            response.high_watermark > 0 && response.last_stable_offset == response.high_watermark
        })
        .await;
    }
}

async fn send_each_request_after_end_txn(leaders: Leaders) {
    let mut cluster = start(leaders).await;
    slow_down(&mut cluster, leaders[1], "__consumer_offsets");
    slow_down(&mut cluster, leaders[2], TOPICS[0]);
    for (is_v2, committed) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut session = Session::start(&cluster, leaders, "id", is_v2).await;
        for _ in 0..2 {
            session.produce().await;
            session.end(committed, 1).await;
        }
        for times in [1, 2, 1] {
            session.commit_offset().await;
            session.end(committed, times).await;
        }
        session.restart().await;
    }
    until_no_transaction_is_open(&cluster, leaders).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_after_end_txn_is_refused_on_one_broker() {
    send_each_request_after_end_txn([1; 4]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_after_end_txn_is_refused_on_three_brokers() {
    send_each_request_after_end_txn([1, 2, 2, 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_marker_that_arrives_during_a_verification_refuses_no_write() {
    let leaders = [1, 2, 2, 2];
    let mut cluster = start(leaders).await;
    let mut session = Session::start(&cluster, leaders, "id", true).await;
    let previous = abort_marker(TOPICS[0], session.producer, 0);
    let leader = cluster.client(2).await;
    let faults = cluster.member(1).disk.faults();
    faults
        .add(Rule::new("hang", Effect::Hang).on([Operation::Write]).at("**/__transaction_state-0/*.log"))
        .unwrap();
    tokio::join!(session.produce(), async {
        until("the leader asks the coordinator", async || faults.wait_for_hits("hang", 1, Duration::ZERO))
            .await;
        assert_eq!(error(marker_code(&leader.call(previous).await.unwrap())), None);
        faults.clear();
    });
    session.end(true, 1).await;
    until_no_transaction_is_open(&cluster, leaders).await;
    cluster.stop().await;
}

/// There are more producers than connections between two brokers.
#[tokio::test(flavor = "multi_thread")]
async fn verifications_that_wait_for_markers_do_not_hold_them_up() {
    let leaders = [1; 4];
    let cluster = start(leaders).await;
    let producers = (0..40).map(async |number| {
        let mut session = Session::start(&cluster, leaders, format!("id-{number}").leak(), true).await;
        for _ in 0..3 {
            session.produce().await;
            session.end(true, 1).await;
        }
    });
    join_all(producers).await;
    until_no_transaction_is_open(&cluster, leaders).await;
    cluster.stop().await;
}
