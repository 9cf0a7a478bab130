//! Replication quotas, which leave disk and network bandwidth to clients during a reassignment (KIP-73).

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use metadata::MetadataImage;
use metadata::image::ConfigResource;
use metadata::pressure::PlannedMove;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use wire::ids::{BrokerId, TopicPartition};

/// The broker's leader and follower replication quotas.
#[derive(Debug, Default)]
pub(crate) struct Throttles {
    pub(crate) leader: Throttle,
    pub(crate) follower: Throttle,
    follower_rates: Mutex<FollowerRates>,
}

/// The two limits on this broker's replication rate as a follower. The lower one applies.
#[derive(Clone, Copy, Debug, Default)]
struct FollowerRates {
    configured: Option<u64>,
    /// The rate limit that applies while replicas are moving to this broker from one that is short of disk space.
    for_moves: Option<u64>,
}

/// Whether the leader and follower quotas apply to a replica.
#[derive(Debug, Default)]
pub(crate) struct Throttled {
    leader: AtomicBool,
    follower: AtomicBool,
}

/// Limits the average byte rate. A single transfer may exceed the rate, and later transfers are then delayed to make
/// up for it.
#[derive(Debug, Default)]
pub(crate) struct Throttle(Mutex<Flow>);

#[derive(Debug, Default)]
struct Flow {
    bytes_per_s: Option<u64>,
    /// The earliest time at which more bytes may be transferred without exceeding the quota.
    open_at: Option<Instant>,
}

impl Throttles {
    /// Applies this broker's dynamic rates, or else the cluster-wide ones.
    pub(super) fn configure(&self, image: &MetadataImage, me: BrokerId) {
        let rate = |key: &str| {
            let own = image.config(&ConfigResource::Broker(Some(me)), key);
            own.or_else(|| image.config(&ConfigResource::Broker(None), key))?.parse().ok()
        };
        self.leader.set_rate(rate("leader.replication.throttled.rate"));
        self.change_follower_rate(|rates| rates.configured = rate("follower.replication.throttled.rate"));
    }

    /// Sets the replication rate limit for replicas moving here because of disk pressure; `None` removes the
    /// limit.
    pub(crate) fn limit_moves(&self, bytes_per_s: Option<u64>) {
        self.change_follower_rate(|rates| rates.for_moves = bytes_per_s);
    }

    fn change_follower_rate(&self, change: impl FnOnce(&mut FollowerRates)) {
        let mut rates = self.follower_rates.lock();
        change(&mut rates);
        self.follower.set_rate(rates.configured.into_iter().chain(rates.for_moves).min());
    }
}

impl Throttled {
    /// Applies the topic's lists of throttled replicas, whose entries are `partition:broker`.
    pub(super) fn configure(&self, image: &MetadataImage, partition: &TopicPartition, me: BrokerId) {
        let topic = ConfigResource::Topic(partition.topic.clone());
        let this = format!("{}:{me}", partition.partition);
        let is_named = |key: &str| {
            let list = image.config(&topic, key).unwrap_or_default();
            list.split(',').map(str::trim).any(|replica| replica == "*" || replica == this)
        };
        self.leader.store(is_named("leader.replication.throttled.replicas"), Ordering::Relaxed);
        let is_throttled =
            is_named("follower.replication.throttled.replicas") || is_moving_here(image, partition, me);
        self.follower.store(is_throttled, Ordering::Relaxed);
    }

    /// Whether the leader quota applies.
    pub(crate) fn as_leader(&self) -> bool {
        self.leader.load(Ordering::Relaxed)
    }

    /// Whether the follower quota applies.
    pub(super) fn as_follower(&self) -> bool {
        self.follower.load(Ordering::Relaxed)
    }
}

/// Whether a broker that is short of disk space is moving its replica of partition `name` to broker `me`.
fn is_moving_here(image: &MetadataImage, name: &TopicPartition, me: BrokerId) -> bool {
    let Some(topic) = image.topic(name.topic.as_str()) else { return false };
    topic.partitions.get(&name.partition).is_some_and(|partition| partition.adding.contains(&me))
        && PlannedMove::onto(image, me).any(|it| (it.topic_id, it.partition) == (topic.id, name.partition))
}

impl Throttle {
    fn flow(&self) -> MutexGuard<'_, Flow> {
        self.0.lock()
    }

    /// Sets the rate. A change also ends the current delay.
    pub(crate) fn set_rate(&self, bytes_per_s: Option<u64>) {
        let mut flow = self.flow();
        if flow.bytes_per_s != bytes_per_s {
            *flow = Flow { bytes_per_s, open_at: None };
        }
    }

    /// Records transferred bytes.
    pub(crate) fn pass(&self, bytes: usize, now: Instant) {
        let mut flow = self.flow();
        if let Some(bytes_per_s) = flow.bytes_per_s {
            let took = Duration::from_secs_f64(bytes as f64 / bytes_per_s.max(1) as f64);
            flow.open_at = Some(flow.open_at.map_or(now, |open_at| open_at.max(now)) + took);
        }
    }

    /// The end of the current delay, if the rate is exceeded.
    pub(crate) fn closed_until(&self, now: Instant) -> Option<Instant> {
        let flow = self.flow();
        flow.open_at.filter(|open_at| *open_at > now)
    }
}

#[cfg(test)]
mod tests {
    use wire::records::metadata::ConfigRecord;

    use super::*;

    fn image(configs: &[(i8, &str, &str, &str)]) -> MetadataImage {
        let mut image = MetadataImage::default();
        for (resource_type, resource_name, name, value) in configs {
            let resource_name = (*resource_name).to_owned();
            let name = (*name).to_owned();
            let value = Some((*value).to_owned());
            image.apply(ConfigRecord { resource_type: *resource_type, resource_name, name, value }.into());
        }
        image
    }

    #[tokio::test]
    async fn transferred_bytes_cause_a_delay_only_while_a_rate_is_set() {
        let throttles = Throttles::default();
        let now = Instant::now();
        throttles.follower.pass(1 << 30, now);
        assert_eq!(throttles.follower.closed_until(now), None, "there is no rate");
        throttles.configure(&image(&[(4, "1", "follower.replication.throttled.rate", "1000")]), BrokerId(1));
        throttles.follower.pass(500, now);
        throttles.follower.pass(1_500, now);
        assert_eq!(throttles.follower.closed_until(now), Some(now + Duration::from_secs(2)));
        assert_eq!(throttles.follower.closed_until(now + Duration::from_secs(2)), None);
        assert_eq!(throttles.leader.closed_until(now), None);
        throttles.configure(&MetadataImage::default(), BrokerId(1));
        assert_eq!(throttles.follower.closed_until(now), None, "the rate was taken away");
    }

    #[test]
    fn replicas_are_named_by_partition_and_broker() {
        let image = image(&[
            (2, "some", "leader.replication.throttled.replicas", "0:1, 3:2"),
            (2, "all", "leader.replication.throttled.replicas", "*"),
        ]);
        let is_throttled = |topic: &str, partition| {
            let throttled = Throttled::default();
            throttled.configure(&image, &TopicPartition { topic: topic.into(), partition }, BrokerId(2));
            assert!(!throttled.as_follower());
            throttled.as_leader()
        };
        assert!(is_throttled("some", 3) && is_throttled("all", 0));
        assert!(!is_throttled("some", 0) && !is_throttled("none", 3));
    }
}
