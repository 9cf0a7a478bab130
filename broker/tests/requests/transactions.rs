//! Tests of the transaction APIs. State transitions are tested in the `coordinator` crate.

use kafka_protocol::ResponseError::{self, *};
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DescribeTransactionsRequest, EndTxnRequest,
    ListTransactionsRequest,
};
use wire::ids::{LeaderEpoch, ProducerEpoch, ProducerId};
use wire::messages::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use super::support::{Producer, Setup, error, init, request, transactional};
use crate::cluster::{Cluster, fetch, until};
use crate::one_node::{ask, locate, text};

const OFFSETS: &str = "__consumer_offsets";

async fn add(
    setup: &Setup,
    (id, epoch): Producer,
    topic: &'static str,
    version: i16,
) -> Option<ResponseError> {
    let topic = AddPartitionsToTxnTopic::default().with_name(text(topic)).with_partitions(vec![0]);
    let request = AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(text("id"))
        .with_v3_and_below_producer_id(id.into())
        .with_v3_and_below_producer_epoch(epoch)
        .with_v3_and_below_topics(vec![topic]);
    let response = setup.client.call_at(request, version).await.unwrap();
    error(response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code)
}

fn add_offsets((id, epoch): Producer) -> AddOffsetsToTxnRequest {
    AddOffsetsToTxnRequest::default()
        .with_transactional_id(text("id"))
        .with_producer_id(id.into())
        .with_producer_epoch(epoch)
        .with_group_id(text("group"))
}

fn abort((id, epoch): Producer) -> EndTxnRequest {
    EndTxnRequest::default()
        .with_transactional_id(text("id"))
        .with_producer_id(id.into())
        .with_producer_epoch(epoch)
}

async fn renew(setup: &Setup, id: &'static str, producer: Producer) -> Producer {
    let is_pending = |code| {
        matches!(error(code), Some(ConcurrentTransactions | NotCoordinator | CoordinatorLoadInProgress))
    };
    let response =
        ask(&setup.client, init(id, producer), |response| is_pending(response.error_code).into()).await;
    assert_eq!(error(response.error_code), None);
    (response.producer_id.0, response.producer_epoch)
}

#[tokio::test]
async fn a_producer_renews_its_epoch_in_a_transaction_after_a_timeout_and_after_expiry() {
    let setup = Setup::start().await;
    assert_eq!(renew(&setup, "unknown", (4242, 3)).await.1, 0);

    let first = setup.init("id").await;
    assert_eq!(setup.produce_errors(request(Some("id"), "t", [transactional(first, 0)]), 12).await, [None]);
    let second = renew(&setup, "id", first).await;
    assert_eq!(second, (first.0, 1));

    let hasty = setup.client.call(init("id", second).with_transaction_timeout_ms(1)).await.unwrap();
    let hasty = (hasty.producer_id.0, hasty.producer_epoch);
    assert_eq!(add(&setup, hasty, "t", 3).await, None);
    let describe = DescribeTransactionsRequest::default().with_transactional_ids(vec![text("id")]);
    ask(&setup.client, describe, |response| {
        (&*response.transaction_states[0].transaction_state != "CompleteAbort").into()
    })
    .await;
    let late = request(Some("id"), "t", [transactional(hasty, 0)]);
    assert_eq!(setup.produce_errors(late, 12).await, [Some(InvalidProducerEpoch)]);
    let resumed = renew(&setup, "id", hasty).await;
    assert_eq!(setup.produce_errors(request(Some("id"), "t", [transactional(resumed, 0)]), 12).await, [None]);
    setup.node.stop().await;
}

#[tokio::test]
async fn old_versions_get_invalid_producer_epoch_for_producer_fenced() {
    let setup = Setup::start().await;
    let zombie = setup.init("id").await;
    setup.init("id").await;
    for (is_new, expected) in [(0, Some(InvalidProducerEpoch)), (1, Some(ProducerFenced))] {
        let client = &setup.client;
        assert_eq!(add(&setup, zombie, "t", 1 + is_new).await, expected);
        assert_eq!(
            error(client.call_at(add_offsets(zombie), 1 + is_new).await.unwrap().error_code),
            expected
        );
        assert_eq!(error(client.call_at(abort(zombie), 1 + is_new).await.unwrap().error_code), expected);
        assert_eq!(error(client.call_at(init("id", zombie), 3 + is_new).await.unwrap().error_code), expected);
    }
    setup.node.stop().await;
}

#[tokio::test]
async fn invalid_requests_are_refused() {
    let setup = Setup::start().await;
    let (producer, client) = (setup.init("id").await, &setup.client);
    for request in [init("id", (-1, 0)), init("id", (producer.0, -1)), init("", (-1, -1))] {
        assert_eq!(error(client.call(request).await.unwrap().error_code), Some(InvalidRequest));
    }
    let nameless = abort(producer).with_transactional_id(text(""));
    assert_eq!(error(client.call(nameless).await.unwrap().error_code), Some(InvalidRequest));
    assert_eq!(add(&setup, producer, "__transaction_state", 3).await, Some(TopicAuthorizationFailed));
    assert_eq!(add(&setup, producer, "other", 3).await, Some(UnknownTopicOrPartition));
    let list = ListTransactionsRequest::default().with_transactional_id_pattern(Some(text("a)(b")));
    assert_eq!(error(client.call(list).await.unwrap().error_code), Some(InvalidRegularExpression));
    setup.node.stop().await;
}

