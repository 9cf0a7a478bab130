//! A broker's report of a leader epoch that a log or remote segment has, but the metadata has not reached.
//!
//! Like a [`LogReport`](super::LogReport), it is a tagged field of an otherwise empty AssignReplicasToDirs request.

use kafka_protocol::messages::AssignReplicasToDirsRequest;
use wire::ids::{BrokerEpoch, BrokerId, LeaderEpoch, TopicId};
use wire::records::metadata::PartitionRecord;
use wire::records::schema::{Field, Layout, SchemaError};

use super::draft::Draft;
use super::tagged;

/// The tag of the field, next to those of the log reports. Older controllers ignore it.
const TAG: i32 = 10_968;

/// A leader epoch from a history that the metadata does not know, as after a restore from backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundEpoch {
    topic: TopicId,
    partition: i32,
    epoch: LeaderEpoch,
}

impl FoundEpoch {
    /// The highest epoch that was found for a partition.
    #[must_use]
    pub const fn new(topic: TopicId, partition: i32, epoch: LeaderEpoch) -> Self {
        Self { topic, partition, epoch }
    }

    /// Builds the request that asks the controller to move each partition past its epoch.
    #[must_use]
    pub fn request(broker: BrokerId, epoch: BrokerEpoch, found: Vec<Self>) -> AssignReplicasToDirsRequest {
        tagged::attach(tagged::empty_request(broker, epoch), TAG, &found)
    }

    pub(super) fn read(request: &AssignReplicasToDirsRequest) -> Result<Vec<Self>, SchemaError> {
        Ok(tagged::read(request, TAG)?.unwrap_or_default())
    }

    /// Raises the partition's leader epoch past this one. The leader stays.
    pub(super) fn move_past(self, draft: &mut Draft<'_>, broker: BrokerId) {
        let Self { topic, partition: index, epoch } = self;
        let Some(partition) = draft.image().partition(topic, index) else { return };
        if epoch <= partition.leader_epoch || !partition.replicas.contains(&broker) {
            return;
        }
        let name = format!("{}-{index}", draft.topic_name(topic));
        let floors = &draft.sessions.epoch_floors;
        let Some(leader_epoch) = floors.after(epoch.max(floors.of(topic)), draft.rules.time()) else {
            return tracing::debug!(partition = name, %broker, %epoch, "a log has a leader epoch too high to move past");
        };
        tracing::warn!(
            partition = name, %broker, found = %epoch, %leader_epoch,
            "raised the leader epoch past one that the metadata had not reached, as after a restore from backup"
        );
        let partition_epoch = partition.partition_epoch + 1;
        draft.push(PartitionRecord { leader_epoch, partition_epoch, ..partition.to_record(topic, index) });
    }
}

impl Field for FoundEpoch {
    fn encode(&self, layout: Layout, out: &mut Vec<u8>) {
        self.topic.encode(layout, out);
        self.partition.encode(layout, out);
        self.epoch.encode(layout, out);
    }

    fn decode(layout: Layout, input: &mut &[u8]) -> Result<Self, SchemaError> {
        Ok(Self {
            topic: Field::decode(layout, input)?,
            partition: Field::decode(layout, input)?,
            epoch: Field::decode(layout, input)?,
        })
    }
}
