//! Reconciles this broker's replicas with the metadata and with the state of their log directories.

mod damage;
mod disabled_tiering;
mod disposition;
mod duplicate_logs;
mod found_epochs;
mod local_log;
pub(super) mod log_report;
mod problems;
mod reconcile;
mod removed_directories;
mod removed_replicas;
mod repair;
mod replica_limit;
mod stored_history;
mod withdrawn;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use metadata::image::ConfigResource;
use metadata::{MetadataImage, PartitionImage, long_work};
use parking_lot::{Mutex, RwLock};
use storage::{LogConfig, LogManager, State};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use uuid::Uuid;
use wire::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, TopicId, TopicName, TopicPartition};

use self::found_epochs::FoundEpochs;
use self::log_report::LogReporter;
pub(crate) use self::removed_directories::RemovedDirectories;
use self::removed_replicas::RemovedReplicas;
use self::replica_limit::ExcessReplicas;
use super::directories::{self, Placed};
use super::error::ReplicaError;
use super::fetcher::{FetcherConfig, FetcherContext};
use super::fetcher_memory::ResponseMemory;
use super::fetchers::Fetchers;
use super::isr_changer::{self, Proposal};
use super::partition::Partition;
use super::remote::RemoteStorage;
use super::role::{Assignment, Event};
use super::saturation::ReplicaView;
use super::throttle::Throttles;
use crate::lifecycle::placed::healthy_in_sync;
use crate::lifecycle::{Lifecycle, Metadata};
use crate::memory::BUDGET;

/// The replica settings.
#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    /// `node.id`.
    pub node_id: BrokerId,
    /// The defaults for topic configs.
    pub log_defaults: LogConfig,
    /// The default `min.insync.replicas`.
    pub min_isr: usize,
    /// Whether consumers are directed to a replica in their own rack (KIP-392). This is set when
    /// `replica.selector.class` names Kafka's `RackAwareReplicaSelector`.
    pub rack_aware: bool,
    /// `replica.lag.time.max.ms`.
    pub lag_max: Duration,
    /// The fetcher settings.
    pub fetcher: FetcherConfig,
}

