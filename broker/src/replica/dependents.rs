//! Finds the partitions for which a controlled shutdown of this broker should wait.

use std::sync::Arc;

use metadata::PartitionImage;
use wire::ids::{BrokerId, TopicPartition};

use super::manager::ReplicaManager;
use super::saturation::is_withdrawn;

impl ReplicaManager {
    /// Returns the partitions that would fall below `min.insync.replicas` without this broker, and that have another
    /// replica that can still join the ISR. A replica cannot join if its broker is fenced or shutting down, or if it
    /// has stopped serving because its log directory is full.
    #[must_use]
    pub fn dependents(&self) -> Vec<TopicPartition> {
        let me = self.node_id();
        let image = Arc::clone(&self.metadata.borrow().image);
        let mut dependents = Vec::new();
        for topic in image.topics() {
            let min_isr = self.topic_config(topic.name.as_str(), &image).1;
            let depends = |partition: &PartitionImage| {
                let PartitionImage { isr, replicas, .. } = partition;
                let is_coming = |id: &BrokerId| {
                    !isr.contains(id)
                        && image.broker(*id).is_some_and(|broker| broker.is_active())
                        && !is_withdrawn(&image, partition, *id)
                };
                isr.contains(&me)
                    && replicas.iter().any(is_coming)
                    && isr.len() <= min_isr.min(replicas.len())
            };
            let needed = topic.partitions.iter().filter(|(_, partition)| depends(partition));
            dependents.extend(
                needed.map(|(index, _)| TopicPartition { topic: topic.name.clone(), partition: *index }),
            );
        }
        dependents
    }
}
