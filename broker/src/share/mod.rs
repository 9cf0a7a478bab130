//! Share partitions on their leader (KIP-932), where members acquire and acknowledge records.
//!
//! The state machine is in `coordinator::share`, and the share coordinators persist its state.

mod dead_letter_batch;
mod dead_letters;
mod found;
mod partition;
mod session;
mod settings;

use std::collections::HashMap;
use std::future::ready;
use std::pin::pin;
use std::sync::Arc;

use coordinator::journal::{Millis, owned_text};
use futures::FutureExt as _;
use futures::future::Either;
use futures::stream::FuturesUnordered;
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use wire::ids::LeaderEpoch;
use wire::records::share_state::SharePartitionKey;

use crate::config::BrokerConfig;
use crate::coordinators::{Coordinators, Persister};
use crate::lifecycle::Metadata;
use crate::memory::BUDGET;
use crate::memory::sessions::SessionLimits;
use crate::replica::{Partition, ReplicaManager};

pub(crate) use partition::{AcquiredBatches, SharePartition, Wanted};
pub(crate) use session::{Member, SessionAction, ShareSessions, Shared};

use settings::ShareSettings;

/// Holds a share partition once it is loaded. The loading task holds the lock, so that other requests wait for it.
type Slot = Arc<tokio::sync::Mutex<LastLoad>>;

#[derive(Debug, Default)]
struct LastLoad {
    partition: Option<Arc<SharePartition>>,
    /// When the last load failed, and why.
    failure: Option<(Instant, ResponseError)>,
}

type Opened = Result<Arc<SharePartition>, ResponseError>;

