//! Brings the log on disk in line with the metadata, before its replica takes a role.

use std::collections::HashMap;

use metadata::{MetadataImage, PartitionImage};
use storage::{DirectoryUnavailable, Stray};
use wire::ids::{DirectoryId, TopicIdPartition, TopicPartition};

use super::ReplicaManager;
use super::disposition::{Disposition, decide};
use crate::replica::role::Event;

impl ReplicaManager {
    /// Keeps, repairs, deletes or renames the local log of partition `name`, according to the metadata. Returns
    /// whether the partition still has a local log.
    pub(super) async fn reconcile_log(
        &self,
        name: &TopicPartition,
        image: &MetadataImage,
    ) -> Result<bool, DirectoryUnavailable> {
        let Some(identity) = self.logs.identify(name).await? else { return Ok(false) };
        match decide(image, self.config.node_id, name, identity) {
            Disposition::Keep => Ok(true),
            Disposition::RepairTopicId(topic_id) => {
                if let Some(log) = self.logs.get(name) {
                    tracing::warn!(partition = %name, %topic_id, "rebuilding a missing or damaged partition.metadata");
                    if let Err(error) = log.set_topic_id(topic_id).await {
                        tracing::warn!(partition = %name, %error, "cannot write partition.metadata");
                    }
                }
                Ok(true)
            }
            Disposition::Delete => {
                self.stop_replica(name);
                self.logs.delete(name).await?;
                tracing::info!(partition = %name, "deleted the replica");
                Ok(false)
            }
            Disposition::Stray => {
                self.stop_replica(name);
                self.logs.mark_stray(name).await.map(|()| false)
            }
        }
    }

    fn stop_replica(&self, name: &TopicPartition) {
        let removed = {
            let mut partitions = self.partitions.write();
            let removed = partitions.get_mut(&name.topic).and_then(|topic| topic.remove(&name.partition));
            if partitions.get(&name.topic).is_some_and(HashMap::is_empty) {
                partitions.remove(&name.topic);
            }
            removed
        };
        if let Some(partition) = removed {
            partition.step(Event::Deleted);
        }
    }

    /// Finds a stray log that belongs to this replica: same topic id and partition, in the assigned directory.
    pub(super) fn own_stray(&self, id: &TopicIdPartition, assigned: Option<DirectoryId>) -> Option<Stray> {
        let name = &id.topic_partition;
        let is_unplaced = matches!(assigned, Some(DirectoryId::UNASSIGNED | DirectoryId::LOST));
        let is_own = |stray: &Stray| {
            stray.topic_id == Some(id.topic_id)
                && stray.partition.partition == name.partition
                && (is_unplaced
                    || stray.directory().zip(assigned).is_some_and(|(own, id)| own.is_named_by(id)))
        };
        let rank = |stray: &Stray| (stray.partition == *name, stray.size_bytes);
        self.logs.strays(is_own).into_iter().max_by_key(rank)
    }

    /// Puts the replica's log back into use if it was set aside as a stray earlier.
    ///
    /// Returns false if the replica must stay offline, because a stray log that could not be adopted may hold its
    /// records. Starting with a new, empty log would make those records appear lost.
    pub(super) async fn adopt_stray(
        &self,
        id: &TopicIdPartition,
        wanted: &PartitionImage,
        image: &MetadataImage,
    ) -> bool {
        let me = self.config.node_id;
        let name = &id.topic_partition;
        // Do not adopt a stray log for a replica that a reassignment is adding. The stray is from an earlier
        // assignment and may have diverged, so the replica copies the leader's log instead.
        if wanted.adding.contains(&me) {
            return true;
        }
        let assigned = wanted.directory_of(me);
        let problem = if let Some(stray) = self.own_stray(id, assigned) {
            tracing::info!(partition = %name, path = %stray.path.display(), "adopting a stray log");
            let config = self.topic_config(name.topic.as_str(), image).0;
            self.logs.adopt_stray(&stray, name, config).await.err().map(|error| error.to_string())
        } else if wanted.leader.is_none_or(|leader| leader == me) {
            let is_candidate =
                |stray: &Stray| stray.topic_id.is_none() && stray.partition == *name && stray.has_records;
            let unidentified = self.logs.strays(is_candidate).pop();
            unidentified
                .map(|stray| format!("{} has no topic id and may hold its records", stray.path.display()))
        } else {
            None
        };
        let Some(problem) = problem else { return true };
        tracing::error!(partition = %name, problem, "replica is offline; see `plimsoll log-dirs`");
        self.report_offline(id, assigned);
        false
    }
}
