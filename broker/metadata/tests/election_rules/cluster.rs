//! A controller with four brokers and one partition.

use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::*;
use metadata::controller::{
    self, Draft, LOG_REPORT_FEATURE, LogEnd, LogHistory, LogReport, LogState, Rules, Sessions,
};
use metadata::image::ConfigResource;
use metadata::{MetadataImage, PartitionImage, SUPPORTED_FEATURES};
use uuid::Uuid;
use wire::ids::{BrokerEpoch, BrokerId, DirectoryId, LeaderEpoch, Offset, TopicId};

pub(crate) const MIN_ISR: &str = "min.insync.replicas";
pub(crate) const TOPIC: (i8, &str) = (2, "t");
pub(crate) const ALL_BROKERS: (i8, &str) = (4, "");
const SESSION_TIMEOUT: Duration = Duration::from_secs(9);

/// A properties file with `min.insync.replicas=2`.
struct Properties;

impl Rules for Properties {
    fn check(&self, _: &ConfigResource, _: &str, _: &str) -> Result<(), String> {
        Ok(())
    }

    fn topic_config(&self, image: &MetadataImage, topic: &str, key: &str) -> Option<String> {
        let own = image.config(&ConfigResource::Topic(topic.into()), key);
        own.or((key == MIN_ISR).then_some("2")).map(str::to_owned)
    }

    fn default(&self, _: &ConfigResource, _: &str) -> Option<String> {
        None
    }

    fn topic_size(&self) -> (i32, i16) {
        (1, 1)
    }
}

#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) image: MetadataImage,
    /// If set, newly registered brokers behave like Apache Kafka's: they do not report missing logs or log end
    /// offsets.
    pub(crate) has_kafka_brokers: bool,
    pub(crate) now: Duration,
    end: Offset,
    sessions: Sessions,
}

pub(crate) fn directory(number: i32) -> DirectoryId {
    DirectoryId(Uuid::from_u128(1000 + u128::from(number.unsigned_abs())))
}

pub(crate) fn ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|broker| broker.0).collect()
}

pub(crate) fn ends_at(epoch: i32, offset: i64) -> LogState {
    LogState::Open(LogEnd { epoch: LeaderEpoch(epoch), offset: Offset(offset) })
}

fn wire_ids(brokers: &[i32]) -> Vec<kafka_protocol::messages::BrokerId> {
    brokers.iter().copied().map(Into::into).collect()
}

fn result(error_code: i16) -> Result<(), ResponseError> {
    ResponseError::try_from_code(error_code).map_or(Ok(()), Err)
}

impl Cluster {
    pub(crate) fn new(replicas: &[i32]) -> Self {
        use create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
        let sessions = Sessions::new(SESSION_TIMEOUT);
        let mut cluster = Self {
            image: MetadataImage::default(),
            has_kafka_brokers: false,
            now: Duration::ZERO,
            end: Offset(0),
            sessions,
        };
        cluster.decide(controller::bootstrap);
        (1..=4).for_each(|id| cluster.start_unclean(id));
        let topic = CreatableTopic::default()
            .with_name(TopicName("t".into()))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments(vec![
                CreatableReplicaAssignment::default().with_broker_ids(wire_ids(replicas)),
            ]);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        cluster.decide(|draft| controller::create_topics(draft, request));
        cluster
    }

