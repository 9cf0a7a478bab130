//! Share groups on a running node: accepted, released, rejected and abandoned records, and their state after
//! a restart.

use std::time::{Duration, UNIX_EPOCH};

use crate::one_node::{ask, await_leader, create, format, locate, start, text};
use broker::node::Node;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::read_share_group_state_request::{PartitionData, ReadStateData};
use kafka_protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use kafka_protocol::messages::{
    self, AlterShareGroupOffsetsRequest, DescribeConfigsRequest, DescribeConfigsResponse,
    IncrementalAlterConfigsRequest, ProduceRequest, ReadShareGroupStateRequest, ShareGroupHeartbeatRequest,
};
use uuid::Uuid;
use wire::batch::BatchBuilder;
use wire::client::Client;
use wire::ids::Offset;
use wire::share::ShareFetchRequest;

const TOPIC: &str = "jobs";
const GROUP: &str = "workers";
const GROUP_CONFIG: i8 = 32;

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

async fn configure(client: &Client) {
    let set = |(key, value)| AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
    // A long lock duration keeps locks from expiring on a loaded machine.
    let settings = [("share.auto.offset.reset", "earliest"), ("share.record.lock.duration.ms", "600000")];
    let resource = AlterConfigsResource::default()
        .with_resource_type(GROUP_CONFIG)
        .with_resource_name(text(GROUP))
        .with_configs(settings.map(set).into());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    ask(client, request, |response| response.responses[0].error_code).await;
    // Wait for the config, which the broker applies asynchronously.
    let resource =
        DescribeConfigsResource::default().with_resource_type(GROUP_CONFIG).with_resource_name(text(GROUP));
    let resource = resource.with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let is_missing = |response: &DescribeConfigsResponse| {
        let mut configs = response.results[0].configs.iter();
        i16::from(!configs.any(|config| config.value.as_deref() == Some("600000")))
    };
    ask(client, request, is_missing).await;
}

