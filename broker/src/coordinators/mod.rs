//! The coordinators of this broker: one for each partition of `__consumer_offsets`, `__transaction_state` and
//! `__share_group_state` that it leads.
//!
//! The state machines are in the `coordinator` crate. This module connects them to the logs, the clock and
//! other brokers.

mod batches;
mod clock;
mod config;
pub mod internal_topics;
mod lead;
mod leaders;
mod load_memory;
mod markers;
mod name_changes;
mod peers;
mod persister;
mod producer_ids;
mod shard;
mod shards;
mod share_tasks;
mod topic_creator;
mod topics;
mod verification;

use std::sync::Arc;

use coordinator::group::{GroupConfig, Groups};
use coordinator::journal::{Millis, Reply};
use coordinator::share::{ShareStates, coordinator_key};
use coordinator::transaction::{TransactionVersion, Transactions};
use futures::FutureExt as _;
use kafka_protocol::ResponseError;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use wire::ids::{BrokerId, ProducerId, TopicPartition};
use wire::records::share_state::SharePartitionKey;

use crate::coordinators::internal_topics::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use crate::lifecycle::{Lifecycle, Metadata};
use crate::replica::ReplicaManager;

pub use crate::deprecated::coordinators::*;
pub use config::CoordinatorConfig;
pub(crate) use persister::{Persister, WRITE_TOKEN_TAG};
pub use verification::{VerificationGuard, VerificationRequest, VerificationResults};

use leaders::Leaders;
use peers::Peers;
use producer_ids::ProducerIds;
use shards::{BelowMinIsr, Shards};
use topic_creator::TopicCreator;
use topics::LiveTopics;
use verification::Admitted;

/// The coordinators of this broker.
pub struct Coordinators {
    groups: Arc<Shards<Groups>>,
    transactions: Arc<Shards<Transactions>>,
    share_states: Arc<Shards<ShareStates>>,
    persister: Arc<Persister>,
    leaders: Leaders,
    topic_creator: Arc<TopicCreator>,
    config: CoordinatorConfig,
    metadata: watch::Receiver<Metadata>,
    producer_ids: ProducerIds,
    peers: Arc<Peers>,
    admitted: Admitted,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl std::fmt::Debug for Coordinators {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Coordinators").field("config", &self.config).finish_non_exhaustive()
    }
}

impl Coordinators {
    /// Starts a coordinator for each internal partition that this broker leads, now or later.
    #[must_use]
    pub fn start(
        config: CoordinatorConfig,
        replicas: &Arc<ReplicaManager>,
        lifecycle: &Lifecycle,
    ) -> Arc<Self> {
        let metadata = lifecycle.metadata();
        let me = replicas.node_id();
        let group_config = Arc::new(config.groups.clone());
        let topics = Arc::new(LiveTopics {
            metadata: metadata.clone(),
            me,
            config: config.protocols.clone(),
            name_changes: Default::default(),
        });
        let peers = Arc::new(Peers::new(me, config.inter_broker_listener.clone(), lifecycle));
        let persister = Arc::new(Persister::new(me, Arc::clone(&peers), metadata.clone()));

        let load_memory = Arc::new(load_memory::LoadMemory::default());
        let for_groups = Arc::clone(&persister);
        let groups = Shards::new(
            OFFSETS_TOPIC,
            BelowMinIsr::Serve,
            Arc::clone(&load_memory),
            Arc::clone(replicas),
            metadata.clone(),
            move |now| Groups::new(Arc::clone(&group_config), Arc::clone(&topics) as _, now),
            Box::new(move |led| share_tasks::run(led.shard, Arc::clone(&for_groups)).boxed()),
        );

        let for_trimming = metadata.clone();
        let share_states = Shards::new(
            SHARE_STATE_TOPIC,
            BelowMinIsr::Serve,
            Arc::clone(&load_memory),
            Arc::clone(replicas),
            metadata.clone(),
            |_| ShareStates::default(),
            Box::new(move |led| share_tasks::trim_log(led.shard, led.replica, for_trimming.clone()).boxed()),
        );

        let transaction_config = Arc::new(config.transactions.clone());
        let features = metadata.clone();
        let version = TransactionVersion::new(move || features.borrow().image.feature("transaction.version"));
        let markers_replicas = Arc::clone(replicas);
        let markers_peers = Arc::clone(&peers);
        let markers_metadata = metadata.clone();
        let transactions = Shards::new(
            TRANSACTIONS_TOPIC,
            BelowMinIsr::Wait,
            Arc::clone(&load_memory),
            Arc::clone(replicas),
            metadata.clone(),
            move |_| Transactions::new(Arc::clone(&transaction_config)).following(version.clone()),
            Box::new(move |led| {
                let peers = Arc::clone(&markers_peers);
                let metadata = markers_metadata.clone();
                markers::end_transactions(led, Arc::clone(&markers_replicas), peers, metadata).boxed()
            }),
        );

        let tasks = TaskTracker::new();
        let stop = CancellationToken::new();
        tasks.spawn(Arc::clone(&groups).run(stop.clone()));
        tasks.spawn(Arc::clone(&transactions).run(stop.clone()));
        tasks.spawn(Arc::clone(&share_states).run(stop.clone()));
        let forgetting = (Arc::clone(&groups), Arc::clone(&share_states));
        tasks.spawn(forget_deleted_topics(forgetting, metadata.clone(), stop.clone()));

        Arc::new(Self {
            groups,
            transactions,
            share_states,
            persister,
            leaders: Leaders::new(me, config.inter_broker_listener.clone(), lifecycle),
            topic_creator: TopicCreator::new(lifecycle.controllers(), tasks.clone(), stop.clone()),
            config,
            metadata,
            producer_ids: ProducerIds::new(me, lifecycle.controllers(), lifecycle.broker_status()),
            peers,
            admitted: Admitted::default(),
            tasks,
            stop,
        })
    }

