//! Creates, describes, configures, reassigns and deletes topics, and deletes their records.

use std::collections::BTreeMap;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, CreatePartitionsRequest, CreateTopicsRequest,
    DeleteRecordsRequest, DeleteTopicsRequest, IncrementalAlterConfigsRequest, MetadataRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::{Change, Operator, OperatorError, check_error_code};

pub(super) const TIMEOUT_MS: i32 = 10_000;
const RESOURCE_TOPIC: i8 = 2;
const RESOURCE_BROKER: i8 = 4;
pub(super) const RESOURCE_GROUP: i8 = 32;
const OPERATION_SET: i8 = 0;

/// A topic to create.
#[derive(Clone, Debug)]
pub struct NewTopic {
    /// The topic name.
    pub name: String,
    /// The replicas of each partition, the preferred leader first.
    pub replicas: Vec<Vec<i32>>,
    /// The topic-level configs.
    pub configs: BTreeMap<String, String>,
}

impl NewTopic {
    /// A topic with these replicas for each partition.
    #[must_use]
    pub fn new(name: impl Into<String>, replicas: Vec<Vec<i32>>) -> Self {
        Self { name: name.into(), replicas, configs: BTreeMap::new() }
    }

    /// A topic with three partitions, one led by each node, three replicas and `min.insync.replicas=2`.
    #[must_use]
    pub fn on_three_nodes(name: impl Into<String>) -> Self {
        Self::spread(name, 3, 3).config("min.insync.replicas", 2)
    }

    /// A topic replicated to all `nodes`, with leaders assigned round-robin.
    #[must_use]
    pub fn spread(name: impl Into<String>, partitions: i32, nodes: i32) -> Self {
        let replicas = |partition| (partition..partition + nodes).map(|index| index % nodes + 1).collect();
        Self::new(name, (0..partitions).map(replicas).collect())
    }

    /// Sets a topic-level config.
    #[must_use]
    pub fn config(mut self, key: &str, value: impl ToString) -> Self {
        self.configs.insert(key.into(), value.to_string());
        self
    }
}

/// A partition as one broker's metadata shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionView {
    /// The partition index.
    pub partition: i32,
    /// The leader, if there is one.
    pub leader: Option<i32>,
    /// Every replica.
    pub replicas: Vec<i32>,
    /// The in-sync replicas.
    pub in_sync: Vec<i32>,
}

impl PartitionView {
    /// Whether the partition has a leader that is in the ISR. Checking `leader` alone is not enough: for an offline
    /// partition, Plimsoll reports the broker with the failed directory as the leader, outside the ISR, so that
    /// clients contact that broker and learn the cause.
    #[must_use]
    pub fn is_led(&self) -> bool {
        self.leader.is_some_and(|leader| self.in_sync.contains(&leader))
    }

    /// Whether the partition has a leader and every replica is in sync.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.is_led() && self.in_sync.len() == self.replicas.len()
    }

    /// Formats the partition's name and state for an error message.
    pub(crate) fn describe(&self, topic: &str) -> String {
        format!("{topic}-{} has {}", self.partition, self.state())
    }

    /// Its leader, replicas and ISR, for messages.
    pub(crate) fn state(&self) -> String {
        let leader = self.leader.map_or_else(|| "no leader".into(), |id| format!("leader {id}"));
        format!("{leader}, replicas {:?} and ISR {:?}", self.replicas, self.in_sync)
    }
}

impl From<MetadataResponsePartition> for PartitionView {
    fn from(partition: MetadataResponsePartition) -> Self {
        let ids = |ids: Vec<BrokerId>| ids.into_iter().map(|id| id.0).collect();
        Self {
            partition: partition.partition_index,
            leader: Some(partition.leader_id.0).filter(|id| *id >= 0),
            replicas: ids(partition.replica_nodes),
            in_sync: ids(partition.isr_nodes),
        }
    }
}

impl Operator {
    /// Creates a topic.
    ///
    /// # Errors
    /// When no broker responds or the cluster refuses.
    pub fn create_topic(&self, topic: &NewTopic) -> Result<(), OperatorError> {
        let change = Change::CreateTopic(topic.name.clone(), topic.configs.clone());
        self.journal.record(change, || self.request_creation(topic))
    }

