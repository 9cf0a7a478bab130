//! Throttles Produce requests that write to a nearly full log directory. Coordinator writes, transaction markers and
//! deletions are not throttled.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::ProduceRequest;
use metadata::pressure::{DirectoryLevels, Level};
use metadata::{MetadataImage, PartitionImage};
use uuid::Uuid;
use wire::ids::{BrokerId, TopicId};

use super::Pressure;
use super::report::DirectoryPressure;
use super::throttle::{Admission, DELAY_MAX, Location};
use crate::config::PressureConfig;

/// The delay before a throttled Produce request is rejected, so that the producer does not retry immediately.
const REFUSAL_DELAY: Duration = Duration::from_millis(500);

/// The result of throttling one request.
#[derive(Debug, Default)]
pub(crate) struct Throttled {
    delay: Duration,
    /// The rejected partitions as (topic name, topic id, partition index). The name and id are copied from the
    /// request.
    refused: HashSet<(String, Uuid, i32)>,
    reason: String,
}

impl Throttled {
    pub(crate) fn refuses(&self, topic: &str, topic_id: Uuid, partition: i32) -> bool {
        !self.refused.is_empty() && self.refused.contains(&(topic.to_owned(), topic_id, partition))
    }

    /// The message for a refused partition.
    pub(crate) fn reason(&self) -> String {
        self.reason.clone()
    }

    pub(crate) fn time_ms(&self) -> i32 {
        i32::try_from(self.delay.as_millis()).unwrap_or(i32::MAX)
    }
}

impl Pressure {
    /// Delays a request that writes to a throttled directory.
    pub(crate) async fn throttle(&self, request: &ProduceRequest) -> Throttled {
        if self.throttle.lock().is_idle() {
            return Throttled::default();
        }
        let throttled = self.admit(request);
        if !throttled.delay.is_zero() {
            self.counters.throttled_requests.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(throttled.delay).await;
        }
        throttled
    }

    fn admit(&self, request: &ProduceRequest) -> Throttled {
        let image = self.image();
        let now = Instant::now();
        let mut throttled = Throttled::default();
        for topic in &request.topic_data {
            let name = &*topic.name.0;
            let id = topic.topic_id;
            let found = if id.is_nil() { image.topic(name) } else { image.topic_by_id(TopicId(id)) };
            for data in &topic.partition_data {
                let partition = found.and_then(|found| found.partitions.get(&data.index));
                let Some(partition) = partition.filter(|it| it.leader == Some(self.node_id)) else {
                    continue;
                };
                let locations: Vec<_> = locations(partition).collect();
                let bytes = data.records.as_ref().map_or(0, Bytes::len);
                let admission = self.throttle.lock().admit(&locations, bytes, now);
                let delay = match admission {
                    Admission::After(delay) => delay,
                    // With `acks=0`, delay instead of rejecting: the producer would see no error and lose the
                    // records.
                    Admission::Refused(_) if request.acks == 0 => DELAY_MAX,
                    Admission::Refused(location) => {
                        throttled.refused.insert((name.to_owned(), id, data.index));
                        throttled.reason = self.explain(location);
                        REFUSAL_DELAY
                    }
                };
                throttled.delay = throttled.delay.max(delay);
            }
        }
        throttled
    }

    fn explain(&self, (broker, id): Location) -> String {
        let directories = self.directories.borrow();
        let path = directories.iter().find(|it| it.id == id).map(|it| it.path.display().to_string());
        format!(
            "log directory {} of broker {broker} is nearly full, so log.dir.pressure.produce.bytes.per.second \
             limits its producers. `plimsoll log-dirs --advise` lists ways to free space",
            path.unwrap_or_else(|| id.to_string())
        )
    }

    /// Sets this leader's share of the produce rate limit for each directory in the cluster that is past its
    /// critical disk watermark.
    pub(super) fn update_throttle(
        &self,
        config: &PressureConfig,
        image: &MetadataImage,
        own: &[DirectoryPressure],
    ) {
        let rates = u64::try_from(config.produce_bytes_per_second).map_or_else(
            |_| Vec::new(),
            |rate| {
                let shares = leaders_of(image, self.critical_directories(image, own)).into_iter();
                shares
                    .map(|(location, leaders)| (location, rate.div_ceil(leaders.len().max(1) as u64)))
                    .collect()
            },
        );
        self.throttle.lock().set_rates(rates, Instant::now());
    }

    fn critical_directories(&self, image: &MetadataImage, own: &[DirectoryPressure]) -> Vec<Location> {
        let own =
            own.iter().filter(|directory| directory.level == Level::Critical && !directory.is_saturated);
        let mut critical: Vec<_> = own.map(|directory| (self.node_id, directory.id)).collect();
        // Skip fenced brokers: they write nothing, and the disk pressure levels that they published may be stale.
        for broker in image.brokers().filter(|broker| broker.id != self.node_id && !broker.fenced) {
            let levels = DirectoryLevels::of(image, broker.id).0.into_iter();
            critical
                .extend(levels.filter(|(_, level)| *level == Level::Critical).map(|(id, _)| (broker.id, id)));
        }
        critical
    }
}

fn locations(partition: &PartitionImage) -> impl Iterator<Item = Location> {
    partition.replicas.iter().copied().zip(partition.directories.iter().copied())
}

/// Maps each of `directories` to the leaders of the partitions that have a replica in that directory.
fn leaders_of(image: &MetadataImage, directories: Vec<Location>) -> HashMap<Location, HashSet<BrokerId>> {
    let mut leaders: HashMap<_, HashSet<_>> =
        directories.into_iter().map(|it| (it, HashSet::new())).collect();
    if leaders.is_empty() {
        return leaders;
    }
    for partition in image.topics().flat_map(|topic| topic.partitions.values()) {
        for location in locations(partition) {
            leaders.entry(location).and_modify(|leaders| leaders.extend(partition.leader));
        }
    }
    leaders
}