/// Produces each record in its own batch, because share consumers acquire whole batches.
async fn produce(client: &Client, records: usize) {
    let now_ms = i64::try_from(UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
    for _ in 0..records {
        let mut batch = BatchBuilder::new(Offset(0));
        batch.append(now_ms, None, Some(b"job"));
        let partition = PartitionProduceData::default().with_records(Some(batch.build()));
        let topic = TopicProduceData::default().with_name(text(TOPIC)).with_partition_data(vec![partition]);
        let request =
            ProduceRequest::default().with_acks(-1).with_timeout_ms(60_000).with_topic_data(vec![topic]);
        let answer = client.call_at(request, 12).await.unwrap();
        assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
    }
}

struct Member {
    client: Client,
    id: &'static str,
    topic_id: Uuid,
    session_epoch: i32,
    /// The errors of a partition that count as a fetch without records.
    retried: &'static [ResponseError],
}

impl Member {
    /// Joins the share group over a new connection.
    async fn join(node: &Node, id: &'static str) -> Self {
        let client = Client::connect(node.addresses()[0].1, id).await.unwrap();
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(text(GROUP))
            .with_member_id(text(id))
            .with_subscribed_topic_names(Some(vec![text(TOPIC)]));
        let joined = ask(&client, request, |response| response.error_code).await;
        let topic_id = joined.assignment.unwrap().topic_partitions[0].topic_id;
        Self { client, id, topic_id, session_epoch: 0, retried: &[] }
    }

    /// Sends acknowledgements and acquires up to `max` records. Returns the offset and delivery count of
    /// each.
    async fn fetch(&mut self, max: i32, said: &[(i64, i8)]) -> Vec<(i64, i16)> {
        let batch = |(offset, kind): &(i64, i8)| {
            AcknowledgementBatch::default()
                .with_first_offset(*offset)
                .with_last_offset(*offset)
                .with_acknowledge_types(vec![*kind])
        };
        let partition =
            FetchPartition::default().with_acknowledgement_batches(said.iter().map(batch).collect());
        let topic = FetchTopic::default().with_topic_id(self.topic_id).with_partitions(vec![partition]);
        let body = messages::ShareFetchRequest::default()
            .with_group_id(Some(text(GROUP)))
            .with_member_id(Some(text(self.id)))
            .with_share_session_epoch(self.session_epoch)
            .with_max_wait_ms(100)
            .with_max_records(max)
            .with_batch_size(1)
            .with_topics(vec![topic]);
        let request = ShareFetchRequest { body, ..ShareFetchRequest::default() };

        let response = self.client.call(request).await.unwrap().0;
        assert_eq!(response.error_code, 0);
        self.session_epoch += 1;

        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        let mut acquired = Vec::new();
        for partition in partitions {
            if self.retried.iter().any(|error| error.code() == partition.error_code) {
                continue;
            }
            assert_eq!((partition.error_code, partition.acknowledge_error_code), (0, 0));
            for records in &partition.acquired_records {
                acquired.extend(
                    (records.first_offset..=records.last_offset)
                        .map(|offset| (offset, records.delivery_count)),
                );
            }
        }
        acquired
    }

    /// Fetches until it acquires records.
    async fn await_records(&mut self, max: i32) -> Vec<(i64, i16)> {
        let waited = async {
            loop {
                let got = self.fetch(max, &[]).await;
                if !got.is_empty() {
                    return got;
                }
            }
        };
        tokio::time::timeout(Duration::from_secs(60), waited).await.unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_go_to_one_member_until_they_are_finished() {
    let directory = tempfile::tempdir().unwrap();
    format(directory.path());
    let (node, client) = start(directory.path()).await;
    create(&client, TOPIC).await;
    locate(&client, 0, GROUP).await;
    configure(&client).await;
    produce(&client, 6).await;

    let mut one = Member::join(&node, "one").await;
    assert_eq!(one.await_records(4).await, [(0, 1), (1, 1), (2, 1), (3, 1)]);
    let mut other = Member::join(&node, "other").await;
    assert_eq!(other.await_records(1).await, [(4, 1)], "the first four are taken");
    let next = one.fetch(1, &[(0, ACCEPT), (1, RELEASE), (2, REJECT)]).await;
    assert_eq!(next, [(1, 2)], "what was released comes again");
    assert_eq!(one.fetch(1, &[(1, ACCEPT), (3, RENEW)]).await, [(5, 1)]);
    drop((one, other));
    let mut third = Member::join(&node, "third").await;
    let mut left = Vec::new();
    while left.len() < 3 {
        left.extend(third.await_records(9).await);
    }
    left.sort_unstable();
    assert_eq!(
        left,
        [(3, 2), (4, 2), (5, 2)],
        "what they leave behind goes to others, and the delivery counts"
    );
    third.fetch(1, &[(3, ACCEPT), (5, ACCEPT)]).await;
    drop((third, client));
    node.stop().await;

    let (node, client) = start(directory.path()).await;
    await_leader(&client, TOPIC).await;
    produce(&client, 1).await;
    let mut last = Member::join(&node, "last").await;
    let mut left = Vec::new();
    while left.len() < 2 {
        left.extend(last.await_records(9).await);
    }
    assert_eq!(left.iter().map(|(offset, _)| *offset).collect::<Vec<_>>(), [4, 6]);
    drop((last, client));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_sets_the_start_offset_of_a_new_group() {
    let directory = tempfile::tempdir().unwrap();
    format(directory.path());
    let (node, client) = start(directory.path()).await;
    create(&client, TOPIC).await;
    locate(&client, 0, GROUP).await;
    produce(&client, 5).await;

    let partition = AlterShareGroupOffsetsRequestPartition::default().with_start_offset(3);
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(text(TOPIC))
        .with_partitions(vec![partition]);
    let request =
        AlterShareGroupOffsetsRequest::default().with_group_id(text(GROUP)).with_topics(vec![topic]);
    let altered = ask(&client, request, |response| response.error_code).await;
    assert_eq!(altered.responses[0].partitions[0].error_code, 0);

    let mut member = Member::join(&node, "one").await;
    let mut got = Vec::new();
    while got.len() < 2 {
        got.extend(member.await_records(9).await);
    }
    assert_eq!(got, [(3, 1), (4, 1)]);
    drop((member, client));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_with_a_later_leader_epoch_than_the_metadata_does_not_fence_the_leader_for_ever() {
    let directory = tempfile::tempdir().unwrap();
    format(directory.path());
    let (node, client) = start(directory.path()).await;
    create(&client, TOPIC).await;
    locate(&client, 0, GROUP).await;
    configure(&client).await;
    produce(&client, 6).await;

    let mut member = Member::join(&node, "first").await;
    // A restore from snapshots of different times leaves such a state.
    let partition = PartitionData::default().with_leader_epoch(200_000_000);
    let topic = ReadStateData::default().with_topic_id(member.topic_id).with_partitions(vec![partition]);
    let read = ReadShareGroupStateRequest::default().with_group_id(text(GROUP)).with_topics(vec![topic]);
    ask(&client, read, |response| response.results[0].partitions[0].error_code).await;

    member.retried = &[ResponseError::NotLeaderOrFollower];
    assert_eq!(member.await_records(1).await, [(0, 1)]);
    node.stop().await;
}
