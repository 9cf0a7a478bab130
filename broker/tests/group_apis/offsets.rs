//! The oldest and newest versions of the offset APIs.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{EndTxnRequest, InitProducerIdRequest, OffsetFetchResponse};
use wire::ids::{Offset, ProducerEpoch, ProducerId, TopicId};
use wire::messages::{
    DeleteGroupsRequest, OffsetFetchRequest, OffsetFetchRequestTopic, TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};

use super::GROUP;
use crate::one_node::{ask, create, format, locate, start, text};

#[tokio::test(flavor = "multi_thread")]
async fn offsets_committed_by_topic_id_are_fetched_with_version_1() {
    let directory = tempfile::tempdir().unwrap();
    format(directory.path());
    let (node, client) = start(directory.path()).await;
    let topic_id = create(&client, "t").await;
    let topics = Some(vec![OffsetFetchRequestTopic { name: "t".into(), partition_indexes: vec![0] }]);
    let fetch = OffsetFetchRequest { group_id: text(GROUP), topics, ..OffsetFetchRequest::default() };
    let partition = |response: OffsetFetchResponse| {
        let partition = &response.topics[0].partitions[0];
        (partition.error_code, partition.committed_offset)
    };
    // There is no coordinator yet. Version 1 has no top-level error code, so the partition must carry the error.
    assert_ne!(partition(client.call_at(fetch.clone(), 1).await.unwrap()).0, 0);

    locate(&client, 0, GROUP).await;
    locate(&client, 1, "writer").await;
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(text("writer")))
        .with_transaction_timeout_ms(60_000);
    let producer = ask(&client, init, |response| response.error_code).await;

    let partitions =
        vec![TxnOffsetCommitRequestPartition { committed_offset: Offset(7), ..Default::default() }];
    let topic = |topic_id| TxnOffsetCommitRequestTopic {
        topic_id,
        partitions: partitions.clone(),
        ..Default::default()
    };
    let commit = TxnOffsetCommitRequest {
        transactional_id: text("writer"),
        group_id: text(GROUP),
        producer_id: ProducerId(producer.producer_id.0),
        producer_epoch: ProducerEpoch(producer.producer_epoch),
        topics: vec![topic(topic_id), topic(TopicId(uuid::Uuid::from_u128(99)))],
        ..TxnOffsetCommitRequest::default()
    };
    let committed = ask(&client, commit, |response| response.topics[0].partitions[0].error_code).await;
    assert_eq!(committed.topics[0].topic_id, topic_id);
    assert_eq!(committed.topics[1].partitions[0].error_code, ResponseError::UnknownTopicId.code());

    let end = EndTxnRequest::default()
        .with_transactional_id(text("writer"))
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.producer_epoch)
        .with_committed(true);
    ask(&client, end, |response| response.error_code).await;

    let all = OffsetFetchRequest {
        groups: vec![
            wire::messages::OffsetFetchRequestGroup {
                group_id: text(GROUP),
                topics: None,
                ..Default::default()
            };
            100
        ],
        ..OffsetFetchRequest::default()
    };
    let fetched = ask(&client, all, |response| i16::from(response.groups[0].topics.is_empty())).await;
    assert_eq!(fetched.groups.len(), 17, "repeats are limited");
    assert_eq!(partition(client.call_at(fetch.clone(), 1).await.unwrap()), (0, 7));

    let delete = DeleteGroupsRequest { groups_names: vec![text(GROUP), text(GROUP)] };
    let deleted = client.call_at(delete, 3).await.unwrap();
    assert_eq!(deleted.results.iter().map(|result| result.error_code).collect::<Vec<_>>(), [0]);
    assert_eq!(partition(client.call_at(fetch, 1).await.unwrap()), (0, -1));
    node.stop().await;
}