    fn request_creation(&self, topic: &NewTopic) -> Result<(), OperatorError> {
        let assignments = (0..).zip(&topic.replicas).map(|(index, replicas)| {
            CreatableReplicaAssignment::default()
                .with_partition_index(index)
                .with_broker_ids(broker_ids(replicas))
        });
        let configs = topic.configs.iter().map(|(key, value)| {
            CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
        });
        let creatable = CreatableTopic::default()
            .with_name(name(&topic.name))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments(assignments.collect())
            .with_configs(configs.collect());
        let request = CreateTopicsRequest::default().with_topics(vec![creatable]).with_timeout_ms(TIMEOUT_MS);

        let (response, may_be_duplicate) = self.call_with_failover(&request, 7)?;
        for result in response.topics {
            if may_be_duplicate && result.error_code == ResponseError::TopicAlreadyExists.code() {
                continue;
            }
            check_error_code(
                || format!("creating topic {}", topic.name),
                result.error_code,
                result.error_message.as_deref(),
            )?;
        }
        Ok(())
    }

    /// Raises the number of a topic's partitions to `count`.
    pub(crate) fn create_partitions(&self, topic: &str, count: i32) -> Result<(), OperatorError> {
        let grown =
            CreatePartitionsTopic::default().with_name(name(topic)).with_count(count).with_assignments(None);
        let request = CreatePartitionsRequest::default().with_topics(vec![grown]).with_timeout_ms(TIMEOUT_MS);
        self.call_any(&request, 3)?.results.iter().try_for_each(|result| {
            check_error_code(
                || format!("adding partitions to {topic}"),
                result.error_code,
                result.error_message.as_deref(),
            )
        })
    }

    /// Deletes a topic.
    ///
    /// # Errors
    /// When no broker responds or the cluster refuses.
    pub fn delete_topic(&self, topic: &str) -> Result<(), OperatorError> {
        self.journal.record(Change::DeleteTopic(topic.into()), || self.request_deletion(topic))
    }

    fn request_deletion(&self, topic: &str) -> Result<(), OperatorError> {
        let request = DeleteTopicsRequest::default()
            .with_topics(vec![DeleteTopicState::default().with_name(Some(name(topic)))])
            .with_timeout_ms(TIMEOUT_MS);
        let (response, may_be_duplicate) = self.call_with_failover(&request, 6)?;
        for result in response.responses {
            if may_be_duplicate && result.error_code == ResponseError::UnknownTopicOrPartition.code() {
                continue;
            }
            check_error_code(
                || format!("deleting topic {topic}"),
                result.error_code,
                result.error_message.as_deref(),
            )?;
        }
        Ok(())
    }

    /// The partitions of a topic, or `None` if the topic is unknown.
    ///
    /// # Errors
    /// When no broker responds or the cluster refuses.
    pub fn partitions(&self, topic: &str) -> Result<Option<Vec<PartitionView>>, OperatorError> {
        let request = MetadataRequest::default()
            .with_topics(Some(vec![MetadataRequestTopic::default().with_name(Some(name(topic)))]))
            .with_allow_auto_topic_creation(false);
        let Some(found) = self.call_any(&request, 12)?.topics.into_iter().next() else { return Ok(None) };
        if found.error_code == ResponseError::UnknownTopicOrPartition.code() {
            return Ok(None);
        }
        check_error_code(|| format!("describing topic {topic}"), found.error_code, None)?;
        let mut partitions: Vec<_> = found.partitions.into_iter().map(PartitionView::from).collect();
        partitions.sort_by_key(|partition| partition.partition);
        Ok(Some(partitions))
    }

    /// The number of live brokers that `node` reports.
    ///
    /// # Errors
    /// When that broker does not respond.
    pub fn brokers_known_to(&self, node: i32) -> Result<usize, OperatorError> {
        let request = MetadataRequest::default().with_topics(Some(Vec::new()));
        Ok(self.call_node(node, &request, 12)?.brokers.len())
    }

    /// The leader of every partition of the cluster, by `topic-partition`.
    ///
    /// # Errors
    /// When no broker responds.
    pub fn leaders(&self) -> Result<BTreeMap<String, Option<i32>>, OperatorError> {
        let leaders = self.all_partitions()?.into_iter().map(|(topic, partition)| {
            (format!("{topic}-{}", partition.partition), partition.leader.filter(|_| partition.is_led()))
        });
        Ok(leaders.collect())
    }

    /// Every partition of the cluster, with the name of its topic.
    pub(crate) fn all_partitions(&self) -> Result<Vec<(String, PartitionView)>, OperatorError> {
        let topics = self.call_any(&MetadataRequest::default().with_topics(None), 12)?.topics;
        let partitions = topics.into_iter().flat_map(|topic| {
            let name = topic.name.unwrap_or_default();
            topic.partitions.into_iter().map(move |partition| (name.as_str().to_owned(), partition.into()))
        });
        Ok(partitions.collect())
    }