/// The replicas of this broker.
#[derive(Debug)]
pub struct ReplicaManager {
    config: ReplicaConfig,
    logs: Arc<LogManager>,
    pub(super) metadata: watch::Receiver<Metadata>,
    partitions: RwLock<HashMap<TopicName, HashMap<i32, Arc<Partition>>>>,
    /// The partitions being reconciled, and whether each needs another pass.
    reconciling: Mutex<HashMap<TopicPartition, bool>>,
    /// The partitions whose reconciliation has not started. Each is queued at most once.
    to_reconcile: mpsc::UnboundedSender<TopicPartition>,
    reconciled: watch::Sender<usize>,
    proposals: mpsc::UnboundedSender<Proposal>,
    placed: mpsc::UnboundedSender<Placed>,
    found_epochs: FoundEpochs,
    removed_replicas: RemovedReplicas,
    excess_replicas: ExcessReplicas,
    /// Whether a directory has left `log.dirs`, and some replica has had no log since.
    has_removed_directories: AtomicBool,
    /// `unclean.leader.election.enable` in the config file.
    is_unclean_by_default: bool,
    fetchers: Fetchers,
    throttles: Arc<Throttles>,
    remote: Option<Arc<RemoteStorage>>,
    ready: watch::Sender<bool>,
    /// Limits how many logs are repaired concurrently.
    repairs: tokio::sync::Semaphore,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl ReplicaManager {
    /// Starts the replica manager, which applies metadata changes in the background. `ready` becomes true once every
    /// replica has been given its initial role.
    #[must_use]
    pub fn start(
        config: ReplicaConfig,
        logs: Arc<LogManager>,
        lifecycle: &Lifecycle,
        ready: watch::Sender<bool>,
    ) -> Arc<Self> {
        Self::start_with(config, logs, lifecycle, ready, None, None, false)
    }

    /// Like [`Self::start`], for a node that may have remote storage, or directories that have left `log.dirs`.
    pub(crate) fn start_with(
        config: ReplicaConfig,
        logs: Arc<LogManager>,
        lifecycle: &Lifecycle,
        ready: watch::Sender<bool>,
        remote: Option<Arc<RemoteStorage>>,
        removed: Option<RemovedDirectories>,
        is_unclean_by_default: bool,
    ) -> Arc<Self> {
        let (proposals, proposed) = mpsc::unbounded_channel();
        let (placed, unreported) = mpsc::unbounded_channel();
        let (to_reconcile, unreconciled) = mpsc::unbounded_channel();
        let me = config.node_id;
        let tasks = TaskTracker::new();
        let broker_status = lifecycle.broker_status();

        let isr_changer = isr_changer::run(me, lifecycle.controllers(), broker_status.clone(), proposed);
        let directory_reporter =
            directories::report(me, lifecycle.controllers(), broker_status.clone(), unreported);

        let throttles = Arc::<Throttles>::default();
        let manager = Arc::new(Self {
            fetchers: Fetchers::new(FetcherContext {
                me,
                config: config.fetcher.clone(),
                connector: lifecycle.to_brokers(),
                metadata: lifecycle.metadata(),
                broker_status,
                throttles: Arc::clone(&throttles),
                memory: ResponseMemory::new(BUDGET.cache_bytes()),
            }),
            throttles,
            config,
            logs,
            metadata: lifecycle.metadata(),
            partitions: RwLock::default(),
            reconciling: Mutex::default(),
            to_reconcile,
            reconciled: watch::Sender::new(0),
            proposals,
            placed,
            found_epochs: FoundEpochs::default(),
            removed_replicas: RemovedReplicas::default(),
            excess_replicas: ExcessReplicas::default(),
            has_removed_directories: AtomicBool::new(removed.is_some()),
            is_unclean_by_default,
            remote,
            ready,
            repairs: tokio::sync::Semaphore::new(repair::REPAIRS_MAX),
            tasks,
            stop: CancellationToken::new(),
        });

        manager.spawn(isr_changer);
        manager.spawn(directory_reporter);
        let reporter = LogReporter {
            manager: Arc::clone(&manager),
            controllers: lifecycle.controllers(),
            broker_status: lifecycle.broker_status(),
        };
        manager.spawn(Arc::clone(&manager).run(reporter, removed));
        manager.spawn(
            Arc::clone(&manager).send_found_epochs(lifecycle.controllers(), lifecycle.broker_status()),
        );
        manager.spawn(Arc::clone(&manager).check_removed_replicas());
        manager.spawn(Arc::clone(&manager).start_reconciliations(unreconciled));
        manager.spawn(Arc::clone(&manager).start_excess_replicas());
        manager.spawn(Arc::clone(&manager).tick());
        manager.spawn(Arc::clone(&manager).announce_log_starts());
        manager.spawn(Arc::clone(&manager).update_withdrawn_replicas());
        manager.spawn(Arc::clone(&manager).follow_disabled_tiering());
        manager
    }

    /// The connector for the inter-broker listener.
    pub(crate) const fn connector(&self) -> &crate::network::Connector {
        &self.fetchers.context.connector
    }

    /// Sets `num.replica.fetchers`.
    pub(crate) fn set_fetcher_count(&self, count: usize) {
        self.fetchers.set_count(count);
    }

    /// This broker's id.
    #[must_use]
    pub fn node_id(&self) -> BrokerId {
        self.config.node_id
    }

    /// Stops all replication. The logs stay open until the log manager closes them.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }

    /// Runs a task until the manager stops.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        // Without the box, the wrapper would hold three copies of the task's state.
        self.tasks.spawn(self.stop.clone().run_until_cancelled_owned(Box::pin(task)));
    }

    /// Looks up a replica by topic id, or by topic name if the id is nil.
    ///
    /// # Errors
    /// When this broker has no such replica.
    pub fn find(&self, topic: &str, topic_id: Uuid, partition: i32) -> Result<Arc<Partition>, ReplicaError> {
        let metadata = self.metadata.borrow();
        let topic = if topic_id.is_nil() {
            metadata.image.topic(topic).ok_or(ReplicaError::UnknownPartition)?
        } else {
            metadata.image.topic_by_id(TopicId(topic_id)).ok_or(ReplicaError::UnknownTopicId)?
        };
        // Check the topic id: the replica of a deleted topic with the same name may still be here, and
        // records appended to it would be deleted with it.
        match self.get(topic.name.as_str(), partition) {
            Some(found) if found.id().topic_id == topic.id => Ok(found),
            _ if topic.partitions.contains_key(&partition) => Err(ReplicaError::NotLeader),
            _ => Err(ReplicaError::UnknownPartition),
        }
    }