#[tokio::test]
async fn offsets_join_a_transaction_before_their_topic_exists() {
    let setup = Setup::start().await;
    let producer = setup.init("id").await;
    assert_eq!(error(setup.client.call(add_offsets(producer)).await.unwrap().error_code), None);
    assert_eq!(error(setup.client.call(abort(producer)).await.unwrap().error_code), None);
    let filters = ["CompleteAbort", "Dead", "Nonsense", "Nonsense"].map(text).into();
    let list = ListTransactionsRequest::default().with_state_filters(filters);
    let listed = ask(&setup.client, list, |response| response.transaction_states.is_empty().into()).await;
    assert_eq!(
        listed.unknown_state_filters.iter().map(|state| state.as_str()).collect::<Vec<_>>(),
        ["Nonsense"]
    );
    setup.node.stop().await;
}

pub(super) fn abort_marker(
    topic: &str,
    (id, epoch): Producer,
    coordinator_epoch: i32,
) -> WriteTxnMarkersRequest {
    let marker = WritableTxnMarker {
        producer_id: ProducerId(id),
        producer_epoch: ProducerEpoch(epoch),
        transaction_result: false,
        topics: vec![WritableTxnMarkerTopic { name: topic.into(), partition_indexes: vec![0] }],
        coordinator_epoch: LeaderEpoch(coordinator_epoch),
        transaction_version: 0,
    };
    WriteTxnMarkersRequest { markers: vec![marker] }
}

pub(super) fn marker_code(response: &WriteTxnMarkersResponse) -> i16 {
    response.markers[0].topics[0].partitions[0].error_code
}

/// Gives `t` a marker that the coordinator has not sent, as if the coordinator were restored from an earlier time.
async fn write_later_marker(setup: &Setup, producer: Producer, coordinator_epoch: i32) {
    let response = setup.client.call(abort_marker("t", producer, coordinator_epoch)).await.unwrap();
    assert_eq!(marker_code(&response), 0);
}

#[tokio::test]
async fn a_producer_whose_epoch_is_behind_a_log_writes_after_its_next_start() {
    let setup = Setup::start().await;
    let first = setup.init("id").await;
    write_later_marker(&setup, (first.0, 5000), 0).await;
    let write = async |it| setup.produce_errors(request(Some("id"), "t", [transactional(it, 0)]), 12).await;
    assert_eq!(write(first).await, [Some(InvalidProducerEpoch)]);
    assert_eq!(write(setup.init("id").await).await, [None]);
    setup.node.stop().await;
}

#[tokio::test]
async fn a_commit_reaches_a_log_that_has_a_later_coordinator_epoch() {
    let setup = Setup::start().await;
    let producer = setup.init("id").await;
    write_later_marker(&setup, producer, 100_000).await;
    let write = request(Some("id"), "t", [transactional(producer, 0)]);
    assert_eq!(setup.produce_errors(write, 12).await, [None]);
    let commit = abort(producer).with_committed(true);
    assert_eq!(error(setup.client.call(commit).await.unwrap().error_code), None);
    until("the commit is stable", async || fetch(&setup.client, "t", 0).await.last_stable_offset == 4).await;
    setup.node.stop().await;
}

#[tokio::test]
async fn a_commit_reaches_group_offsets_that_have_a_later_coordinator_epoch() {
    let setup = Setup::start_with(&[("offsets.topic.num.partitions", "1")]).await;
    let (producer, client) = (setup.init("id").await, &setup.client);
    locate(client, 0, "group").await;
    ask(client, abort_marker(OFFSETS, producer, 100_000), marker_code).await;
    let refused = client.call(abort_marker(OFFSETS, producer, 99_999)).await.unwrap();
    assert_eq!(error(marker_code(&refused)), Some(TransactionCoordinatorFenced));

    assert_eq!(error(client.call(add_offsets(producer)).await.unwrap().error_code), None);
    assert_eq!(error(client.call(abort(producer).with_committed(true)).await.unwrap().error_code), None);
    let list = ListTransactionsRequest::default().with_state_filters(vec![text("CompleteCommit")]);
    ask(client, list, |response| response.transaction_states.is_empty().into()).await;
    setup.node.stop().await;
}

/// Kafka's transaction coordinator never sends a marker again after a group coordinator's error.
#[tokio::test(flavor = "multi_thread")]
async fn a_marker_for_group_offsets_gets_only_a_partitions_errors() {
    let mut cluster = Cluster::start(2).await;
    let write = async |cluster: &Cluster, broker| {
        let response = cluster.client(broker).await.call(abort_marker(OFFSETS, (7, 0), 0)).await.unwrap();
        error(marker_code(&response))
    };
    assert_eq!(write(&cluster, 1).await, Some(UnknownTopicOrPartition));
    cluster.create_topic_on(OFFSETS, &[1, 2]).await;
    cluster.configure((2, OFFSETS), "min.insync.replicas", "2").await;
    until("the group coordinator has loaded", async || {
        let error = write(&cluster, 1).await;
        assert!(matches!(error, None | Some(UnknownTopicOrPartition | NotLeaderOrFollower)), "{error:?}");
        error.is_none()
    })
    .await;
    assert_eq!(write(&cluster, 2).await, Some(NotLeaderOrFollower));

    cluster.stop_member(2).await;
    until("the leader lacks its follower", async || write(&cluster, 1).await == Some(NotLeaderOrFollower))
        .await;
    cluster.stop().await;
}
