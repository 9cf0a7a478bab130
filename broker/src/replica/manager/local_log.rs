//! Brings the log on disk in line with the metadata, before its replica takes a role.

use std::collections::HashMap;

use metadata::{MetadataImage, PartitionImage};
use storage::{DirectoryUnavailable, LogIdentity, State, Stray};
use wire::ids::{DirectoryId, LeaderEpoch, Offset, TopicIdPartition, TopicPartition};

use super::ReplicaManager;
use super::disposition::{Disposition, decide};
use crate::replica::role::Event;

impl ReplicaManager {
    /// Keeps, repairs, deletes or renames the local log of partition `name`, according to the metadata. Returns
    /// whether the partition still has a local log to serve from.
    pub(super) async fn reconcile_log(
        &self,
        name: &TopicPartition,
        image: &MetadataImage,
    ) -> Result<bool, DirectoryUnavailable> {
        let Some(identity) = self.logs.identify(name).await? else { return Ok(false) };
        let Some(disposition) = self.disposition(name, identity, image) else { return Ok(false) };
        match disposition {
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

    /// What to do with a local log; `None` while that depends on an answer from its leader.
    fn disposition(
        &self,
        name: &TopicPartition,
        log: LogIdentity,
        image: &MetadataImage,
    ) -> Option<Disposition> {
        let decided = decide(image, self.config.node_id, name, log);
        if self.get(name.topic.as_str(), name.partition).is_some() {
            return Some(decided);
        }
        let is_empty = self.logs.get(name).is_some_and(|log| log.start_offset() == log.end_offset());
        let is_unwritten =
            self.logs.get(name).is_some_and(|log| log.end_offset() == Offset(0) && !log.has_holes());
        let is_topic_deleted = log.topic_id.is_some_and(|id| image.removals().deleted_topic(id).is_some());
        match decided {
            Disposition::Delete if !is_topic_deleted && !is_empty => self.removed_replicas.disposition(name),
            // A power loss took the topic id of a new log.
            Disposition::Stray if log.topic_id.is_none() && is_unwritten => Some(Disposition::Delete),
            Disposition::Keep if self.has_displaced_replica(name, log, image) => Some(Disposition::Stray),
            _ => Some(decided),
        }
    }

    /// Whether start-up chose this log over the replica's own, for its later leader epoch. That happens when a disk
    /// returns with a history that a rebuild has left behind.
    fn has_displaced_replica(&self, name: &TopicPartition, log: LogIdentity, image: &MetadataImage) -> bool {
        let Some(topic_id) = log.topic_id else { return false };
        let Some(partition) = image.partition(topic_id, name.partition) else { return false };
        if log.latest_epoch <= Some(partition.leader_epoch) {
            return false;
        }
        let assigned = partition.directory_of(self.config.node_id);
        let id = TopicIdPartition { topic_id, topic_partition: name.clone() };
        let Some(own) = self.own_strays(&id, assigned).pop().and_then(|stray| stray.directory()) else {
            return false;
        };
        assigned.is_some_and(|assigned| own.is_named_by(assigned))
            && self.logs.get(name).is_some_and(|log| log.directory() != own)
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

    /// The stray logs that belong to this replica: same topic id and partition, in the assigned directory.
    pub(super) fn own_strays(&self, id: &TopicIdPartition, assigned: Option<DirectoryId>) -> Vec<Stray> {
        let name = &id.topic_partition;
        let is_unplaced = matches!(assigned, Some(DirectoryId::UNASSIGNED | DirectoryId::LOST));
        let is_own = |stray: &Stray| {
            stray.topic_id == Some(id.topic_id)
                && stray.partition.partition == name.partition
                && (is_unplaced
                    || stray.directory().zip(assigned).is_some_and(|(own, id)| own.is_named_by(id)))
        };
        self.logs.strays(is_own)
    }

    /// Of several strays, the one with the latest leader epoch, and then the longest. `rebuild-topics` expects this
    /// choice.
    async fn best_stray(&self, name: &TopicPartition, mut strays: Vec<Stray>) -> Option<Stray> {
        if strays.len() < 2 {
            return strays.pop();
        }
        let mut ranked = Vec::new();
        for stray in strays {
            let has_name =
                Stray::may_be_named_after(&stray.path, stray.partition.topic.as_str(), name.topic.as_str());
            ranked.push(((has_name, self.logs.stray_end(&stray).await.ok()), stray));
        }
        ranked.into_iter().max_by_key(|(rank, _)| *rank).map(|(_, stray)| stray)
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
        // Any stray counts as the own one of a LOST replica. But the copy of an interrupted move, or an earlier log,
        // lacks records that are in an offline or removed directory.
        if assigned == Some(DirectoryId::LOST) {
            let has_offline = self.logs.directories().iter().any(|it| it.state == State::Offline);
            if has_offline || self.waits_for_removed_directory(name, wanted, image) {
                return true;
            }
        }
        let problem = if let Some(stray) = self.best_stray(name, self.own_strays(id, assigned)).await {
            // Its consumers would stop at deleted records, which no repair can supply.
            if self.logs.precedes_lost_log(&stray, name).await {
                tracing::warn!(partition = %name, path = %stray.path.display(), "not adopting a stray log that ends before the missing log's start");
                return true;
            }
            tracing::info!(partition = %name, path = %stray.path.display(), "adopting a stray log");
            let config = self.topic_config(name.topic.as_str(), image).0;
            self.logs.adopt_stray(&stray, name, config).await.err().map(|error| error.to_string())
        } else if wanted.leader.is_none_or(|leader| leader == me) && wanted.leader_epoch > LeaderEpoch(0) {
            // A stray from before the partition's first epoch belongs to an earlier topic.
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
