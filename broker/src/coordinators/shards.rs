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
use wire::ids::{LeaderEpoch, Offset, TopicId};

use super::clock::Clock;
use super::lead::{UnknownOutcome, load, until_committed, until_committed_or_stuck, write};
use super::load_memory::LoadMemory;
use super::shard::Shard;
use crate::lifecycle::Metadata;
use crate::network::Backoff;
use crate::replica::{Partition, ReplicaManager};

/// The topic id and leader epoch in which this broker leads a partition. A topic that is created again starts at
/// epoch 0 again.
type Term = (TopicId, LeaderEpoch);

/// What a coordinator does if the end of its log is not committed, and cannot be until more replicas are in sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BelowMinIsr {
    /// It answers requests, so that consumers can still fetch their offsets. Its background tasks wait.
    Serve,
    /// It keeps loading, because a response could announce a decision that is lost later.
    Wait,
}

/// Background tasks that run while the coordinator leads in an epoch, once what it has loaded is committed.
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
    below_min_isr: BelowMinIsr,
    clock: Clock,
    load_memory: Arc<LoadMemory>,
    replicas: Arc<ReplicaManager>,
    metadata: watch::Receiver<Metadata>,
    make: Box<dyn Fn(Millis) -> M + Send + Sync>,
    background_tasks: BackgroundTasks<M>,
    states: RwLock<HashMap<i32, ShardState<M>>>,
}

impl<M: CoordinatorShard> Shards<M> {
    pub(super) fn new(
        topic: &'static str,
        below_min_isr: BelowMinIsr,
        load_memory: Arc<LoadMemory>,
        replicas: Arc<ReplicaManager>,
        metadata: watch::Receiver<Metadata>,
        make: impl Fn(Millis) -> M + Send + Sync + 'static,
        background_tasks: BackgroundTasks<M>,
    ) -> Arc<Self> {
        let clock = Clock::start();
        let states = RwLock::default();
        Arc::new(Self {
            topic,
            below_min_isr,
            clock,
            load_memory,
            replicas,
            metadata,
            make: Box::new(make),
            background_tasks,
            states,
        })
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
        // The metadata names this broker as a leader a moment before that partition's task begins to load.
        let led = self.led(&self.metadata.borrow().image);
        let states = self.states.read();
        if led.keys().any(|partition| !states.contains_key(partition)) {
            return Err(ResponseError::CoordinatorLoadInProgress);
        }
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
        let mut epoch_senders = BTreeMap::<i32, watch::Sender<Option<Term>>>::new();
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

    /// The partitions that this broker leads, each with its term.
    fn led(&self, image: &MetadataImage) -> BTreeMap<i32, Term> {
        let Some(topic) = image.topic(self.topic) else { return BTreeMap::new() };
        let me = self.replicas.node_id();
        let led = topic.partitions.iter().filter(|(_, partition)| partition.leader == Some(me));
        led.map(|(number, partition)| (*number, (topic.id, partition.leader_epoch))).collect()
    }

    /// Runs one partition's coordinator in each epoch in which this broker leads it.
    async fn run_shard(
        self: Arc<Self>,
        partition: i32,
        mut led: watch::Receiver<Option<Term>>,
        stop: CancellationToken,
    ) {
        loop {
            let term = *led.borrow_and_update();
            if let Some(term) = term {
                tokio::select! {
                    () = self.lead(partition, term, &mut led) => {}
                    () = stop.cancelled() => {}
                }
                self.set_state(partition, None);
            } else if led.changed().await.is_err() {
                return;
            }
            if stop.is_cancelled() || led.has_changed().is_err() {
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

    /// Loads and runs the coordinator until the term ends. It is loaded again after a write of unknown outcome.
    async fn lead(&self, partition: i32, term: Term, led: &mut watch::Receiver<Option<Term>>) {
        let mut backoff = Backoff::default();
        self.set_state(partition, Some(ShardState::Loading));
        loop {
            let loaded = tokio::select! {
                loaded = self.load(partition, term) => loaded,
                _ = led.changed() => return,
            };
            if let Some(loaded) = loaded {
                let Err(error) = self.serve(loaded, term.1, led).await else { return };
                self.set_state(partition, Some(ShardState::Loading));
                tracing::info!(%error, "unloaded a coordinator");
                backoff = Backoff::default();
            }
            tokio::select! {
                () = backoff.wait() => {}
                _ = led.changed() => return,
            }
        }
    }

    /// Appends a loaded coordinator's records until the term ends.
    async fn serve(
        &self,
        (replica, mut machine, end): (Arc<Partition>, M, Offset),
        epoch: LeaderEpoch,
        led: &mut watch::Receiver<Option<Term>>,
    ) -> Result<(), UnknownOutcome> {
        // Start the session timers only after loading, because members cannot heartbeat until then.
        machine.loaded(self.clock.now());
        let shard = Arc::new(Shard::new(machine, self.clock));
        self.set_state(replica.name().partition, Some(ShardState::Serving(Arc::clone(&shard))));
        let tasks =
            (self.background_tasks)(Led { shard: Arc::clone(&shard), replica: Arc::clone(&replica), epoch });
        let loaded_from = Arc::clone(&replica);
        let _background_tasks = AbortOnDropHandle::new(tokio::spawn(async move {
            until_committed(&loaded_from, end).await;
            tasks.await;
        }));
        loop {
            // Await the write outside the `select!` below, so that its requests get its outcome.
            write(&shard, &replica, epoch).await?;
            let deadline = shard.with(|machine, _| machine.deadline());
            tokio::select! {
                () = shard.stepped.notified() => {}
                () = self.sleep_until(deadline) => {}
                _ = led.changed() => return Ok(()),
            }
        }
    }

    /// Replays the log, and waits until that is committed: the next election could otherwise lose records on which a
    /// response is based. Also returns the log end offset.
    async fn load(&self, partition: i32, (id, epoch): Term) -> Option<(Arc<Partition>, M, Offset)> {
        let replica = self.replicas.find(self.topic, id.0, partition).ok()?;
        replica.leading(|leader| leader.epoch()).filter(|leading| *leading == epoch)?;
        let mut machine = (self.make)(self.clock.now());
        let end = match load(&mut machine, &replica, self.clock, &self.load_memory).await {
            Ok(end) => end,
            Err(error) => {
                tracing::warn!(topic = self.topic, partition, %error, "a coordinator cannot be loaded yet");
                self.set_state(partition, Some(ShardState::Unloadable(error.to_string())));
                return None;
            }
        };
        if !until_committed_or_stuck(&replica, end).await && self.below_min_isr == BelowMinIsr::Wait {
            let reason = "its last records are not committed, and fewer than min.insync.replicas are in sync";
            self.set_state(partition, Some(ShardState::Unloadable(reason.to_owned())));
            until_committed(&replica, end).await;
        }
        Some((replica, machine, end))
    }

    async fn sleep_until(&self, at: Option<Millis>) {
        match at {
            Some(at) => tokio::time::sleep_until(self.clock.instant(at)).await,
            None => std::future::pending().await,
        }
    }
}
