//! Reconciles each partition's replica with the metadata.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use metadata::image::ConfigResource;
use metadata::{MetadataImage, PartitionImage, TopicImage};
use parking_lot::MutexGuard;
use storage::{CreateError, LogConfig, Placement, State};
use tokio::sync::Semaphore;
use tokio::sync::mpsc::UnboundedReceiver;
use wire::ids::{DirectoryId, TopicIdPartition, TopicPartition};

use super::damage::Fitness;
use super::{ReplicaManager, assignment};
use crate::config::inherited;
use crate::replica::directories::Placed;
use crate::replica::partition::Partition;
use crate::replica::role::Event;
use crate::replica::saturation::{ReplicaView, has_reserve};

/// The delay before reconciling a partition again, after a failure whose end causes no event.
pub(super) const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The maximum number of reconciliation tasks, apart from those that are stuck.
const RUNNING_MAX: usize = 256;
/// The running tasks count as stuck when none of them has finished for this long.
const STUCK_AFTER: Duration = Duration::from_millis(100);

impl ReplicaManager {
    pub(super) fn reconcile_all(self: &Arc<Self>, image: &MetadataImage) {
        self.logs.names().into_iter().chain(self.logs.lost_logs()).for_each(|name| self.reconcile(name));
        self.reconcile_changed(&MetadataImage::default(), image);
    }

    /// Reconciles the partitions whose state or config differs between two images.
    pub(super) fn reconcile_changed(self: &Arc<Self>, old: &MetadataImage, new: &MetadataImage) {
        for name in new.changed_topics(old) {
            match (old.topic(name.as_str()), new.topic(name.as_str())) {
                (Some(before), Some(topic)) if before.id == topic.id => {
                    let changed = topic.changed_partitions(before);
                    changed.for_each(|index| self.reconcile_if_here([before, topic], index));
                }
                (before, topic) => {
                    before.into_iter().chain(topic).for_each(|topic| self.reconcile_topic(topic))
                }
            }
        }
        // A replica on a full disk keeps serving only if the other brokers have too few healthy replicas of its
        // partition. So while any broker has a full directory (`has_reserve`), reconcile every topic whenever a
        // broker's registration changes.
        if old.brokers().chain(new.brokers()).any(has_reserve) && !old.brokers().eq(new.brokers()) {
            new.topics().for_each(|topic| self.reconcile_topic(topic));
        }
        for resource in new.changed_configs(old) {
            match resource {
                ConfigResource::Topic(name) => {
                    new.topic(name.as_str()).into_iter().for_each(|topic| self.reconcile_topic(topic));
                }
                ConfigResource::Broker(broker) if broker.is_none_or(|id| id == self.config.node_id) => {
                    self.throttles.configure(new, self.config.node_id);
                    new.topics().for_each(|topic| self.reconcile_topic(topic));
                }
                _ => {}
            }
        }
    }

    fn reconcile_topic(self: &Arc<Self>, topic: &TopicImage) {
        topic.partitions.keys().for_each(|index| self.reconcile_if_here([topic], *index));
    }

    /// Reconciles a partition that has, or had, a replica here.
    fn reconcile_if_here<const N: usize>(self: &Arc<Self>, images: [&TopicImage; N], index: i32) {
        let is_here = |topic: &&TopicImage| {
            let partition = topic.partitions.get(&index);
            partition.is_some_and(|partition| partition.replicas.contains(&self.config.node_id))
        };
        if let Some(topic) = images.into_iter().find(is_here) {
            self.reconcile(TopicPartition { topic: topic.name.clone(), partition: index });
        }
    }

