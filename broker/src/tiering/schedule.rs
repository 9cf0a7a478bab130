//! Starts each replica's maintenance when it is due.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use metadata::{MetadataImage, PartitionImage};
use tiered::{Mode, Policy, RemoteLog, Situation};
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use wire::ids::{BrokerId, TopicId};

use super::{RETRY, Tiering};
use crate::config::{Levels, TopicTiering};
use crate::lifecycle::Metadata;
use crate::replica::{Partition, ReplicaManager};

const TICK: Duration = Duration::from_millis(250);
/// The interval between maintenance runs for a replica whose directory is short of space.
const URGENT_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of replicas that run remote storage maintenance concurrently. Reads do not count.
const ROUNDS_MAX: usize = 64;

/// The latest run of a replica's tiered storage maintenance.
#[derive(Debug)]
struct Round {
    policy: Policy,
    situation: Situation,
    state: State,
}

#[derive(Debug)]
enum State {
    Running(AbortOnDropHandle<bool>),
    Ended { at: Instant, has_succeeded: bool },
}

impl Round {
    /// Whether the next maintenance run is due. While a run is in progress, this is true only if the topic's tiering
    /// mode has changed, in which case the run is cancelled.
    fn is_over(&mut self, policy: &Policy, situation: &Situation, interval: Duration) -> bool {
        if let State::Running(task) = &mut self.state
            && let Some(result) = task.now_or_never()
        {
            self.state = State::Ended { at: Instant::now(), has_succeeded: result.unwrap_or(false) };
        }
        let State::Ended { at, has_succeeded } = self.state else { return self.policy.mode != policy.mode };
        let pause = match has_succeeded {
            _ if situation.is_urgent() => URGENT_INTERVAL,
            true => interval,
            false => RETRY,
        };
        at.elapsed() >= pause.min(interval) || (self.policy, self.situation) != (*policy, *situation)
    }
}

/// The policies of the topics that use remote storage, in one metadata image.
#[derive(Debug, Default)]
struct Policies {
    image: Arc<MetadataImage>,
    by_topic: HashMap<TopicId, Policy>,
}

impl Tiering {
    pub(super) async fn schedule(
        self: &Arc<Self>,
        replicas: &ReplicaManager,
        metadata: &watch::Receiver<Metadata>,
    ) {
        let me = replicas.node_id();
        let permits = Arc::new(Semaphore::new(ROUNDS_MAX));
        let mut policies = Policies::default();
        let mut rounds = HashMap::<(TopicId, i32), Round>::new();
        loop {
            // List the replicas before reading the metadata image. Replicas are created only after the metadata has
            // fully loaded, so this order guarantees that no replica is processed with a partial image.
            let partitions = replicas.partitions();
            let image = Arc::clone(&metadata.borrow().image);
            if !Arc::ptr_eq(&image, &policies.image) {
                policies = self.policies(image, me);
            }
            self.tier().expect_records(partitions.iter().any(|partition| has_remote_records(partition)));

            // Dropping `earlier` cancels the maintenance tasks of removed replicas.
            let mut earlier = std::mem::take(&mut rounds);
            for partition in partitions {
                let Some((remote, policy, situation)) = self.work_of(&partition, &policies, me) else {
                    continue;
                };
                if let Some(found) = remote.latest_epoch().filter(|found| *found > situation.leader_epoch) {
                    replicas.report_epoch(partition.id(), found);
                }
                let key = (partition.id().topic_id, partition.name().partition);
                let mut round = earlier.remove(&key);
                round.take_if(|round| round.is_over(&policy, &situation, self.interval));
                let start = || {
                    let work = Arc::clone(self).maintain(remote, policy, situation, Arc::clone(&permits));
                    Round {
                        policy,
                        situation,
                        state: State::Running(AbortOnDropHandle::new(tokio::spawn(work))),
                    }
                };
                rounds.insert(key, round.unwrap_or_else(start));
            }
            drop(earlier);
            self.tier().trim_cache();
            tokio::time::sleep(TICK.min(self.interval)).await;
        }
    }

    fn policies(&self, image: Arc<MetadataImage>, me: BrokerId) -> Policies {
        let levels = Levels::of(&self.file, &image, Some(me));
        let tiered = image.topics().filter(|topic| TopicTiering::mode(&image, &topic.name) != Mode::Off);
        let by_topic = tiered
            .map(|topic| (topic.id, TopicTiering::read(&levels, &image, &topic.name).policy()))
            .collect();
        Policies { image, by_topic }
    }

    /// The inputs for a replica's maintenance; `None` if the replica does not use remote storage.
    fn work_of(
        &self,
        partition: &Partition,
        policies: &Policies,
        me: BrokerId,
    ) -> Option<(Arc<RemoteLog>, Policy, Situation)> {
        let topic_id = partition.id().topic_id;
        let log = partition.log();
        let without_tiering = || has_remote_records(partition).then(Policy::default);
        let policy = policies.by_topic.get(&topic_id).copied().or_else(without_tiering)?;
        let assigned = policies.image.partition(topic_id, partition.name().partition)?;
        let situation = Situation {
            leader_epoch: assigned.leader_epoch,
            is_leader: partition.leading(|leader| leader.epoch()) == Some(assigned.leader_epoch),
            rank: rank(assigned, me),
            is_short_of_space: self.short_of_space.lock().contains(&log.directory()),
            is_saturated: log.is_saturated(),
        };
        Some((Arc::clone(partition.remote_log()?), policy, situation))
    }

    async fn maintain(
        self: Arc<Self>,
        remote: Arc<RemoteLog>,
        policy: Policy,
        situation: Situation,
        permits: Arc<Semaphore>,
    ) -> bool {
        // Wait for one of the permits that limit concurrent maintenance. Tasks that are stuck on a hung remote store
        // may hold all permits indefinitely, so keep applying this replica's retention while waiting.
        let acquire = permits.acquire();
        tokio::pin!(acquire);
        let _permit = loop {
            if situation.is_leader || policy.mode != Mode::Delete {
                remote.expire(policy.mode).await;
            }
            if let Ok(permit) = tokio::time::timeout(RETRY, &mut acquire).await {
                break permit;
            }
        };
        let pace = |bytes| Arc::clone(&self).await_copy_quota(bytes).boxed();
        remote.maintain(&policy, &situation, &pace).await
    }

    async fn await_copy_quota(self: Arc<Self>, bytes: usize) {
        while let Some(until) = self.copy_quota.closed_until(Instant::now()) {
            // Sleep for at most one tick, because the quota may be reconfigured meanwhile.
            tokio::time::sleep_until(until.min(Instant::now() + TICK)).await;
        }
        self.copy_quota.pass(bytes, Instant::now());
    }
}

fn has_remote_records(partition: &Partition) -> bool {
    let log = partition.log();
    log.start_offset() < log.local_start_offset()
}

/// Returns this replica's position in the order in which replicas may upload a segment: the leader first, then the
/// followers in assignment order. A replica with a later position waits longer before it uploads, which avoids
/// duplicate uploads.
fn rank(partition: &PartitionImage, me: BrokerId) -> u32 {
    let followers = partition.replicas.iter().filter(|replica| Some(**replica) != partition.leader);
    partition.leader.iter().chain(followers).take_while(|replica| **replica != me).count() as u32
}
