//! Previews which records brokers would delete as a result of a config change.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

use serde::Serialize;
use wire::ids::TopicPartition;

use super::retention::{Retention, TOPIC_KEYS, Tightening, topic_key};
use crate::client::{Admin, ConfigChange, Error, Isolation, Lookup, Resource, Topic, only};
use crate::commands::loss::Loss;
use crate::commands::now_ms;
use crate::commands::position::{Bounds, Position};
use crate::commands::readers::Readers;
use crate::commands::sizes::Sizes;
use crate::terminal::{Failures, count};

#[derive(Serialize)]
pub(super) struct Preview {
    /// The topics whose retention the change reduces.
    topics: Vec<String>,
    warnings: BTreeSet<&'static str>,
    /// An estimate of the records that already exceed the new retention limits.
    loss: Loss,
}

impl Preview {
    /// Previews the records that the changes would delete; `None` if they are known not to reduce retention.
    pub(super) async fn of(
        admin: &Admin,
        resource: &Resource,
        changes: &BTreeMap<String, ConfigChange>,
    ) -> Option<Self> {
        if !changes.keys().any(|key| topic_key(resource, key).is_some()) {
            return None;
        }

        let mut unknown = Failures::default();
        let affected = affected(admin, resource, changes, &mut unknown).await;
        let affected = unknown.check(resource, affected).unwrap_or_default();
        if affected.is_empty() && unknown.is_empty() {
            return None;
        }

        let mut readers = Readers::gather(admin, &mut unknown).await;
        let partitions = affected.iter().flat_map(|(topic, _)| topic.partition_names());
        let bounds = unknown.keep("", admin.bounds(partitions, Isolation::ReadUncommitted).await);
        readers.discard_past(&bounds);
        let expired = expired(admin, &affected, &bounds, &mut unknown).await;
        Some(Self {
            topics: affected.iter().map(|(topic, _)| topic.name.to_string()).collect(),
            warnings: affected.iter().flat_map(|(_, tightening)| tightening.warnings.clone()).collect(),
            loss: Loss::new(&expired, &readers, &unknown),
        })
    }
}

async fn affected(
    admin: &Admin,
    resource: &Resource,
    changes: &BTreeMap<String, ConfigChange>,
    unknown: &mut Failures,
) -> Result<Vec<(Topic, Tightening)>, Error> {
    let mut topics = match resource {
        Resource::Topic(name) => vec![admin.topic(name).await?],
        _ => admin.all_topics().await?,
    };
    if let Resource::Broker(broker) = resource {
        for topic in &mut topics {
            topic.partitions.retain(|partition| partition.replicas.contains(broker));
        }
        topics.retain(|topic| !topic.partitions.is_empty());
    }

    let changed = only(admin.configs([resource.clone()], &[]).await)?;
    let brokers = match resource {
        Resource::Broker(_) => BTreeMap::from([(resource.clone(), changed.clone())]),
        _ => {
            let running = Vec::from_iter(admin.cluster().await?.running().map(Resource::Broker));
            // Ignore errors, because a user who may alter a topic may lack permission to describe brokers.
            let described = admin.configs(running, &[]).await.into_iter();
            described.filter_map(|(broker, configs)| Some((broker, configs.ok()?))).collect()
        }
    };
    let resource_of = |topic: &Topic| Resource::Topic(topic.name.to_string());
    let configs = unknown.keep("", admin.configs(topics.iter().map(resource_of), &TOPIC_KEYS).await);
    let tightened = topics.into_iter().filter_map(|topic| {
        let configs = configs.get(&resource_of(&topic))?;
        let on_brokers = brokers.values().map(|broker| Retention::on_broker(configs, broker));
        let described = brokers.is_empty().then(|| Retention::new(configs));
        let tightenings = on_brokers.chain(described).filter_map(|before| {
            let mut after = before.clone();
            for (name, change) in changes {
                if let Some(key) = topic_key(resource, name) {
                    after.apply(key, change, (resource, changed.get(name)), configs.get(key));
                }
            }
            after.compared_to(&before)
        });
        Some((topic, tightenings.reduce(Tightening::merge)?))
    });
    Ok(tightened.collect())
}

/// Estimates the offset range that the new retention limits would delete from each partition.
async fn expired(
    admin: &Admin,
    affected: &[(Topic, Tightening)],
    bounds: &Bounds,
    unknown: &mut Failures,
) -> Bounds {
    let topics: Vec<_> = affected.iter().map(|(topic, _)| topic.clone()).collect();
    let local_starts = unknown.keep("", admin.list_offsets(bounds.keys().cloned(), Lookup::LocalStart).await);
    let sizes = Sizes::gather(admin, &topics, unknown).await;

    let mut expired = Bounds::new();
    let mut by_time = BTreeMap::<i64, Bounds>::new();
    for (topic, tightening) in affected {
        for (name, range) in topic.partitions.iter().filter_map(|it| bounds.get_key_value(&it.name)) {
            let size_bytes = sizes.partition(name).map_or(0, |size| size.replica_bytes);
            let local_start = local_starts.get(name).copied().unwrap_or(range.start);
            let first_kept = |limit| first_kept(range, local_start, size_bytes, limit);
            let end = tightening.size_bytes.map_or(range.start, first_kept);
            expired.insert(name.clone(), range.start..end);
            if let Some(time_ms) = tightening.time_ms {
                by_time.entry(time_ms).or_default().insert(name.clone(), range.clone());
            }
        }
    }

    for (time_ms, bounds) in by_time {
        let oldest_kept = Position::Time(now_ms().saturating_sub(time_ms));
        let offsets: BTreeMap<TopicPartition, i64> =
            unknown.keep("", oldest_kept.offsets(admin, &bounds).await);
        for (name, offset) in offsets {
            expired.entry(name).and_modify(|range| range.end = range.end.max(offset));
        }
    }
    expired
}

/// Estimates the first offset that a size limit of `limit_bytes` retains. All records are assumed to have the average
/// size of the records on local disk. If there are no local records, the estimate is that nothing is retained.
fn first_kept(range: &Range<i64>, local_start: i64, local_bytes: u64, limit_bytes: i64) -> i64 {
    let local_records = (range.end - local_start).max(0);
    let kept_records = local_records as f64 * limit_bytes as f64 / local_bytes.max(1) as f64;
    range.end.saturating_sub(kept_records as i64).max(range.start)
}

impl fmt::Display for Preview {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let topics = match self.topics.as_slice() {
            [] => "topics".to_owned(),
            [topic] => topic.clone(),
            topics => count(topics.len(), "topic"),
        };
        writeln!(f, "This lets records of {topics} be deleted sooner.")?;
        self.warnings.iter().try_for_each(|warning| writeln!(f, "{warning}"))?;
        if !self.loss.is_empty() {
            writeln!(
                f,
                "About {} are past the new limit now, and go segment by segment.",
                self.loss.records()
            )?;
        }
        write!(f, "{}", self.loss)
    }
}

#[cfg(test)]
mod tests {
    use super::first_kept;

    #[test]
    fn a_size_limit_also_covers_the_records_in_remote_storage() {
        assert_eq!(first_kept(&(0..50), 0, 4000, 6000), 0);
        assert_eq!(first_kept(&(0..50), 42, 4000, 6000), 38);
        assert_eq!(first_kept(&(0..50), 50, 0, 6000), 50);
    }
}
