//! What slows a move of replicas down, which writes it stops, and which disks it fills.

use std::collections::{BTreeMap, BTreeSet};

use wire::ids::{BrokerId, TopicPartition};

use super::{Admin, Config, ConfigSource, LogDir, Moves, Resource, Results};
use crate::terminal::{Failures, bytes};

pub(crate) const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
pub(crate) const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";
const LEADER_RATE: &str = "leader.replication.throttled.rate";
const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";
const DIRECTORY_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
pub(crate) const THROTTLE_RATES: [&str; 3] = [LEADER_RATE, FOLLOWER_RATE, DIRECTORY_RATE];
const MIN_ISR: &str = "min.insync.replicas";

type Configs = Results<Resource, BTreeMap<String, Config>>;

impl Admin {
    /// Names the brokers that are down and the throttles that hold up those of `moves` that `is_wanted` selects. A
    /// throttle whose configs cannot be read is left out.
    pub async fn move_obstacles(
        &self,
        moves: &Moves,
        is_wanted: impl Fn(&TopicPartition) -> bool,
    ) -> Vec<String> {
        let copies: Vec<_> = moves.copies.iter().filter(|copy| is_wanted(&copy.partition)).collect();
        let topics = copies.iter().map(|copy| Resource::Topic(copy.partition.topic.to_string()));
        let lists = self.configs(topics, &[LEADER_REPLICAS, FOLLOWER_REPLICAS]).await;

        let mut down = BTreeSet::new();
        let mut throttles = BTreeSet::new();
        for copy in copies {
            if moves.down.contains(&copy.broker) {
                down.insert(copy.broker);
            }
            if copy.source_directory.is_some() {
                throttles.insert((copy.broker, DIRECTORY_RATE));
                continue;
            }
            if is_listed(&lists, FOLLOWER_REPLICAS, &copy.partition, copy.broker) {
                throttles.insert((copy.broker, FOLLOWER_RATE));
            }
            let Some(reassignment) = moves.reassignments.get(&copy.partition) else { continue };
            let sources = reassignment.replicas.iter().filter(|it| !reassignment.adding.contains(it));
            let sources = sources.filter(|it| is_listed(&lists, LEADER_REPLICAS, &copy.partition, **it));
            throttles.extend(sources.map(|source| (*source, LEADER_RATE)));
        }
        throttles.retain(|(broker, _)| !moves.down.contains(broker));

        let brokers = throttles.iter().map(|(broker, _)| Resource::Broker(*broker));
        let rates = self.configs(brokers, &THROTTLE_RATES).await;
        let throttles = throttles.into_iter().filter_map(|(broker, key)| {
            let config = find(&rates, &Resource::Broker(broker), key)?;
            let rate = config.value.as_ref()?.parse::<u64>().ok()?;
            let is_set = config.source != ConfigSource::Default && rate < i64::MAX.unsigned_abs();
            is_set.then(|| format!("broker {broker} throttles it to {}/s with {key}", bytes(rate)))
        });
        down.iter().map(|broker| format!("broker {broker} is down")).chain(throttles).collect()
    }

    /// The `min.insync.replicas` of each topic whose configs can be read.
    pub async fn min_isrs(&self, topics: impl IntoIterator<Item = String>) -> BTreeMap<String, usize> {
        let configs = self.configs(topics.into_iter().map(Resource::Topic), &[MIN_ISR]).await;
        let values = configs.keys().filter_map(|resource| {
            let Resource::Topic(name) = resource else { return None };
            Some((name.clone(), find(&configs, resource, MIN_ISR)?.value.as_ref()?.parse().ok()?))
        });
        values.collect()
    }

    /// Warns of the partitions that take writes with `acks=all` now, but not while they move to their `targets`.
    /// `min.insync.replicas` is capped at the number of replicas, and that includes the new ones.
    pub(crate) async fn writes_stopped_by(
        &self,
        targets: &BTreeMap<TopicPartition, Vec<BrokerId>>,
    ) -> Vec<String> {
        let names = || targets.keys().map(|name| name.topic.to_string());
        let topics = self.topics(names()).await;
        let min_isrs = self.min_isrs(names()).await;

        let mut warnings = Failures::default();
        for (name, target) in targets {
            let topic = topics.get(name.topic.as_str()).and_then(|topic| topic.as_ref().ok());
            let Some(partition) = topic.and_then(|topic| topic.partition(name.partition)) else { continue };
            let added = target.iter().filter(|broker| !partition.replicas.contains(broker)).count();
            let Some(min_isr) = min_isrs.get(name.topic.as_str()) else {
                if added > 0 {
                    warnings.add(name, format_args!("its {MIN_ISR} is unknown, so the move may stop writes"));
                }
                continue;
            };
            let takes_writes = |replicas: usize| partition.isr.len() >= replicas.min(*min_isr);
            if takes_writes(partition.replicas.len()) && !takes_writes(partition.replicas.len() + added) {
                warnings.add(
                    name,
                    format_args!(
                        "writes with acks=all stop until the copy is in sync, because {MIN_ISR} is {min_isr}"
                    ),
                );
            }
        }
        warnings.lines()
    }

    /// Warns of the brokers that have less free space than the new replicas of `targets` take. On a broker that
    /// `directories` names, only that directory counts. A broker that does not respond is left out.
    pub(crate) async fn disks_filled_by(
        &self,
        targets: &BTreeMap<TopicPartition, Vec<BrokerId>>,
        sources: impl IntoIterator<Item = BrokerId>,
        directories: &BTreeMap<BrokerId, String>,
    ) -> Vec<String> {
        let brokers: BTreeSet<_> = targets.values().flatten().copied().chain(sources).collect();
        let described = self.log_dirs(brokers).await;
        let largest = LogDir::largest_replicas(described.values().flatten().flatten());

        let mut warnings = Vec::new();
        for (broker, all) in &described {
            let Ok(all) = all else { continue };
            let usable = all.iter().filter(|it| directories.get(broker).is_none_or(|path| *path == it.path));
            let present: BTreeSet<_> =
                usable.clone().flat_map(|it| &it.replicas).map(|it| &it.partition).collect();
            let incoming = targets.iter().filter(|(name, to)| to.contains(broker) && !present.contains(name));
            let incoming_bytes: u64 = incoming.filter_map(|(name, _)| largest.get(name)).sum();
            let free_bytes: u64 = usable.filter_map(|directory| directory.usable_bytes).sum();
            if incoming_bytes > free_bytes {
                warnings.push(format!(
                    "Broker {broker} has {} free for {} of new replicas, so the move would fill its disk.",
                    bytes(free_bytes),
                    bytes(incoming_bytes)
                ));
            }
        }
        warnings
    }
}

fn find<'a>(configs: &'a Configs, resource: &Resource, key: &str) -> Option<&'a Config> {
    configs.get(resource)?.as_ref().ok()?.get(key)
}

/// Whether a topic's list of throttled replicas has the replica of `partition` on `broker`.
fn is_listed(lists: &Configs, key: &str, partition: &TopicPartition, broker: BrokerId) -> bool {
    let list = find(lists, &Resource::Topic(partition.topic.to_string()), key);
    let entry = format!("{}:{broker}", partition.partition);
    let list = list.and_then(|config| config.value.as_deref());
    list.is_some_and(|list| list.split(',').map(str::trim).any(|item| item == "*" || item == entry))
}
