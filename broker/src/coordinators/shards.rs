//! Manages this broker's group, transaction or share coordinators. There is one state machine for each partition of
//! the internal topic that this broker leads.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use coordinator::journal::{CoordinatorShard, Millis, Reply};
use coordinator::partition_of;
use futures::future::BoxFuture;
use kafka_protocol::ResponseError;
use metadata::MetadataImage;
use parking_lot::RwLock;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};
use tracing::Instrument as _;
use uuid::Uuid;
use wire::ids::LeaderEpoch;

use super::clock::Clock;
use super::lead::{load, until_committed, write};
use super::shard::Shard;
use crate::lifecycle::Metadata;
use crate::network::Backoff;
use crate::replica::{Partition, ReplicaManager};

/// Background tasks that run while the coordinator leads in an epoch.
pub(super) type BackgroundTasks<M> = Box<dyn Fn(Led<M>) -> BoxFuture<'static, ()> + Send + Sync>;

/// A coordinator with its replica and leader epoch.
pub(super) struct Led<M> {
    pub(super) shard: Arc<Shard<M>>,
    pub(super) replica: Arc<Partition>,
    pub(super) epoch: LeaderEpoch,
}

#[derive(Debug)]
enum ShardState<M> {
    Loading,
    /// Loading has failed with this error, and is retried.
    Unloadable(String),
    Serving(Arc<Shard<M>>),
}

/// This broker's group, transaction or share coordinators: one for each partition of `topic` that it leads.
pub(super) struct Shards<M> {
    topic: &'static str,
    clock: Clock,
    replicas: Arc<ReplicaManager>,
    metadata: watch::Receiver<Metadata>,
    make: Box<dyn Fn(Millis) -> M + Send + Sync>,
    background_tasks: BackgroundTasks<M>,
    states: RwLock<HashMap<i32, ShardState<M>>>,
}

impl<M: CoordinatorShard> Shards<M> {
    pub(super) fn new(
        topic: &'static str,
        replicas: Arc<ReplicaManager>,
        metadata: watch::Receiver<Metadata>,
        make: impl Fn(Millis) -> M + Send + Sync + 'static,
        background_tasks: BackgroundTasks<M>,
    ) -> Arc<Self> {
        let clock = Clock::start();
        let states = RwLock::default();
        Arc::new(Self { topic, clock, replicas, metadata, make: Box::new(make), background_tasks, states })
    }

    pub(super) fn now(&self) -> Millis {
        self.clock.now()
    }

    /// The coordinator of a group or a transactional id.
    pub(super) fn find(&self, id: &str) -> Result<Arc<Shard<M>>, ResponseError> {
        let partitions = self.metadata.borrow().image.topic(self.topic).map(|topic| topic.partitions.len());
        let partitions = partitions.and_then(|count| i32::try_from(count).ok());
        let partition = partition_of(id, partitions.ok_or(ResponseError::CoordinatorNotAvailable)?);
        self.get(partition)
    }

    /// The coordinator that keeps its state in `partition`.
    pub(super) fn get(&self, partition: i32) -> Result<Arc<Shard<M>>, ResponseError> {
        match self.states.read().get(&partition) {
            Some(ShardState::Serving(shard)) => Ok(Arc::clone(shard)),
            Some(ShardState::Loading | ShardState::Unloadable(_)) => {
                Err(ResponseError::CoordinatorLoadInProgress)
            }
            None => Err(ResponseError::NotCoordinator),
        }
    }

    /// Returns a health message if any coordinator cannot load or write its partition. The message describes the
    /// first failure and says how many more there are.
    pub(super) fn problem(&self) -> Option<String> {
        let failure = |(partition, state): (&i32, &ShardState<M>)| match state {
            ShardState::Loading => None,
            ShardState::Unloadable(error) => Some((*partition, "load", error.clone())),
            ShardState::Serving(shard) => Some((*partition, "write", shard.failure()?)),
        };
        let failures: Vec<_> = self.states.read().iter().filter_map(failure).collect();
        let (partition, action, error) = failures.iter().min()?;
        let others =
            if failures.len() > 1 { format!(" and {} more", failures.len() - 1) } else { String::new() };
        let broker = self.replicas.node_id();
        let topic = self.topic;
        Some(format!("broker {broker}'s coordinator cannot {action} {topic}-{partition}{others}: {error}"))
    }

    /// Every coordinator on this broker. Fails if any is still loading.
    pub(super) fn all(&self) -> Result<Vec<Arc<Shard<M>>>, ResponseError> {
        let states = self.states.read();
        let serving = |state: &ShardState<M>| match state {
            ShardState::Serving(shard) => Ok(Arc::clone(shard)),
            ShardState::Loading | ShardState::Unloadable(_) => Err(ResponseError::CoordinatorLoadInProgress),
        };
        states.values().map(serving).collect()
    }

    /// The coordinators on this broker that have been loaded.
    pub(super) fn serving(&self) -> Vec<Arc<Shard<M>>> {
        let serving = |state: &ShardState<M>| match state {
            ShardState::Serving(shard) => Some(Arc::clone(shard)),
            ShardState::Loading | ShardState::Unloadable(_) => None,
        };
        self.states.read().values().filter_map(serving).collect()
    }