    fn get(&self, topic: &str, partition: i32) -> Option<Arc<Partition>> {
        let partitions = self.partitions.read();
        partitions.get(topic)?.get(&partition).cloned()
    }

    /// The broker's remote storage, if it has any.
    pub(crate) fn tier(&self) -> Option<&tiered::Tier> {
        self.remote.as_ref().map(|storage| &*storage.tier)
    }

    /// The replication quotas.
    pub(crate) fn throttles(&self) -> &Throttles {
        &self.throttles
    }

    /// Every replica.
    #[must_use]
    pub fn partitions(&self) -> Vec<Arc<Partition>> {
        let partitions = self.partitions.read();
        partitions.values().flat_map(HashMap::values).cloned().collect()
    }

    async fn run(self: Arc<Self>, mut reporter: LogReporter, removed: Option<RemovedDirectories>) {
        let mut metadata = self.metadata.clone();
        let mut directories = self.logs.watch_directories();
        // Wait for the metadata to catch up. Otherwise the logs of topics that are not yet in the image would be
        // treated as stray logs.
        if metadata.wait_for(Metadata::is_caught_up).await.is_err() || reporter.report_start().await.is_none()
        {
            return;
        }
        let mut applied = Arc::clone(&metadata.borrow_and_update().image);
        self.warn_of_ignored_min_isr(&applied);
        long_work::over_partitions(&applied, || self.reconcile_all(&applied));
        self.spawn(reporter.run());
        self.spawn(Arc::clone(&self).report_ready());
        if let Some(removed) = removed {
            self.spawn(Arc::clone(&self).forget_removed_directories(removed));
        }
        loop {
            tokio::select! {
                changed = metadata.changed() => {
                    if changed.is_err() { return }
                    let image = Arc::clone(&metadata.borrow_and_update().image);
                    long_work::over_partitions(&image, || self.reconcile_changed(&applied, &image));
                    applied = image;
                }
                changed = directories.changed() => {
                    if changed.is_err() { return }
                    self.impair();
                    long_work::over_partitions(&applied, || self.reconcile_all(&applied));
                }
            }
        }
    }

    fn warn_of_ignored_min_isr(&self, image: &MetadataImage) {
        let configured = self.config.min_isr;
        let cluster = image.config(&ConfigResource::Broker(None), "min.insync.replicas");
        if let Some(cluster) = cluster.and_then(|value| value.parse::<usize>().ok())
            && cluster < configured
        {
            tracing::warn!(
                "min.insync.replicas={configured} in this broker's properties is overridden by the cluster-wide value \
                 {cluster}; to raise that, run `plimsoll config set cluster min.insync.replicas={configured}`"
            );
        }
    }

    /// Reports readiness once all replicas are reconciled. The timeout keeps a hung directory from delaying
    /// the replicas in other directories.
    async fn report_ready(self: Arc<Self>) {
        const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
        let mut reconciled = self.reconciled.subscribe();
        let none_left = reconciled.wait_for(|_| self.reconciling().is_empty());
        let _ = tokio::time::timeout(WAIT_TIMEOUT, none_left).await;
        self.ready.send_replace(true);
    }