    /// Stops all coordinators. Pending requests fail with NOT_COORDINATOR.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }

    /// The group settings.
    #[must_use]
    pub fn group_config(&self) -> &GroupConfig {
        &self.config.groups
    }

    /// Runs `step` on a group's coordinator, and awaits its reply.
    ///
    /// # Errors
    /// When this broker is not the coordinator, or is still loading.
    pub async fn ask_groups<T>(
        &self,
        group_id: &str,
        step: impl FnOnce(&mut Groups, Reply<T>, Millis),
    ) -> Result<T, ResponseError> {
        self.groups.call(group_id, step).await
    }

    /// Runs `step` on a group's coordinator, and returns its result at once.
    ///
    /// # Errors
    /// When this broker is not the coordinator, or is still loading.
    pub fn with_groups<T>(
        &self,
        group_id: &str,
        step: impl FnOnce(&mut Groups, Millis) -> T,
    ) -> Result<T, ResponseError> {
        Ok(self.groups.find(group_id)?.step(step))
    }

    /// Collects results from every group coordinator on this broker.
    ///
    /// # Errors
    /// When any coordinator is still loading.
    pub fn all_groups<T>(&self, read: impl Fn(&Groups) -> Vec<T>) -> Result<Vec<T>, ResponseError> {
        let shards = self.groups.all()?;
        Ok(shards.iter().flat_map(|shard| shard.with(|groups, _| read(groups))).collect())
    }

    /// Runs `step` on the group coordinator of `partition`, and awaits its reply.
    ///
    /// # Errors
    /// When this broker is not the coordinator, or is still loading.
    pub async fn ask_groups_of<T>(
        &self,
        partition: i32,
        step: impl FnOnce(&mut Groups, Reply<T>, Millis),
    ) -> Result<T, ResponseError> {
        let (reply, response) = Reply::channel();
        self.groups.get(partition)?.step(|groups, now| step(groups, reply, now));
        response.await.map_err(|_| ResponseError::NotCoordinator)
    }

    /// Runs `step` on a transactional id's coordinator, and awaits its reply.
    ///
    /// # Errors
    /// When this broker is not the coordinator, or is still loading.
    pub async fn ask_transactions<T>(
        &self,
        transactional_id: &str,
        step: impl FnOnce(&mut Transactions, Reply<T>, Millis),
    ) -> Result<T, ResponseError> {
        self.transactions.call(transactional_id, step).await
    }

    /// Runs `step` on a transactional id's coordinator, and returns its result at once.
    ///
    /// # Errors
    /// When this broker is not the coordinator, or is still loading.
    pub fn with_transactions<T>(
        &self,
        transactional_id: &str,
        step: impl FnOnce(&mut Transactions, Millis) -> T,
    ) -> Result<T, ResponseError> {
        Ok(self.transactions.find(transactional_id)?.step(step))
    }