    pub(crate) fn decide<A>(&mut self, decide: impl FnOnce(&mut Draft<'_>) -> A) -> A {
        let mut draft = Draft::new(self.image.clone(), self.end, &mut self.sessions, &Properties, self.now);
        let response = decide(&mut draft);
        (self.image, self.end) = (draft.image().clone(), draft.next_offset());
        response
    }

    fn topic(&self) -> TopicId {
        self.image.topic("t").unwrap().id
    }

    pub(crate) fn partition(&self) -> &PartitionImage {
        self.image.partition(self.topic(), 0).unwrap()
    }

    pub(crate) fn leader(&self) -> Option<i32> {
        self.partition().leader.map(|leader| leader.0)
    }

    pub(crate) fn epoch(&self, id: i32) -> BrokerEpoch {
        self.image.broker(BrokerId(id)).unwrap().epoch
    }

    /// Ends the sessions of brokers, in this order.
    pub(crate) fn stop(&mut self, brokers: &[i32]) {
        for &id in brokers {
            let epoch = self.epoch(id);
            self.decide(|draft| draft.fence_dead(BrokerId(id), epoch));
        }
    }

    /// Makes another controller active, which inherits the sessions of the unfenced brokers.
    pub(crate) fn fail_over(&mut self) {
        self.sessions.inherit(&self.image, self.now);
    }

    /// Lets every session expire at once.
    pub(crate) fn expire(&mut self) {
        self.now += SESSION_TIMEOUT;
        self.decide(|draft| draft.fence_expired());
    }

    pub(crate) fn register(
        &mut self,
        id: i32,
        is_clean: bool,
        directories: &[DirectoryId],
    ) -> Result<BrokerEpoch, ResponseError> {
        let extension = (!self.has_kafka_brokers).then_some((LOG_REPORT_FEATURE, 0..=1));
        let features = SUPPORTED_FEATURES.iter().cloned().chain(extension).map(|(name, levels)| {
            broker_registration_request::Feature::default()
                .with_name(name.into())
                .with_max_supported_version(*levels.end())
        });
        let request = BrokerRegistrationRequest::default()
            .with_broker_id(id.into())
            .with_incarnation_id(controller::incarnation_id(directories[0].0.as_bytes(), rand::random()))
            .with_features(features.collect())
            .with_log_dirs(directories.iter().map(|directory| directory.0).collect())
            .with_previous_broker_epoch(if is_clean { self.epoch(id).0 } else { -1 });
        self.decide(|draft| controller::register(draft, request)).map_err(|refusal| refusal.error)
    }

    pub(crate) fn unfence(&mut self, id: i32) {
        let request = BrokerHeartbeatRequest::default()
            .with_broker_id(id.into())
            .with_broker_epoch(self.epoch(id).0)
            .with_current_metadata_offset(self.end.0);
        self.decide(|draft| controller::heartbeat(draft, &request)).unwrap();
    }

    pub(crate) fn start_clean(&mut self, id: i32) {
        self.register(id, true, &[directory(id)]).unwrap();
        self.unfence(id);
    }

    pub(crate) fn start_unclean(&mut self, id: i32) {
        self.register(id, false, &[directory(id)]).unwrap();
        self.unfence(id);
    }

    pub(crate) fn report_request(&self, id: i32, state: LogState) -> AssignReplicasToDirsRequest {
        let report = LogReport {
            topic: self.topic(),
            partition: 0,
            leader_epoch: self.partition().leader_epoch,
            state,
        };
        LogReport::request(BrokerId(id), self.epoch(id), vec![report])
    }

    pub(crate) fn report(&mut self, id: i32, state: LogState) {
        let request = self.report_request(id, state);
        self.decide(|draft| controller::assign_replicas(draft, request)).unwrap();
    }

    /// Reports a log that starts at `start`, and whose records were written in these epochs.
    pub(crate) fn report_log(&mut self, id: i32, start: i64, records: &[i32]) {
        self.report_committed(id, start, records, 0);
    }

    /// The same, for a log with a high watermark.
    pub(crate) fn report_committed(&mut self, id: i32, start: i64, records: &[i32], high_watermark: usize) {
        let epoch = LeaderEpoch(*records[..high_watermark].last().unwrap_or(&-1));
        let committed = LogEnd { epoch, offset: Offset(high_watermark as i64) };
        let mut epochs: Vec<_> = records.iter().copied().map(LeaderEpoch).zip((0..).map(Offset)).collect();
        epochs.dedup_by_key(|(epoch, _)| *epoch);
        let report = self.report_request(id, ends_at(*records.last().unwrap_or(&-1), records.len() as i64));
        let history = LogHistory::new(self.topic(), 0, Offset(start), &epochs).with_committed(committed);
        let request = LogHistory::attach(vec![history], report);
        self.decide(|draft| controller::assign_replicas(draft, request)).unwrap();
    }

    pub(crate) fn assign(&mut self, id: i32, directory: DirectoryId) {
        use assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
        let topic = TopicData::default()
            .with_topic_id(self.topic().0)
            .with_partitions(vec![PartitionData::default()]);
        let request = AssignReplicasToDirsRequest::default()
            .with_broker_id(id.into())
            .with_broker_epoch(self.epoch(id).0)
            .with_directories(vec![DirectoryData::default().with_id(directory.0).with_topics(vec![topic])]);
        self.decide(|draft| controller::assign_replicas(draft, request)).unwrap();
    }

    pub(crate) fn proposal(&self, isr: &[i32]) -> alter_partition_request::PartitionData {
        alter_partition_request::PartitionData::default()
            .with_leader_epoch(self.partition().leader_epoch.0)
            .with_partition_epoch(self.partition().partition_epoch)
            .with_new_isr(wire_ids(isr))
    }

    pub(crate) fn propose(
        &mut self,
        proposal: alter_partition_request::PartitionData,
    ) -> Result<(), ResponseError> {
        let leader = self.leader().unwrap();
        let topic = alter_partition_request::TopicData::default()
            .with_topic_id(self.topic().0)
            .with_partitions(vec![proposal]);
        let request = AlterPartitionRequest::default()
            .with_broker_id(leader.into())
            .with_broker_epoch(self.epoch(leader).0)
            .with_topics(vec![topic]);
        let response = self.decide(|draft| controller::alter_partition(draft, request)).unwrap();
        result(response.topics[0].partitions[0].error_code)
    }

    pub(crate) fn set_isr(&mut self, isr: &[i32]) -> Result<(), ResponseError> {
        self.propose(self.proposal(isr))
    }

    pub(crate) fn configure(
        &mut self,
        (kind, name): (i8, &'static str),
        key: &'static str,
        value: Option<&'static str>,
    ) -> Result<(), ResponseError> {
        use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
        let config = AlterableConfig::default()
            .with_name(key.into())
            .with_config_operation(value.is_none().into())
            .with_value(value.map(Into::into));
        let resource = AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(name.into())
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        result(
            self.decide(|draft| controller::incremental_alter_configs(draft, request)).responses[0]
                .error_code,
        )
    }

    pub(crate) fn reassign(&mut self, target: Option<&[i32]>, may_resize: bool) -> Result<(), ResponseError> {
        use alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
        let partition = ReassignablePartition::default().with_replicas(target.map(wire_ids));
        let topic =
            ReassignableTopic::default().with_name(TopicName("t".into())).with_partitions(vec![partition]);
        let request = AlterPartitionReassignmentsRequest::default()
            .with_allow_replication_factor_change(may_resize)
            .with_topics(vec![topic]);
        let response = self.decide(|draft| controller::alter_reassignments(draft, request));
        result(response.responses[0].partitions[0].error_code)
    }

    pub(crate) fn elect(&mut self, election_type: i8) -> Result<(), ResponseError> {
        let request =
            ElectLeadersRequest::default().with_election_type(election_type).with_topic_partitions(None);
        let response = self.decide(|draft| controller::elect_leaders(draft, request));
        result(response.error_code)?;
        result(response.replica_election_results[0].partition_result[0].error_code)
    }
}
