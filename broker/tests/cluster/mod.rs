//! An in-process test cluster. Each broker's log directory is on its own quota-limited filesystem, so that a test can
//! fill it.

use std::collections::HashMap;

use crate::wait;
pub(crate) use crate::wait::until;
use broker::config::Properties;
use broker::node::Node;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::AlterPartitionReassignmentsRequest;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest, FetchRequest,
    IncrementalAlterConfigsRequest, MetadataRequest, ProduceRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use quotafs::QuotaDir;
use storage::MetaProperties;
use tokio::runtime::Runtime;
use wire::batch::{BatchBuilder, Batches};
use wire::client::Client;
use wire::ids::{BrokerId, DirectoryId, Offset, random_uuid, uuid_to_string};

const MIB: u64 = 1 << 20;
/// The default disk quota, large enough that no test fills the disk unintentionally.
const ROOMY: u64 = 512 * MIB;

/// One broker of the test cluster. The first broker is also the controller.
pub(crate) struct Member {
    pub(crate) id: i32,
    pub(crate) disk: QuotaDir,
    node: Option<Node>,
    /// Its additional properties.
    extra: Properties,
}

/// A cluster of in-process brokers.
pub(crate) struct Cluster {
    pub(crate) members: Vec<Member>,
    pub(crate) controller: String,
}

/// The error of a produce request.
#[derive(Debug)]
pub(crate) struct Refused {
    pub(crate) error: ResponseError,
    pub(crate) message: String,
}

impl Cluster {
    pub(crate) async fn start(brokers: i32) -> Self {
        Self::start_with(brokers, |_| Vec::new()).await
    }

