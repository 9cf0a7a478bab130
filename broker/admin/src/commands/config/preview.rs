//! Previews which records brokers would delete as a result of a config change.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;
use wire::ids::{BrokerId, TopicPartition};

use super::retention::{Retention, TOPIC_KEYS, Tightening, broker_default, topic_key};
use super::size_limit::LogSizes;
use crate::client::{Admin, ConfigChange, Error, Lookup, Resource, Topic, only};
use crate::commands::now_ms;
use crate::commands::position::{Bounds, Position};
use crate::loss::{Inventory, Loss};
use crate::terminal::{Failures, count};

#[derive(Serialize)]
pub(super) struct Preview {
    /// The topics whose retention the change reduces.
    topics: Vec<String>,
    warnings: BTreeSet<&'static str>,
    /// An upper bound of the present records that the new values let brokers delete.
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

        let inventory =
            Inventory::of(admin, affected.iter().flat_map(|(topic, _)| topic.partition_names())).await;
        let bounds = unknown.keep("", inventory.bounds());
        let limits = deletion_limits(admin, &affected, &bounds).await;
        // A limit at the high watermark says nothing of the records beyond it.
        let loss = inventory.loss(limits.into_iter().map(|(name, limit)| {
            let is_at_end = bounds.get(&name).is_none_or(|range| limit >= range.end);
            (name, 0..if is_at_end { i64::MAX } else { limit })
        }));
        Some(Self {
            topics: affected.iter().map(|(topic, _)| topic.name.to_string()).collect(),
            warnings: affected.iter().flat_map(|(_, tightening)| tightening.warnings.clone()).collect(),
            loss: loss.at_most().unless(&unknown),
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
    match resource {
        Resource::Topic(_) => {}
        Resource::Broker(broker) => unknown.merge(admin.hidden_topics(&topics, [*broker]).await),
        _ => unknown.merge(admin.hidden_topics(&topics, admin.cluster().await?.ids()).await),
    }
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
    let undescribed = BTreeMap::new();
    let tightened = topics.into_iter().filter_map(|topic| {
        let configs = configs.get(&resource_of(&topic))?;
        // A broker that cannot be described may have other defaults.
        let is_undescribed = |id: &BrokerId| !brokers.contains_key(&Resource::Broker(*id));
        let has_undescribed = !matches!(resource, Resource::Broker(_))
            && topic.partitions.iter().any(|partition| partition.replicas.iter().any(is_undescribed));
        let tightenings =
            brokers.values().chain(has_undescribed.then_some(&undescribed)).filter_map(|broker| {
                let before = Retention::on_broker(configs, broker);
                let mut after = before.clone();
                for (name, change) in changes {
                    let Some(key) = topic_key(resource, name) else { continue };
                    let mut changed = changed.get(name).cloned();
                    if let (Resource::Topic(_), Some(changed)) = (resource, &mut changed) {
                        changed.inherited = broker_default(key, broker);
                    }
                    after.apply(key, change, (resource, changed.as_ref()), configs.get(key));
                }
                after.compared_to(&before)
            });
        Some((topic, tightenings.reduce(Tightening::merge)?))
    });
    Ok(tightened.collect())
}

/// Returns for each partition an offset from which the change deletes no record. Where a lookup fails, that is the
/// end of the log.
async fn deletion_limits(
    admin: &Admin,
    affected: &[(Topic, Tightening)],
    bounds: &Bounds,
) -> BTreeMap<TopicPartition, i64> {
    let local_starts = admin.list_offsets(bounds.keys().cloned(), Lookup::LocalStart).await;
    let sized = affected.iter().filter(|(_, tightening)| tightening.size_bytes.is_some());
    let sizes = LogSizes::gather(admin, &Vec::from_iter(sized.map(|(topic, _)| topic.clone()))).await;

    let mut limits = BTreeMap::new();
    let mut by_time = BTreeMap::<i64, Bounds>::new();
    for (topic, tightening) in affected {
        for partition in &topic.partitions {
            let Some(range) = bounds.get(&partition.name) else { continue };
            let local_start =
                local_starts.get(&partition.name).and_then(|start| start.as_ref().ok().copied());
            let mut limit = if tightening.may_delete_any { range.end } else { range.start };
            if tightening.may_delete_remote {
                limit = limit.max(local_start.unwrap_or(range.end));
            }
            if let Some(size_bytes) = tightening.size_bytes {
                let first_kept =
                    local_start.and_then(|it| sizes.first_kept(partition, range.start, it, size_bytes));
                limit = limit.max(first_kept.unwrap_or(range.end));
            }
            limits.insert(partition.name.clone(), limit);
            if let Some(time_ms) = tightening.time_ms {
                by_time.entry(time_ms).or_default().insert(partition.name.clone(), range.clone());
            }
        }
    }

    for (time_ms, bounds) in by_time {
        let oldest_kept = Position::Time(now_ms().saturating_sub(time_ms));
        for (name, offset) in oldest_kept.offsets(admin, &bounds).await {
            limits.entry(name).and_modify(|limit| *limit = offset.unwrap_or(i64::MAX).max(*limit));
        }
    }
    limits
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
        match self.loss.records_max() {
            Some(0) => writeln!(f, "None of the present records is affected yet.")?,
            _ => writeln!(f, "Of the present records, that deletes {}.", self.loss.amount())?,
        }
        write!(f, "{}", self.loss)
    }
}