    /// Collects results from every transaction coordinator on this broker.
    ///
    /// # Errors
    /// When any coordinator is still loading.
    pub fn all_transactions<T>(
        &self,
        read: impl Fn(&Transactions, Millis) -> Vec<T>,
    ) -> Result<Vec<T>, ResponseError> {
        let shards = self.transactions.all()?;
        Ok(shards.iter().flat_map(|shard| shard.with(|transactions, now| read(transactions, now))).collect())
    }

    /// Runs `step` on a share partition's coordinator, and awaits its reply.
    ///
    /// # Errors
    /// When this broker is not the coordinator, or is still loading.
    pub async fn ask_share_states<T>(
        &self,
        key: &SharePartitionKey,
        step: impl FnOnce(&mut ShareStates, Reply<T>, Millis),
    ) -> Result<T, ResponseError> {
        self.share_states.call(&coordinator_key(key), step).await
    }

    /// Reads the state of a share partition's coordinator.
    ///
    /// # Errors
    /// When this broker is not the coordinator, or is still loading.
    pub fn with_share_states<T>(
        &self,
        key: &SharePartitionKey,
        read: impl FnOnce(&mut ShareStates) -> T,
    ) -> Result<T, ResponseError> {
        Ok(self.share_states.find(&coordinator_key(key))?.with(|states, _| read(states)))
    }

    /// The client for the share coordinators.
    pub(crate) fn persister(&self) -> &Arc<Persister> {
        &self.persister
    }

    /// The client for partition leaders.
    pub(crate) fn leaders(&self) -> &Leaders {
        &self.leaders
    }

    /// Returns the component that creates the internal topics that groups need.
    pub(crate) fn topic_creator(&self) -> &Arc<TopicCreator> {
        &self.topic_creator
    }

    /// Allocates a producer id.
    ///
    /// # Errors
    /// When no block of ids can be obtained from the controller.
    pub async fn new_producer_id(&self) -> Result<ProducerId, ResponseError> {
        self.producer_ids.next().await
    }

    /// Describes the coordinators that cannot load or write their partitions.
    pub(crate) fn problems(&self) -> impl Iterator<Item = String> + use<> {
        [self.groups.problem(), self.transactions.problem(), self.share_states.problem()]
            .into_iter()
            .flatten()
    }

    /// The coordinators' monotonic time, which ignores steps of the wall clock.
    #[must_use]
    pub fn now(&self) -> Millis {
        self.groups.now()
    }

    /// The coordinator of a group or transactional id.
    fn leader_of(&self, topic: &str, id: &str) -> Option<BrokerId> {
        let metadata = self.metadata.borrow();
        let topic = metadata.image.topic(topic)?;
        let partition = coordinator::partition_of(id, i32::try_from(topic.partitions.len()).ok()?);
        topic.partitions.get(&partition)?.leader
    }

    /// The `__consumer_offsets` partition of a group.
    #[must_use]
    pub fn partition_of_group(&self, group_id: &str) -> Option<TopicPartition> {
        let partitions = self.metadata.borrow().image.topic(OFFSETS_TOPIC)?.partitions.len();
        let partition = coordinator::partition_of(group_id, i32::try_from(partitions).ok()?);
        Some(TopicPartition::new(OFFSETS_TOPIC, partition))
    }
}

async fn forget_deleted_topics(
    (groups, share_states): (Arc<Shards<Groups>>, Arc<Shards<ShareStates>>),
    mut metadata: watch::Receiver<Metadata>,
    stop: CancellationToken,
) {
    let mut known = Arc::clone(&metadata.borrow_and_update().image);
    loop {
        tokio::select! {
            changed = metadata.changed() => if changed.is_err() { return },
            () = stop.cancelled() => return,
        }
        let image = Arc::clone(&metadata.borrow_and_update().image);
        let id = |image: &metadata::MetadataImage, name: &str| image.topic(name).map(|topic| topic.id);
        let is_gone = |name: &&_| {
            let name = wire::ids::TopicName::as_str(name);
            id(&known, name).is_some_and(|former| id(&image, name) != Some(former))
        };
        for topic in image.changed_topics(&known).filter(is_gone) {
            // Notify only the loaded coordinators of the topic's deletion. A coordinator that is still loading will
            // recognize the stale state by comparing topic ids.
            for shard in groups.serving() {
                shard.step(|groups, _| groups.forget_topic(topic));
            }
            let former = id(&known, topic.as_str());
            for shard in share_states.serving() {
                shard.step(|states, now| former.into_iter().for_each(|id| states.forget_topic(id, now)));
            }
        }
        known = image;
    }
}