    /// Sets properties of a topic.
    ///
    /// # Errors
    /// When no broker responds or the cluster refuses.
    pub fn configure_topic(&self, topic: &str, configs: &[(&str, &str)]) -> Result<(), OperatorError> {
        let change = Change::ConfigureTopic(topic.into(), owned(configs));
        self.journal.record(change, || self.configure(RESOURCE_TOPIC, topic, configs))
    }

    /// Sets dynamic configs on broker `node`, or sets the cluster-wide defaults if `node` is `None`.
    pub(crate) fn configure_brokers(
        &self,
        node: Option<i32>,
        configs: &[(&str, &str)],
    ) -> Result<(), OperatorError> {
        // Send a change to one broker's configs only to that broker, as Kafka requires. Any broker accepts a change
        // to the cluster-wide defaults.
        let brokers = self.brokers.iter().filter(|(id, _)| node.is_none_or(|node| node == *id));
        let name = node.map(|id| id.to_string()).unwrap_or_default();
        self.journal.record(Change::ConfigureBrokers(node, owned(configs)), || {
            Self::new(brokers.copied().collect()).configure(RESOURCE_BROKER, &name, configs)
        })
    }

    pub(super) fn configure(
        &self,
        resource_type: i8,
        name: &str,
        configs: &[(&str, &str)],
    ) -> Result<(), OperatorError> {
        let kind = match resource_type {
            RESOURCE_TOPIC => "topic",
            RESOURCE_GROUP => "group",
            _ => "broker",
        };
        let configs = configs.iter().map(|(key, value)| {
            AlterableConfig::default()
                .with_name(text(key))
                .with_config_operation(OPERATION_SET)
                .with_value(Some(text(value)))
        });
        let resource = AlterConfigsResource::default()
            .with_resource_type(resource_type)
            .with_resource_name(text(name))
            .with_configs(configs.collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);

        for result in self.call_any(&request, 1)?.responses {
            check_error_code(
                || format!("configuring {kind} {name}"),
                result.error_code,
                result.error_message.as_deref(),
            )?;
        }
        Ok(())
    }

    /// Starts a partition reassignment, without waiting for it to complete.
    ///
    /// # Errors
    /// When no broker responds or the cluster refuses.
    pub fn reassign(&self, topic: &str, partition: i32, replicas: &[i32]) -> Result<(), OperatorError> {
        let moved = ReassignablePartition::default()
            .with_partition_index(partition)
            .with_replicas(Some(broker_ids(replicas)));
        let request =
            AlterPartitionReassignmentsRequest::default().with_timeout_ms(TIMEOUT_MS).with_topics(vec![
                ReassignableTopic::default().with_name(name(topic)).with_partitions(vec![moved]),
            ]);
        let response = self.call_any(&request, 0)?;
        let what = || format!("reassigning {topic}-{partition}");
        check_error_code(what, response.error_code, response.error_message.as_deref())?;
        for result in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            check_error_code(what, result.error_code, result.error_message.as_deref())?;
        }
        Ok(())
    }

    /// Makes the records of a partition before `offset` unreadable.
    ///
    /// # Errors
    /// When the partition has no leader, the leader does not respond, or it refuses.
    pub fn delete_records(&self, topic: &str, partition: i32, offset: i64) -> Result<(), OperatorError> {
        let what = || format!("deleting the records of {topic}-{partition} before {offset}");
        let leader = self
            .partitions(topic)?
            .and_then(|partitions| partitions.into_iter().find(|found| found.partition == partition)?.leader);
        let Some(leader) = leader else {
            return check_error_code(what, ResponseError::LeaderNotAvailable.code(), None);
        };
        let bounds = DeleteRecordsPartition::default().with_partition_index(partition).with_offset(offset);
        let request = DeleteRecordsRequest::default().with_timeout_ms(TIMEOUT_MS).with_topics(vec![
            DeleteRecordsTopic::default().with_name(name(topic)).with_partitions(vec![bounds]),
        ]);
        self.journal.record(Change::DeleteRecords { topic: topic.into(), partition, offset }, || {
            let mut results =
                self.call_node(leader, &request, 2)?.topics.into_iter().flat_map(|topic| topic.partitions);
            results.try_for_each(|result| check_error_code(what, result.error_code, None))
        })
    }
}

fn owned(configs: &[(&str, &str)]) -> BTreeMap<String, String> {
    configs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect()
}

pub(super) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub(super) fn name(topic: &str) -> TopicName {
    TopicName(text(topic))
}

fn broker_ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().map(|id| BrokerId(*id)).collect()
}
