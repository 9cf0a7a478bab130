//! Registers a topic whose logs are already on the brokers, after its metadata was lost.

use bytes::Buf as _;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use uuid::Uuid;
use wire::ids::{BrokerId, DirectoryId, LeaderEpoch, TopicId, TopicName};
use wire::records::metadata::{PartitionRecord, TopicRecord};

use super::draft::{ApiError, Draft};
use super::topic_names::check_name;
use crate::image::{BrokerImage, ConfigResource};

/// The tag of the `CreateTopics` tagged field that carries an [`Adoption`]. It is far above Kafka's own tags to avoid
/// collisions.
const TAG: i32 = 10_000;

/// A Plimsoll extension to `CreateTopics` that recreates a topic's metadata with its original topic id, so that
/// brokers keep their existing logs. Each assignment must list the replica with the most complete log first, because
/// it becomes the only ISR member. If a topic with this id already exists, the assigned partitions are added to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Adoption {
    /// The topic id in the logs' `partition.metadata`.
    pub topic_id: TopicId,
    /// A leader epoch above every epoch in the logs. The partitions start in a later one.
    pub leader_epoch: LeaderEpoch,
}

impl Adoption {
    /// Adds the extension to a topic of a request. Apache Kafka's controllers ignore it.
    #[must_use]
    pub fn attach(self, topic: CreatableTopic) -> CreatableTopic {
        let value = [self.topic_id.0.as_bytes().as_slice(), &self.leader_epoch.0.to_be_bytes()].concat();
        topic.with_unknown_tagged_field(TAG, value.into())
    }

    /// Parses this extension from a CreateTopics topic, if it is present.
    #[must_use]
    pub fn of(topic: &CreatableTopic) -> Option<Self> {
        let mut value = topic.unknown_tagged_fields.get(&TAG)?.clone();
        let topic_id = TopicId(Uuid::from_u128(value.try_get_u128().ok()?));
        Some(Self { topic_id, leader_epoch: LeaderEpoch(value.try_get_i32().ok()?) })
    }

    pub(super) fn apply(
        self,
        draft: &mut Draft<'_>,
        topic: &CreatableTopic,
    ) -> Result<CreatableTopicResult, ApiError> {
        // A disk that is missing now may return with later epochs than those that were found.
        let unused = draft.sessions.epoch_floors.after(self.leader_epoch, draft.rules.time());
        let is_valid =
            self.topic_id.0.as_u128() >= 100 && self.leader_epoch.0 >= 0 && !topic.assignments.is_empty();
        let (true, Some(leader_epoch)) = (is_valid, unused) else {
            return Err(invalid("adoption needs a topic id, a leader epoch and an assignment".to_owned()));
        };

        let present = match draft.image().topic_by_id(self.topic_id) {
            Some(known) if known.name.as_str() == topic.name.as_str() => known.partitions.len(),
            Some(known) => return Err(invalid(format!("its topic id belongs to topic {}", known.name))),
            None => self.add_topic(draft, topic).map(|()| 0)?,
        };

        for (expected, assignment) in (present..).zip(&topic.assignments) {
            let index = assignment.partition_index;
            if usize::try_from(index) != Ok(expected) {
                return Err(invalid(format!(
                    "partition {index} is assigned, but {expected} is the next one"
                )));
            }
            Self { leader_epoch, ..self }.add_partition(
                draft,
                index,
                assignment.broker_ids.iter().map(|id| BrokerId(id.0)).collect(),
            )?;
        }
        Ok(CreatableTopicResult::default().with_topic_id(self.topic_id.0))
    }

    fn add_topic(self, draft: &mut Draft<'_>, topic: &CreatableTopic) -> Result<(), ApiError> {
        let name = TopicName::from(topic.name.as_str());
        check_name(draft, name.as_str())?;
        if draft.image().removals().deleted_topic(self.topic_id).is_some() {
            return Err(invalid(format!("the topic with id {} was deleted", self.topic_id)));
        }
        draft.push(TopicRecord { name: name.clone(), topic_id: self.topic_id });
        let resource = ConfigResource::Topic(name);
        topic.configs.iter().try_for_each(|config| {
            draft.set_config(&resource, &config.name, config.value.as_ref().map(ToString::to_string))
        })
    }

    fn add_partition(
        self,
        draft: &mut Draft<'_>,
        index: i32,
        replicas: Vec<BrokerId>,
    ) -> Result<(), ApiError> {
        draft.check_assignment(&replicas)?;
        let isr: Vec<BrokerId> = replicas.iter().copied().take(1).collect();
        // Leave the partition leaderless if its in-sync replica is not active, for example fenced due to a full
        // disk. That replica is elected once its broker is unfenced.
        let is_active = |id: &BrokerId| draft.image().broker(*id).is_some_and(BrokerImage::is_active);
        let leader = isr.iter().copied().find(is_active).unwrap_or(BrokerId::NONE);
        draft.push(PartitionRecord {
            partition_id: index,
            topic_id: self.topic_id,
            directories: vec![DirectoryId::UNASSIGNED; replicas.len()],
            replicas,
            isr,
            leader,
            leader_epoch: self.leader_epoch,
            partition_epoch: 0,
            ..PartitionRecord::default()
        });
        Ok(())
    }
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ResponseError::InvalidRequest, message)
}