    /// Runs `step` on the coordinator of `id`, and awaits its reply.
    pub(super) async fn call<T>(
        &self,
        id: &str,
        step: impl FnOnce(&mut M, Reply<T>, Millis),
    ) -> Result<T, ResponseError> {
        let shard = self.find(id)?;
        let (reply, response) = Reply::channel();
        shard.step(|machine, now| step(machine, reply, now));
        drop(shard);
        // A closed channel means that the coordinator was unloaded, so return NOT_COORDINATOR.
        response.await.map_err(|_| ResponseError::NotCoordinator)
    }

    /// Follows the metadata, and passes each partition's leader epoch to its task.
    pub(super) async fn run(self: Arc<Self>, stop: CancellationToken) {
        let tasks = TaskTracker::new();
        let mut metadata = self.metadata.clone();
        let mut epoch_senders = BTreeMap::<i32, watch::Sender<Option<LeaderEpoch>>>::new();
        loop {
            let led = self.led(&metadata.borrow_and_update().image);
            for partition in led
                .keys()
                .filter(|partition| !epoch_senders.contains_key(*partition))
                .copied()
                .collect::<Vec<_>>()
            {
                let (epoch_sender, epoch) = watch::channel(None);
                let span = tracing::error_span!("coordinator", partition = %format_args!("{}-{partition}", self.topic));
                tasks.spawn(Arc::clone(&self).run_shard(partition, epoch, stop.clone()).instrument(span));
                epoch_senders.insert(partition, epoch_sender);
            }
            for (partition, epoch_sender) in &epoch_senders {
                let epoch = led.get(partition).copied();
                epoch_sender.send_if_modified(|present| std::mem::replace(present, epoch) != epoch);
            }
            tokio::select! {
                changed = metadata.changed() => if changed.is_err() { break },
                () = stop.cancelled() => break,
            }
        }
        drop(epoch_senders);
        tasks.close();
        tasks.wait().await;
    }

    /// The partitions that this broker leads, each with its epoch.
    fn led(&self, image: &MetadataImage) -> BTreeMap<i32, LeaderEpoch> {
        let me = self.replicas.node_id();
        let partitions = image.topic(self.topic).into_iter().flat_map(|topic| &topic.partitions);
        let led = partitions.filter(|(_, partition)| partition.leader == Some(me));
        led.map(|(number, partition)| (*number, partition.leader_epoch)).collect()
    }

    /// Runs one partition's coordinator in each epoch in which this broker leads it.
    async fn run_shard(
        self: Arc<Self>,
        partition: i32,
        mut led: watch::Receiver<Option<LeaderEpoch>>,
        stop: CancellationToken,
    ) {
        loop {
            let epoch = *led.borrow_and_update();
            if let Some(epoch) = epoch {
                self.set_state(partition, Some(ShardState::Loading));
                tokio::select! {
                    () = self.lead(partition, epoch, &mut led) => {}
                    () = stop.cancelled() => {}
                }
                self.set_state(partition, None);
            } else if led.changed().await.is_err() {
                return;
            }
            if stop.is_cancelled() {
                return;
            }
        }
    }

    fn set_state(&self, partition: i32, state: Option<ShardState<M>>) {
        let mut states = self.states.write();
        match state {
            Some(state) => states.insert(partition, state),
            None => states.remove(&partition),
        };
    }

    /// Loads the coordinator from its partition, then appends its records until the leader epoch changes.
    async fn lead(&self, partition: i32, epoch: LeaderEpoch, led: &mut watch::Receiver<Option<LeaderEpoch>>) {
        let mut backoff = Backoff::default();
        let (replica, mut machine) = loop {
            match self.load(partition, epoch).await {
                Some(loaded) => break loaded,
                None => tokio::select! {
                    () = backoff.wait() => {}
                    _ = led.changed() => return,
                },
            }
        };
        tokio::select! {
            () = until_committed(&replica) => {}
            _ = led.changed() => return,
        }

        // Start the session timers only after loading, because members cannot heartbeat until then.
        machine.loaded(self.clock.now());
        let shard = Arc::new(Shard::new(machine, self.clock));
        self.set_state(partition, Some(ShardState::Serving(Arc::clone(&shard))));
        let leadership = Led { shard: Arc::clone(&shard), replica: Arc::clone(&replica), epoch };
        let _background_tasks = AbortOnDropHandle::new(tokio::spawn((self.background_tasks)(leadership)));
        loop {
            // Await the write outside the `select!` below, so that a leader epoch change cannot cancel it. A
            // cancelled append could still reach the log after the next epoch's coordinator had loaded it.
            write(&shard, &replica, epoch).await;
            let deadline = shard.with(|machine, _| machine.deadline());
            tokio::select! {
                () = shard.stepped.notified() => {}
                () = self.sleep_until(deadline) => {}
                _ = led.changed() => return,
            }
        }
    }

    async fn load(&self, partition: i32, epoch: LeaderEpoch) -> Option<(Arc<Partition>, M)> {
        let replica = self.replicas.find(self.topic, Uuid::nil(), partition).ok()?;
        replica.leading(|leader| leader.epoch()).filter(|leading| *leading == epoch)?;
        let mut machine = (self.make)(self.clock.now());
        match load(&mut machine, &replica, self.clock).await {
            Ok(()) => Some((replica, machine)),
            Err(error) => {
                tracing::warn!(topic = self.topic, partition, %error, "a coordinator cannot be loaded yet");
                self.set_state(partition, Some(ShardState::Unloadable(error.to_string())));
                None
            }
        }
    }

    async fn sleep_until(&self, at: Option<Millis>) {
        match at {
            Some(at) => tokio::time::sleep_until(self.clock.instant(at)).await,
            None => std::future::pending().await,
        }
    }
}