/// The share partitions of this broker.
#[derive(Debug)]
pub struct Shares {
    config: BrokerConfig,
    metadata: watch::Receiver<Metadata>,
    replicas: Arc<ReplicaManager>,
    coordinators: Arc<Coordinators>,
    persister: Arc<Persister>,
    slots: Mutex<HashMap<SharePartitionKey, Slot>>,
    /// The share sessions on this broker.
    pub(crate) sessions: ShareSessions,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl Shares {
    pub(crate) fn new(
        config: BrokerConfig,
        metadata: watch::Receiver<Metadata>,
        replicas: Arc<ReplicaManager>,
        coordinators: Arc<Coordinators>,
    ) -> Arc<Self> {
        let sessions_max = usize::try_from(config.group_share_max_share_sessions).unwrap_or(0);
        Arc::new(Self {
            config,
            metadata,
            replicas,
            persister: Arc::clone(coordinators.persister()),
            coordinators,
            slots: Mutex::default(),
            sessions: ShareSessions::new(SessionLimits {
                count_max: sessions_max,
                bytes_max: BUDGET.cache_bytes(),
            }),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
        })
    }

    /// Closes all share partitions. The next leader redelivers the records that members have acquired.
    pub(crate) async fn stop(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }

    /// The clock for acquisition locks.
    pub(crate) fn now(&self) -> Millis {
        self.coordinators.now()
    }

    /// The group's record lock duration.
    pub(crate) fn lock_ms(&self, group_id: &str) -> i32 {
        i32::try_from(self.settings(group_id).limits.lock_ms).unwrap_or(i32::MAX)
    }

    /// Whether the group's members may renew their locks.
    pub(crate) fn may_renew(&self, group_id: &str) -> bool {
        self.settings(group_id).may_renew
    }

    fn settings(&self, group_id: &str) -> ShareSettings {
        ShareSettings::of(group_id, &self.metadata.borrow().image, &self.config, self.replicas.node_id())
    }

    /// Opens the share partitions concurrently. Partitions that are already open are yielded first, in order. The
    /// rest keep loading in the background even if the returned stream is dropped.
    pub(crate) fn open_all(
        self: &Arc<Self>,
        group_id: &StrBytes,
        partitions: &[Shared],
    ) -> FuturesUnordered<impl Future<Output = (Shared, Opened)> + use<>> {
        let open = |&partition: &Shared| self.open(group_id, partition).map(move |open| (partition, open));
        partitions.iter().map(open).collect()
    }

    /// Opens a share partition that this broker leads, and loads its state from the share coordinator if needed. The
    /// load continues if the returned future is dropped.
    pub(crate) fn open(
        self: &Arc<Self>,
        group_id: &StrBytes,
        partition: Shared,
    ) -> impl Future<Output = Opened> + use<> {
        match self.replica(partition).map(|(_, epoch)| self.opened(group_id, partition, epoch)) {
            Ok(Some(open)) => Either::Left(ready(Ok(open))),
            Err(error) => Either::Left(ready(Err(error))),
            Ok(None) => {
                let shares = Arc::clone(self);
                let group_id = owned_text(group_id);
                let task =
                    async move { shares.stop.run_until_cancelled(shares.load(&group_id, partition)).await };
                let opened = |opened: Result<Option<Opened>, _>| {
                    opened.ok().flatten().unwrap_or(Err(ResponseError::NotLeaderOrFollower))
                };
                Either::Right(self.tasks.spawn(task).map(opened))
            }
        }
    }

    fn replica(&self, (topic_id, partition): Shared) -> Result<(Arc<Partition>, LeaderEpoch), ResponseError> {
        // Reject the nil topic id, which would make the replica lookup fall back to the topic name.
        if topic_id.0.is_nil() {
            return Err(ResponseError::UnknownTopicId);
        }
        let replica =
            self.replicas.find("", topic_id.0, partition).map_err(|error| error.response_error())?;
        let epoch = replica.leading(|leader| leader.epoch()).ok_or(ResponseError::NotLeaderOrFollower)?;
        Ok((replica, epoch))
    }

    fn opened(
        &self,
        group_id: &StrBytes,
        (topic_id, partition): Shared,
        epoch: LeaderEpoch,
    ) -> Option<Arc<SharePartition>> {
        let key = SharePartitionKey { group_id: group_id.clone(), topic_id, partition };
        let slot = self.slots.lock().get(&key).cloned()?;
        let last = slot.try_lock().ok()?;
        last.partition.clone().filter(|found| found.is_current(epoch))
    }

    /// Loads a share partition, or takes the result of the load in progress.
    async fn load(self: &Arc<Self>, group_id: &StrBytes, partition: Shared) -> Opened {
        let (replica, epoch) = self.replica(partition)?;
        let (topic_id, partition) = partition;
        let key = SharePartitionKey { group_id: owned_text(group_id), topic_id, partition };
        let slot = {
            let mut slots = self.slots.lock();
            Arc::clone(slots.entry(key.clone()).or_default())
        };
        let asked_at = Instant::now();
        let mut last = slot.lock().await;
        if let Some(found) = last.partition.as_ref().filter(|found| found.is_current(epoch)) {
            return Ok(Arc::clone(found));
        }
        let loaded = match last.failure {
            // If each waiting request tried in turn, an unavailable coordinator would make the queue grow without limit.
            Some((failed_at, error)) if failed_at >= asked_at => Err(error),
            _ => {
                let loaded = SharePartition::begin(self, key.clone(), replica, epoch).await;
                last.failure = loaded.as_ref().err().map(|error| (Instant::now(), *error));
                loaded
            }
        };
        match loaded {
            Ok(loaded) => {
                let loaded = Arc::new(loaded);
                last.partition = Some(Arc::clone(&loaded));
                let shares = Arc::clone(self);
                let running = Arc::clone(&loaded);
                self.tasks.spawn(async move {
                    let run = Arc::clone(&running).run(Arc::clone(&shares));
                    let dead_letters = running.write_dead_letters(&shares);
                    shares
                        .stop
                        .run_until_cancelled(futures::future::select(pin!(run), pin!(dead_letters)))
                        .await;
                    running.close();
                    shares.forget(&key);
                });
                Ok(loaded)
            }
            Err(error) => {
                drop(last);
                drop(slot);
                self.forget(&key);
                Err(error)
            }
        }
    }

    /// The share partition, if it is open.
    pub(crate) async fn find(
        &self,
        group_id: &StrBytes,
        (topic_id, partition): Shared,
    ) -> Option<Arc<SharePartition>> {
        let key = SharePartitionKey { group_id: group_id.clone(), topic_id, partition };
        let slot = self.slots.lock().get(&key).cloned()?;
        let last = slot.lock().await;
        last.partition.clone().filter(|found| !found.is_closed())
    }

    /// Removes the cache entry for `key`, unless its share partition is open or another task holds the entry. Entries
    /// are cloned only under the `slots` lock, so no task can start using this one between the check and the removal.
    fn forget(&self, key: &SharePartitionKey) {
        let mut slots = self.slots.lock();
        let is_used = slots.get_mut(key).is_some_and(|slot| match Arc::get_mut(slot) {
            Some(slot) => slot.get_mut().partition.as_ref().is_some_and(|open| !open.is_closed()),
            None => true,
        });
        if !is_used {
            slots.remove(key);
        }
    }
}
