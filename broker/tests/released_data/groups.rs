//! Writes and verifies the group data of a fixture: a consumer group's committed offset and a share group's delivery
//! state.

use kafka_protocol::messages::*;
use uuid::Uuid;
use wire::client::Client;

use super::records::{batch, produce};
use super::server::until;
use super::topics::{config, configure};
use crate::one_node::{ask, create, locate, text};

pub(crate) const TOPIC: &str = "jobs";
const GROUP: &str = "readers";
const SHARE_GROUP: &str = "workers";
const GROUP_CONFIGS: [(&str, &str); 2] =
    [("share.auto.offset.reset", "earliest"), ("share.record.lock.duration.ms", "600000")];

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;

pub(crate) async fn write(client: &Client) {
    use offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
    create(client, TOPIC).await;
    for _ in 0..4 {
        produce(client, TOPIC, None, batch(0, "job")).await;
    }
    locate(client, 0, GROUP).await;
    let partition = OffsetCommitRequestPartition::default()
        .with_committed_offset(3)
        .with_committed_metadata(Some(text("note")));
    let topic = OffsetCommitRequestTopic::default().with_name(text(TOPIC)).with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default().with_group_id(text(GROUP)).with_topics(vec![topic]);
    ask(client, request, |response| response.topics[0].partitions[0].error_code).await;

    for (key, value) in GROUP_CONFIGS {
        configure(client, (32, SHARE_GROUP), key, value).await;
    }
    let member = ShareMember::join(client, "writer").await;
    assert_eq!(member.acquire(4).await, [(0, 1), (1, 1), (2, 1), (3, 1)]);
    member.acknowledge_and_close(&[ACCEPT, RELEASE, REJECT, ACCEPT]).await;
    produce(client, TOPIC, None, batch(0, "job")).await;
}

pub(crate) async fn verify(client: &Client) {
    assert_eq!(committed(client, GROUP).await, (3, "note".to_owned()));
    for (key, value) in GROUP_CONFIGS {
        assert_eq!(config(client, (32, SHARE_GROUP), key).await.as_deref(), Some(value));
    }
    let acquired = ShareMember::join(client, "verifier").await.acquire(2).await;
    assert_eq!(acquired, [(1, 2), (4, 1)], "only the released and the undelivered record are left");
}

/// A group's committed offset with its metadata.
pub(crate) async fn committed(client: &Client, group: &'static str) -> (i64, String) {
    use offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
    let topic = OffsetFetchRequestTopics::default().with_name(text(TOPIC)).with_partition_indexes(vec![0]);
    let group = OffsetFetchRequestGroup::default().with_group_id(text(group)).with_topics(Some(vec![topic]));
    let request = OffsetFetchRequest::default().with_groups(vec![group]);
    let response = ask(client, request, |response| response.groups[0].error_code).await;
    let partition = &response.groups[0].topics[0].partitions[0];
    (partition.committed_offset, partition.metadata.as_deref().unwrap_or_default().to_owned())
}

struct ShareMember<'a> {
    client: &'a Client,
    id: &'static str,
    topic: Uuid,
}

impl<'a> ShareMember<'a> {
    async fn join(client: &'a Client, id: &'static str) -> Self {
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(text(SHARE_GROUP))
            .with_member_id(text(id))
            .with_subscribed_topic_names(Some(vec![text(TOPIC)]));
        let joined = ask(client, request, |response| response.error_code).await;
        Self { client, id, topic: joined.assignment.unwrap().topic_partitions[0].topic_id }
    }

    /// Acquires at least `count` records, and returns the offset and delivery count of each.
    async fn acquire(&self, count: usize) -> Vec<(i64, i16)> {
        let topic = share_fetch_request::FetchTopic::default()
            .with_topic_id(self.topic)
            .with_partitions(vec![Default::default()]);
        let mut request = ShareFetchRequest::default()
            .with_group_id(Some(text(SHARE_GROUP)))
            .with_member_id(Some(text(self.id)))
            .with_max_wait_ms(100)
            .with_max_records(100)
            .with_batch_size(1)
            .with_topics(vec![topic]);
        let mut acquired = Vec::new();
        until("the records are acquired", async || {
            let response = self.client.call(request.clone()).await.unwrap();
            assert_eq!(response.error_code, 0);
            request.share_session_epoch += 1;
            let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            for range in partitions.flat_map(|partition| &partition.acquired_records) {
                acquired.extend(
                    (range.first_offset..=range.last_offset).map(|offset| (offset, range.delivery_count)),
                );
            }
            (acquired.len() >= count).then(|| acquired.clone())
        })
        .await
    }

    /// Acknowledges one record for each entry of `types`, starting at offset 0, and closes the share session.
    async fn acknowledge_and_close(self, types: &[i8]) {
        use share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
        let batch = AcknowledgementBatch::default()
            .with_last_offset(types.len() as i64 - 1)
            .with_acknowledge_types(types.to_vec());
        let partition = AcknowledgePartition::default().with_acknowledgement_batches(vec![batch]);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(text(SHARE_GROUP)))
            .with_member_id(Some(text(self.id)))
            .with_share_session_epoch(-1)
            .with_topics(vec![
                AcknowledgeTopic::default().with_topic_id(self.topic).with_partitions(vec![partition]),
            ]);
        let response = self.client.call(request).await.unwrap();
        assert_eq!(response.responses[0].partitions[0].error_code, 0);
    }
}