    /// Periodically lets leaders remove lagging followers from the ISR.
    async fn tick(self: Arc<Self>) {
        let mut interval = tokio::time::interval(self.config.lag_max / 2);
        interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            interval.tick().await;
            let now = Instant::now();
            let lag_max = self.config.lag_max;
            for partition in self.partitions() {
                partition.step(Event::Ticked { now, lag_max });
            }
        }
    }

    /// Retention and tiering move a log's start without its replica, and a fetch session reads no idle partition.
    async fn announce_log_starts(self: Arc<Self>) {
        loop {
            tokio::time::sleep(Duration::from_secs(1)).await;
            for partition in self.partitions() {
                partition.announce_start();
            }
        }
    }

    fn has_saturated_directory(&self) -> bool {
        self.logs.directories().iter().any(|directory| directory.state == State::Saturated)
    }

    /// Immediately stops each replica whose log is unreadable from leading or following.
    fn impair(&self) {
        for partition in self.partitions() {
            if let Some(why) = partition.log().unreadable()
                && !partition.is_impaired()
            {
                partition.step(Event::Impaired(why));
            }
        }
    }

    /// A partition's leader, if that is another broker.
    #[must_use]
    pub fn leader_elsewhere(
        &self,
        topic: &str,
        topic_id: Uuid,
        partition: i32,
    ) -> Option<(BrokerId, LeaderEpoch)> {
        let metadata = self.metadata.borrow();
        let partition = described(&metadata.image, topic, topic_id, partition)?;
        let leader = partition.leader.filter(|leader| *leader != self.config.node_id)?;
        Some((leader, partition.leader_epoch))
    }

    /// Waits until this broker has handed over leadership of the partition, or no other healthy in-sync replica is
    /// left to take it over.
    pub async fn handed_over(&self, topic: &str, topic_id: Uuid, partition: i32) {
        let is_over = |metadata: &Metadata| {
            described(&metadata.image, topic, topic_id, partition).is_none_or(|partition| {
                let me = self.config.node_id;
                partition.leader != Some(me) || healthy_in_sync(&metadata.image, partition, me) == 0
            })
        };
        // Ignore the result: the wait fails only when the broker stops.
        let _ = self.metadata.clone().wait_for(is_over).await;
    }

    /// The host and port of a broker's listener.
    #[must_use]
    pub fn endpoint(&self, broker: BrokerId, listener: &str) -> Option<(String, u16)> {
        let metadata = self.metadata.borrow();
        let endpoint = metadata.image.endpoint(broker, listener)?;
        Some((endpoint.host.clone(), endpoint.port))
    }

    /// Returns the preferred read replica for a consumer in `rack`: an in-sync replica in that rack, if the leader is
    /// in a different rack.
    #[must_use]
    pub fn nearer_replica(&self, partition: &Partition, rack: &str) -> Option<BrokerId> {
        self.nearer_replica_at(partition, rack, partition.log().high_watermark())
    }

    /// Like [`Self::nearer_replica`], among the followers whose logs cover `offset`. Any other would send the
    /// consumer back.
    pub(super) fn nearer_replica_at(
        &self,
        partition: &Partition,
        rack: &str,
        offset: Offset,
    ) -> Option<BrokerId> {
        if !self.config.rack_aware || rack.is_empty() {
            return None;
        }
        let metadata = self.metadata.borrow();
        let is_near = |broker: &BrokerId| {
            let broker = metadata.image.broker(*broker);
            broker.is_some_and(|broker| !broker.fenced && broker.rack.as_deref() == Some(rack))
        };
        if is_near(&self.config.node_id) {
            return None;
        }
        partition.leading(|leader| leader.in_sync_at(offset).find(is_near))?
    }

    /// Whether `epoch` is the registered broker epoch of `replica`. Also true if `epoch` is negative (unknown), or
    /// the broker is not in the metadata.
    pub(super) fn is_registered(&self, replica: BrokerId, epoch: BrokerEpoch) -> bool {
        epoch.0 < 0 || self.metadata.borrow().image.broker(replica).is_none_or(|broker| broker.epoch == epoch)
    }

    /// Whether the controller would let `replica` join an ISR.
    #[must_use]
    pub fn may_join(&self, replica: BrokerId, epoch: BrokerEpoch) -> bool {
        let metadata = self.metadata.borrow();
        metadata.image.broker(replica).is_some_and(|broker| {
            !broker.fenced && !broker.in_controlled_shutdown && (epoch.0 < 0 || broker.epoch == epoch)
        })
    }
}

pub(super) fn assignment(view: &ReplicaView<'_>) -> Assignment {
    let wanted = view.partition;
    Assignment {
        leader: wanted.leader,
        leader_epoch: wanted.leader_epoch,
        partition_epoch: wanted.partition_epoch,
        isr: wanted.isr.clone(),
        replicas: wanted.replicas.clone(),
        min_isr: view.min_isr(),
        saturated: view.saturated_peers(),
    }
}

/// Looks up a partition by topic id, or by topic name if the id is nil.
fn described<'a>(
    image: &'a MetadataImage,
    topic: &str,
    topic_id: Uuid,
    partition: i32,
) -> Option<&'a PartitionImage> {
    let topic = if topic_id.is_nil() { image.topic(topic) } else { image.topic_by_id(TopicId(topic_id)) };
    image.partition(topic?.id, partition)
}