    /// Starts brokers, each with its `extra` properties.
    pub(crate) async fn start_with(brokers: i32, extra: impl Fn(i32) -> Vec<(&'static str, String)>) -> Self {
        let cluster_id = uuid_to_string(random_uuid());
        let mut cluster = Self { members: Vec::new(), controller: String::new() };
        for id in 1..=brokers {
            cluster.add_member(id, &cluster_id, extra(id)).await;
        }
        cluster
    }

    /// Formats a disk and starts a broker on it.
    pub(crate) async fn add_member(&mut self, id: i32, cluster_id: &str, extra: Vec<(&'static str, String)>) {
        self.add_member_on(QuotaDir::builder().quota(ROOMY).build().unwrap(), id, cluster_id, extra).await;
    }

    /// Starts a single broker on `disk`.
    pub(crate) async fn start_on(disk: QuotaDir, extra: Vec<(&'static str, String)>) -> Self {
        let mut cluster = Self { members: Vec::new(), controller: String::new() };
        cluster.add_member_on(disk, 1, &uuid_to_string(random_uuid()), extra).await;
        cluster
    }

    async fn add_member_on(
        &mut self,
        disk: QuotaDir,
        id: i32,
        cluster_id: &str,
        extra: Vec<(&'static str, String)>,
    ) {
        let (cluster_id, directory_id) = (cluster_id.to_owned(), Some(DirectoryId::random()));
        MetaProperties { cluster_id, node_id: BrokerId(id), directory_id }.write(disk.path()).unwrap();
        let extra = extra.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        self.members.push(Member { id, disk, node: None, extra });
        self.start_member(id).await;
    }

    /// The cluster id.
    pub(crate) fn id(&self) -> String {
        MetaProperties::read(self.members[0].disk.path()).unwrap().unwrap().cluster_id
    }

    /// The address of a running member's client listener.
    pub(crate) fn address(&self, id: i32) -> std::net::SocketAddr {
        let member = self.members.iter().find(|member| member.id == id).unwrap();
        member.node.as_ref().unwrap().addresses()[0].1
    }

    pub(crate) fn member(&mut self, id: i32) -> &mut Member {
        self.members.iter_mut().find(|member| member.id == id).unwrap()
    }

    /// Starts a stopped member.
    pub(crate) async fn start_member(&mut self, id: i32) {
        let node = Node::start(self.properties(id)).await.unwrap();
        if id == 1 {
            let address = node.addresses().iter().find(|(name, _)| name == "CONTROLLER").unwrap().1;
            self.controller = address.to_string();
        }
        self.member(id).node = Some(node);
    }

    fn properties(&mut self, id: i32) -> Properties {
        let controller = self.controller.clone();
        let member = self.member(id);
        let mut properties = properties(id, &member.disk, &controller);
        properties.extend(member.extra.clone());
        properties
    }

    /// Starts a stopped member on its own runtime. Shutting that down simulates a kill: all tasks stop and
    /// all connections close.
    pub(crate) async fn start_mortal_member(&mut self, id: i32) -> Runtime {
        let properties = self.properties(id);
        let start = move || {
            let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
            (runtime.block_on(Node::start(properties)).unwrap(), runtime)
        };
        let (node, runtime) = tokio::task::spawn_blocking(start).await.unwrap();
        self.member(id).node = Some(node);
        runtime
    }

    /// Drops the handle of a killed member.
    pub(crate) fn bury(&mut self, id: i32) {
        self.member(id).node = None;
    }

    /// Shuts a member down cleanly.
    pub(crate) async fn stop_member(&mut self, id: i32) {
        self.member(id).node.take().unwrap().stop().await;
    }

    pub(crate) async fn stop(mut self) {
        for member in self.members.iter_mut().rev() {
            if let Some(node) = member.node.take() {
                node.stop().await;
            }
        }
    }

    /// Runs a command against a broker. Returns its output, or its error output if it fails.
    pub(crate) async fn plimsoll(&self, broker: i32, arguments: &[&str]) -> Result<String, String> {
        let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_plimsoll"));
        command.args(arguments).args(["--broker", &self.address(broker).to_string()]);
        let output = command.output().await.unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }

    /// The paths of a broker's stray logs.
    pub(crate) async fn strays(&self, broker: i32) -> Vec<String> {
        let report = self.plimsoll(broker, &["log-dirs", "--json"]).await.unwrap();
        let report: serde_json::Value = serde_json::from_str(&report).unwrap();
        let strays = report["strays"].as_array().unwrap();
        strays.iter().map(|stray| stray["path"].as_str().unwrap().to_owned()).collect()
    }

    /// Reassigns a topic's only partition, and waits until that is complete.
    pub(crate) async fn reassign(&self, topic: &str, replicas: &[i32]) {
        let ids: Vec<_> = replicas.iter().map(|id| (*id).into()).collect();
        let partitions = vec![ReassignablePartition::default().with_replicas(Some(ids.clone()))];
        let topics =
            vec![ReassignableTopic::default().with_name(topic_name(topic)).with_partitions(partitions)];
        let request =
            AlterPartitionReassignmentsRequest::default().with_topics(topics).with_timeout_ms(30_000);
        let response = self.client(1).await.call(request).await.unwrap();
        assert_eq!(response.responses[0].partitions[0].error_code, 0, "{response:?}");
        let is_done =
            |it: &MetadataResponsePartition| it.replica_nodes == ids && it.isr_nodes.len() == ids.len();
        self.until_partition("the reassignment is complete", topic, is_done).await;
    }

    /// Connects to a member.
    pub(crate) async fn client(&self, id: i32) -> Client {
        Client::connect(self.address(id), "test").await.unwrap()
    }

    async fn any_client(&self) -> Client {
        let running = self.members.iter().find(|member| member.node.is_some()).unwrap();
        self.client(running.id).await
    }

    pub(crate) async fn create_topic(&self, name: &str, replicas: i16) {
        let topic = CreatableTopic::default().with_num_partitions(1).with_replication_factor(replicas);
        self.create(topic.with_name(topic_name(name))).await;
    }

    /// Creates a topic with one replica and these configs.
    pub(crate) async fn create_topic_with(&self, name: &str, configs: &[(&'static str, &'static str)]) {
        let config = |(key, value): &(&'static str, &'static str)| {
            CreatableTopicConfig::default().with_name((*key).into()).with_value(Some((*value).into()))
        };
        let topic = CreatableTopic::default().with_num_partitions(1).with_replication_factor(1);
        self.create(topic.with_name(topic_name(name)).with_configs(configs.iter().map(config).collect()))
            .await;
    }

    /// Creates a topic on these brokers, led by the first.
    pub(crate) async fn create_topic_on(&self, name: &str, replicas: &[i32]) {
        self.create_partitions_on(name, &[replicas]).await;
    }

    pub(crate) async fn create_partitions_on(&self, name: &str, partitions: &[&[i32]]) {
        let assignments = partitions.iter().zip(0..).map(|(replicas, index)| {
            let replicas = replicas.iter().map(|id| (*id).into()).collect();
            CreatableReplicaAssignment::default().with_partition_index(index).with_broker_ids(replicas)
        });
        let topic = CreatableTopic::default().with_num_partitions(-1).with_replication_factor(-1);
        self.create(topic.with_name(topic_name(name)).with_assignments(assignments.collect())).await;
    }

    async fn create(&self, topic: CreatableTopic) {
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
        let response = self.any_client().await.call(request).await.unwrap();
        assert_eq!(response.topics[0].error_code, 0, "{response:?}");
    }

    /// Sets a config of a resource, given as its type and name.
    pub(crate) async fn configure(&self, (kind, name): (i8, &str), key: &str, value: &str) {
        let config = AlterableConfig::default()
            .with_name(key.to_owned().into())
            .with_value(Some(value.to_owned().into()));
        let resource = AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(name.to_owned().into())
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let response = self.client(1).await.call(request).await.unwrap();
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    }

    /// Deletes a topic by sending DeleteTopics to broker `via`.
    pub(crate) async fn delete_topic(&self, name: &str, via: i32) {
        let topic = DeleteTopicState::default().with_name(Some(topic_name(name)));
        let request = DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
        let response = self.client(via).await.call(request).await.unwrap();
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    }

    /// Deletes all records of a topic's only partition.
    pub(crate) async fn delete_records(&self, topic: &str) {
        let all = DeleteRecordsPartition::default().with_offset(-1);
        let all = DeleteRecordsTopic::default().with_name(topic_name(topic)).with_partitions(vec![all]);
        let request = DeleteRecordsRequest::default().with_topics(vec![all]).with_timeout_ms(60_000);
        until("the records are deleted", async || {
            let leader = self.partition(topic, 1).await.map_or(-1, |partition| partition.leader_id.0);
            if leader < 0 {
                return false;
            }
            let response = self.client(leader).await.call(request.clone()).await.unwrap();
            response.topics[0].partitions[0].error_code == 0
        })
        .await;
    }

    /// Fetches the metadata of a topic's only partition from broker `via`.
    pub(crate) async fn partition(&self, topic: &str, via: i32) -> Option<MetadataResponsePartition> {
        let asked = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
        let request = MetadataRequest::default().with_topics(Some(vec![asked]));
        let mut response = self.client(via).await.call(request).await.unwrap();
        response.topics.pop()?.partitions.pop()
    }

    /// Waits until a topic's only partition is as `wanted`.
    pub(crate) async fn until_partition(
        &self,
        what: &str,
        topic: &str,
        wanted: impl Fn(&MetadataResponsePartition) -> bool,
    ) {
        until(what, async || self.partition(topic, 1).await.is_some_and(|partition| wanted(&partition)))
            .await;
    }

    /// Sends one batch of about `bytes` to the leader; returns its offset.
    pub(crate) async fn produce(&self, topic: &str, value: &str, bytes: usize) -> Result<i64, Refused> {
        self.produce_with_acks(topic, value, bytes, -1).await
    }

    pub(crate) async fn produce_with_acks(
        &self,
        topic: &str,
        value: &str,
        bytes: usize,
        acks: i16,
    ) -> Result<i64, Refused> {
        let via = self.members.iter().find(|member| member.node.is_some()).unwrap().id;
        let refused = |error, message| Refused { error, message };
        let partition = self.partition(topic, via).await;
        let leader = partition.map_or(-1, |partition| partition.leader_id.0);
        let runs = self.members.iter().any(|member| member.id == leader && member.node.is_some());
        if !runs {
            return Err(refused(ResponseError::LeaderNotAvailable, String::new()));
        }
        let mut batch = BatchBuilder::new(Offset(0));
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
        batch.append(now, Some(value.as_bytes()), Some(&vec![b'x'; bytes]));
        let data = PartitionProduceData::default().with_records(Some(batch.build()));
        let data = TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(vec![data]);
        let request =
            ProduceRequest::default().with_acks(acks).with_timeout_ms(10_000).with_topic_data(vec![data]);
        let mut response = self.client(leader).await.call_at(request, 11).await.unwrap();
        let answer = response.responses.remove(0).partition_responses.remove(0);
        match ResponseError::try_from_code(answer.error_code) {
            None => Ok(answer.base_offset),
            Some(error) => {
                Err(refused(error, answer.error_message.map(|text| text.to_string()).unwrap_or_default()))
            }
        }
    }

    /// Like [`produce`](Self::produce), but waits until the partition's new leader is ready to serve. Use it after a
    /// restart or an election.
    pub(crate) async fn produce_to_new_leader(
        &self,
        topic: &str,
        value: &str,
        bytes: usize,
    ) -> Result<i64, Refused> {
        const NO_LEADER: [ResponseError; 2] =
            [ResponseError::LeaderNotAvailable, ResponseError::NotLeaderOrFollower];
        wait::until_some("a leader responds", async || match self.produce(topic, value, bytes).await {
            Err(refused) if NO_LEADER.contains(&refused.error) => None,
            result => Some(result),
        })
        .await
    }

    /// Sends a batch again and again, as a producer does, until it is accepted.
    pub(crate) async fn produce_until_accepted(&self, topic: &str, value: &str, bytes: usize) {
        until(&format!("{value} is accepted"), async || match self.produce(topic, value, bytes).await {
            Ok(_) => true,
            Err(refused) => {
                assert!(refused.error.is_retriable(), "{refused:?}");
                false
            }
        })
        .await;
    }

    /// The log start offset of a topic's only partition on the member `via`; `None` if it does not serve it.
    pub(crate) async fn log_start(&self, topic: &str, via: i32) -> Option<i64> {
        let answer = fetch(&self.client(via).await, topic, 1).await;
        (answer.error_code == 0).then_some(answer.log_start_offset)
    }

    /// The high watermark of a topic's only partition on the member `via`, if it serves it.
    pub(crate) async fn high_watermark(&self, topic: &str, via: i32) -> Option<i64> {
        let answer = fetch(&self.client(via).await, topic, 0).await;
        (answer.error_code == 0).then_some(answer.high_watermark)
    }

    /// Fetches from the partition's leader, retrying while there is none, as when its disk has just filled up.
    async fn fetch_from_leader(&self, topic: &str, from: i64) -> PartitionData {
        const NOT_NOW: [ResponseError; 2] =
            [ResponseError::KafkaStorageError, ResponseError::NotLeaderOrFollower];
        let mut answer = PartitionData::default();
        until("a leader serves the partition", async || {
            let leader = self.partition(topic, self.members[0].id).await.map_or(-1, |it| it.leader_id.0);
            if leader < 0 {
                return false;
            }
            answer = fetch(&self.client(leader).await, topic, from).await;
            NOT_NOW.iter().all(|error| error.code() != answer.error_code)
        })
        .await;
        assert_eq!(answer.error_code, 0, "{answer:?}");
        answer
    }

    /// The keys of all records of a topic's only partition, as its leader has them. Consecutive duplicates
    /// count once, because these producers retry without idempotence.
    pub(crate) async fn read_all(&self, topic: &str) -> Vec<String> {
        let (mut next, mut keys) = (0, Vec::new());
        loop {
            let answer = self.fetch_from_leader(topic, next).await;
            for batch in Batches::new(answer.records.unwrap_or_default()) {
                let batch = batch.unwrap();
                let records = batch.records(usize::MAX).unwrap();
                keys.extend(
                    records.iter().map(|it| String::from_utf8(it.key.clone().unwrap().to_vec()).unwrap()),
                );
                next = batch.header.next_offset().0;
            }
            if next >= answer.high_watermark {
                keys.dedup();
                return keys;
            }
        }
    }
}

impl Member {
    /// Sets a property for the next start.
    pub(crate) fn set(&mut self, key: &str, value: String) {
        self.extra.insert(key.to_owned(), value);
    }

    /// Sets the broker's disk quota so that only `bytes` remain free.
    pub(crate) fn leave_free(&self, bytes: u64) {
        let used = self.disk.status().unwrap().mount.used_bytes;
        self.disk.set_quota(used + bytes).unwrap();
    }

    /// Resets the broker's disk quota to the default.
    pub(crate) fn enlarge(&self) {
        self.disk.set_quota(ROOMY).unwrap();
    }
}

pub(crate) async fn fetch(client: &Client, topic: &str, from: i64) -> PartitionData {
    fetch_at(client, fetch_request(topic, from), 11).await
}

pub(crate) async fn fetch_at(client: &Client, request: FetchRequest, version: i16) -> PartitionData {
    let mut response = client.call_at(request, version).await.unwrap();
    response.responses.pop().expect("the response has the topic").partitions.remove(0)
}

pub(crate) fn fetch_request(topic: &str, from: i64) -> FetchRequest {
    let wanted = FetchPartition::default()
        .with_fetch_offset(from)
        .with_partition_max_bytes(16 << 20)
        .with_current_leader_epoch(-1)
        .with_last_fetched_epoch(-1);
    let wanted = FetchTopic::default().with_topic(topic_name(topic)).with_partitions(vec![wanted]);
    FetchRequest::default().with_max_bytes(16 << 20).with_session_epoch(-1).with_topics(vec![wanted])
}

fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}

fn properties(id: i32, disk: &QuotaDir, controller: &str) -> Properties {
    let (id, directory) = (id.to_string(), disk.path().display().to_string());
    let mut properties = HashMap::from([
        ("node.id", id.as_str()),
        ("process.roles", "broker"),
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("controller.listener.names", "CONTROLLER"),
        ("controller.quorum.bootstrap.servers", controller),
        ("log.dirs", &directory),
        ("log.dir.ballast.bytes", "1048576"),
        ("broker.heartbeat.interval.ms", "500"),
    ]);
    if id == "1" {
        properties.insert("process.roles", "broker,controller");
        properties.insert("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0");
        properties.remove("controller.quorum.bootstrap.servers");
        properties.insert("controller.quorum.voters", "1@127.0.0.1:0");
    }
    properties.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}
