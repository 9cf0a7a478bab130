//! Starts and cancels replica moves: a log directory move within this broker, or a reassignment to another broker.

use kafka_protocol::messages::AlterPartitionReassignmentsRequest;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::protocol::StrBytes;
use metadata::PartitionImage;
use metadata::pressure::PlannedMove;
use storage::Pace;
use wire::ids::{BrokerId, TopicPartition};

use crate::pressure::Pressure;
use crate::pressure::publish::ChangeError;

impl Pressure {
    pub(super) async fn begin(
        &self,
        name: &TopicPartition,
        planned: PlannedMove,
        pace: Pace,
    ) -> Result<(), ChangeError> {
        if planned.broker == self.node_id {
            return Ok(self.logs.relocate_at(name, planned.directory, pace)?);
        }
        let image = self.image();
        // Do nothing if the partition is already being reassigned, so as not to replace an operator's
        // reassignment.
        let partition = image.partition(planned.topic_id, planned.partition);
        let Some(partition) = partition.filter(|partition| !partition.is_reassigning()) else {
            return Ok(());
        };
        let replace = |broker: &BrokerId| if *broker == self.node_id { planned.broker } else { *broker };
        self.reassign(name, Some(partition.replicas.iter().map(replace).collect())).await?;
        self.until_partition(planned, |partition| partition.replicas.contains(&planned.broker)).await
    }

    pub(super) async fn cancel(
        &self,
        name: &TopicPartition,
        planned: PlannedMove,
    ) -> Result<(), ChangeError> {
        if planned.broker == self.node_id {
            self.logs.pace_relocation(name, Pace::Cancelled);
            return Ok(());
        }
        self.reassign(name, None).await?;
        self.until_partition(planned, |partition| !partition.is_reassigning()).await
    }

    /// Reassigns the partition to `replicas`, or cancels its running reassignment if `replicas` is `None`.
    async fn reassign(
        &self,
        name: &TopicPartition,
        replicas: Option<Vec<BrokerId>>,
    ) -> Result<(), ChangeError> {
        let replicas = replicas.map(|replicas| replicas.iter().map(|broker| broker.0.into()).collect());
        let partition =
            ReassignablePartition::default().with_partition_index(name.partition).with_replicas(replicas);
        let topic = ReassignableTopic::default()
            .with_name(StrBytes::from_string(name.topic.to_string()).into())
            .with_partitions(vec![partition]);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        let response = self.controllers.call(request).await?;
        ChangeError::check(response.error_code, response.error_message.as_deref())?;
        let mut results = response.responses.iter().flat_map(|topic| &topic.partitions);
        results.try_for_each(|result| ChangeError::check(result.error_code, result.error_message.as_deref()))
    }

    async fn until_partition(
        &self,
        planned: PlannedMove,
        shows: impl Fn(&PartitionImage) -> bool,
    ) -> Result<(), ChangeError> {
        self.until_applied(|image| image.partition(planned.topic_id, planned.partition).is_none_or(&shows))
            .await
    }
}