    pub(super) fn reconciling(&self) -> MutexGuard<'_, HashMap<TopicPartition, bool>> {
        self.reconciling.lock()
    }

    /// Schedules a partition's reconciliation. Each runs in its own task, so that a hung directory blocks no
    /// other partition.
    pub(super) fn reconcile(&self, partition: TopicPartition) {
        match self.reconciling().entry(partition.clone()) {
            Entry::Occupied(mut again) => {
                again.insert(true);
            }
            Entry::Vacant(entry) => {
                entry.insert(false);
                // Ignore the result: sending fails only when the broker is stopping.
                let _ = self.to_reconcile.send(partition);
            }
        }
    }

    /// Spawns a reconciliation task for each queued partition, only as fast as others finish. Spawning all at once
    /// would delay heartbeats and requests, and a task that waits for its disk takes as much memory as a replica.
    pub(super) async fn start_reconciliations(self: Arc<Self>, mut queue: UnboundedReceiver<TopicPartition>) {
        let mut running = Arc::new(Semaphore::new(RUNNING_MAX));
        while let Some(partition) = queue.recv().await {
            let permit = loop {
                match tokio::time::timeout(STUCK_AFTER, Arc::clone(&running).acquire_owned()).await {
                    Ok(permit) => break permit,
                    // Stop counting these, so that a hung directory does not block the others.
                    Err(_) => running = Arc::new(Semaphore::new(RUNNING_MAX)),
                }
            };
            let manager = Arc::clone(&self);
            self.spawn(async move {
                manager.reconcile_until_done(partition).await;
                drop(permit);
            });
        }
    }

    async fn reconcile_until_done(self: Arc<Self>, partition: TopicPartition) {
        loop {
            // Clear the flag that requests another pass, because this pass sees every change made so far.
            self.reconciling().insert(partition.clone(), false);
            self.reconcile_once(&partition).await;
            let mut reconciling = self.reconciling();
            if reconciling.get(&partition) != Some(&true) {
                reconciling.remove(&partition);
                break;
            }
        }
        self.reconciled.send_modify(|reconciled| *reconciled += 1);
    }

    async fn reconcile_once(self: &Arc<Self>, name: &TopicPartition) {
        self.excess_replicas.forget(name);
        let image = Arc::clone(&self.metadata.borrow().image);
        let topic = image.topic(name.topic.as_str());
        let wanted = topic.and_then(|topic| Some((topic.id, &**topic.partitions.get(&name.partition)?)));
        let wanted = wanted.filter(|(_, partition)| partition.replicas.contains(&self.config.node_id));
        self.reconcile_lost_offsets(name, wanted, &image);
        let has_log = match self.reconcile_log(name, &image).await {
            Ok(has_log) => has_log,
            Err(error) => {
                return tracing::warn!(partition = %name, %error, "cannot reconcile the log until its directory is available");
            }
        };
        if let Some((topic_id, partition)) = wanted {
            let id = TopicIdPartition { topic_id, topic_partition: name.clone() };
            if !has_log && !self.adopt_stray(&id, partition, &image).await {
                return;
            }
            if self.may_have_newer_log(name, partition) {
                return self.await_newer_log(&id, partition);
            }
            if self.logs.contains(name) || self.may_create_log(&id, partition, &image) {
                self.host(id, partition, &image).await;
            }
        }
    }

    async fn host(self: &Arc<Self>, id: TopicIdPartition, wanted: &PartitionImage, image: &MetadataImage) {
        let me = self.config.node_id;
        let name = &id.topic_partition;
        let (config, min_isr) = self.topic_config(name.topic.as_str(), image);
        let partition = match self.get(name.topic.as_str(), name.partition) {
            Some(partition) => {
                partition.configure(config).await;
                partition
            }
            None => match self.create_replica(&id, wanted, config).await {
                Some(partition) => partition,
                None => return,
            },
        };

        if !self.continue_from_store(&partition, wanted, image).await {
            return;
        }
        if let Some(found) = partition.log().latest_epoch().filter(|found| *found > wanted.leader_epoch) {
            // Equal epochs stand for equal records only if the partition never uses this one again.
            if self.report_epoch(&id, found) {
                tracing::warn!(
                    partition = %name, %found, leader_epoch = %wanted.leader_epoch,
                    "the log has a later leader epoch than the metadata, as after a restore from backup; the replica \
                     waits until a Plimsoll controller has moved past it"
                );
            }
            return;
        }
        let fitness = self.handle_damage(&partition, wanted, image).await;
        partition.throttled().configure(image, name, me);

        let view =
            ReplicaView { image, partition: wanted, me, min_isr, is_internal: name.topic.is_internal() };
        let log = partition.log();
        let is_saturated = partition.log().is_saturated();
        let directory = match log.dependable_directory() {
            own if fitness == Fitness::Any && own != DirectoryId::LOST => view.directory(own, is_saturated),
            _ => DirectoryId::LOST,
        };
        self.assign_directory(&id, wanted.directory_of(me), directory);
        partition.use_reserve(directory.is_reserve());

        let withdrawn = || log.unavailable().filter(|_| is_saturated && !view.has_role(directory));
        if let Some(why) = log.unreadable().or_else(withdrawn) {
            partition.step(Event::Impaired(why));
            return;
        }
        if fitness == Fitness::None || directory == DirectoryId::LOST && wanted.leader == Some(me) {
            // Become neither leader nor follower, because this replica lacks records that other replicas have. The
            // controller elects another replica once it sees this one assigned to the LOST directory.
            return;
        }

        if partition.assign(assignment(&view)).await {
            self.fetchers.follow(&partition, |fetcher| self.spawn(fetcher));
        }
    }

    /// Reports a replica's log directory to the controller, unless the metadata already has it (`assigned`).
    pub(super) fn assign_directory(
        &self,
        id: &TopicIdPartition,
        assigned: Option<DirectoryId>,
        directory: DirectoryId,
    ) {
        if assigned != Some(directory) {
            let placed = Placed { topic_id: id.topic_id, partition: id.topic_partition.partition, directory };
            // Ignore the result: sending fails only when the broker is stopping.
            let _ = self.placed.send(placed);
        }
    }

    async fn create_replica(
        self: &Arc<Self>,
        id: &TopicIdPartition,
        wanted: &PartitionImage,
        config: LogConfig,
    ) -> Option<Arc<Partition>> {
        let name = &id.topic_partition;
        let assigned = wanted.directory_of(self.config.node_id);
        if !self.has_memory_for(id, assigned) {
            return None;
        }
        let is_new = !self.logs.contains(name);
        let log = match self.logs.create(id, self.placement(assigned), config).await {
            Ok(log) => log,
            Err(error) => {
                self.handle_create_error(id, assigned, error).await;
                return None;
            }
        };
        let is_replacement = self.note_replacement(&log, is_new, wanted).await;
        if let Err(error) = self.logs.restore_lost_offsets(&log).await {
            self.retry_offline(id, assigned, "record the loss of its directory", &error.into()).await;
            return None;
        }
        let mut partitions = self.partitions.write();
        let of_topic = partitions.entry(name.topic.clone()).or_default();
        let sibling = of_topic.values().find(|other| other.id().topic_id == id.topic_id);
        let traffic = sibling.map(|sibling| Arc::clone(&sibling.traffic)).unwrap_or_default();
        let partition = Partition::new(
            id.clone(),
            self.config.node_id,
            log,
            self.proposals.clone(),
            traffic,
            self.remote.clone(),
        );
        partition.remote.is_replacement.store(is_replacement, Ordering::Relaxed);
        of_topic.insert(name.partition, Arc::clone(&partition));
        Some(partition)
    }

    async fn handle_create_error(
        self: &Arc<Self>,
        id: &TopicIdPartition,
        assigned: Option<DirectoryId>,
        error: CreateError,
    ) {
        let name = &id.topic_partition;
        if matches!(error, CreateError::Unopenable(_)) {
            return self.report_offline(id, assigned);
        }
        tracing::warn!(partition = %name, %error, "cannot create the replica's log; retrying when a directory comes online");
        // The replica has no log, so make the controller treat it as offline by assigning it to the full directory's
        // regular id. It would count as online if it stayed unassigned, or stayed assigned to the directory's reserve
        // id (a second id, for replicas that keep serving from a full directory).
        let has_online = self.logs.directories().iter().any(|it| it.state == State::Online);
        let saturated = self.logs.directories().into_iter().filter(|it| it.state == State::Saturated);
        let is_meant = |own: &DirectoryId| {
            assigned == Some(own.reserve()) || assigned == Some(DirectoryId::UNASSIGNED) && !has_online
        };
        if let Some(own) = saturated.filter_map(|it| it.id).find(is_meant) {
            self.assign_directory(id, assigned, own);
        }
        // A failure in an online directory means that file descriptors ran out. Retry after a delay, because no
        // directory state change will trigger a retry.
        if matches!(&error, CreateError::Unavailable(why) if why.state == State::Online) {
            tokio::time::sleep(RETRY_DELAY).await;
            self.reconcile(name.clone());
        }
    }

    /// Keeps a replica offline, and reconciles it again soon, because it has failed to do `step`.
    pub(super) async fn retry_offline(
        &self,
        id: &TopicIdPartition,
        assigned: Option<DirectoryId>,
        step: &str,
        error: &anyhow::Error,
    ) {
        let name = &id.topic_partition;
        if assigned != Some(DirectoryId::LOST) {
            tracing::error!(partition = %name, %error, "replica is offline until it can {step}");
        }
        self.report_offline(id, assigned);
        tokio::time::sleep(RETRY_DELAY).await;
        self.reconcile(name.clone());
    }

    /// Chooses the directory for a new log, normally the one that the metadata has `assigned` to it. If no directory
    /// has that id, its disk is assumed to have been replaced, and any directory may be used. That is not assumed
    /// while some directory's id cannot be read, because that directory may be the assigned one.
    fn placement(&self, assigned: Option<DirectoryId>) -> Placement {
        let Some(assigned) = assigned else { return Placement::Any };
        let directories = self.logs.directories();
        match directories.iter().filter_map(|it| it.id).find(|own| own.is_named_by(assigned)) {
            Some(own) => Placement::Directory(own),
            None if assigned == DirectoryId::LOST || directories.iter().any(|it| it.id.is_none()) => {
                Placement::Directory(assigned)
            }
            None => Placement::Any,
        }
    }

    pub(crate) fn topic_config(&self, topic: &str, image: &MetadataImage) -> (LogConfig, usize) {
        let mut config = self.config.log_defaults.clone();
        let mut min_isr = self.config.min_isr;
        // Dynamic broker configs override the static config file, and topic configs override both.
        let dynamic = |key: &str| self.dynamic_config(image, key);
        if let Some(time_ms) =
            dynamic("producer.id.expiration.ms").and_then(|value| value.trim().parse().ok())
        {
            config.producer_id_expiration_ms = time_ms;
        }
        let mut settings: Vec<(&str, String)> = inherited(dynamic).collect();
        settings.extend(image.topic_configs(topic).map(|(name, value)| (name, value.to_owned())));
        for (name, value) in settings {
            if name == "min.insync.replicas" {
                min_isr = value.parse().unwrap_or(min_isr);
            } else if let Err(error) = config.set(name, &value) {
                tracing::warn!(topic, %error, "invalid topic config; using the default");
            }
        }
        (config, min_isr)
    }

    /// This broker's dynamic config `key`, or else the cluster's.
    pub(super) fn dynamic_config<'a>(&self, image: &'a MetadataImage, key: &str) -> Option<&'a str> {
        let mine = ConfigResource::Broker(Some(self.config.node_id));
        image.config(&mine, key).or_else(|| image.config(&ConfigResource::Broker(None), key))
    }
}
