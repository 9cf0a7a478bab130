//! The state of the whole cluster on which the advice for every broker rests.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, SystemTime};

use admin::client::{self, Admin, LogDir, NewReplica, Topic};
use admin::loss::Inventory;
use futures::future::join_all;
use metadata::{Holds, Movement};
use wire::ids::{BrokerId, TopicPartition};

use super::targets;
use crate::pressure::advice::holders::Reassignment;
use crate::pressure::advice::{Middles, Targets, middle};

/// Reassignments are omitted from the advice if no controller responds within this time.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(in crate::cli) struct Facts {
    pub(in crate::cli) inventory: Inventory,
    /// The topics that the user may describe.
    pub(super) topics: BTreeMap<String, Topic>,
    pub(super) reassignments: HashMap<TopicPartition, Reassignment>,
    /// The brokers whose directories are all cordoned.
    pub(super) cordoned: BTreeSet<BrokerId>,
    /// The size of each partition's largest replica.
    pub(super) largest_bytes: HashMap<TopicPartition, u64>,
    targets: Targets,
    holds: Holds,
}

impl Facts {
    pub(super) async fn gather(admin: &Admin) -> anyhow::Result<Self> {
        let cluster = admin.cluster().await?;
        let topics = admin.all_topics().await?.into_iter().map(|topic| (topic.name.to_string(), topic));
        let topics = topics.collect();
        // In this order, a copy that proceeds between the requests counts twice instead of not at all.
        let listed = tokio::time::timeout(CONTROLLER_TIMEOUT, admin.reassignments()).await;
        let listed = listed.ok().and_then(Result::ok).unwrap_or_default();
        let described = admin.log_dirs(cluster.running()).await;
        let largest_bytes = LogDir::largest_replicas(described.values().flatten().flatten());
        let copies = NewReplica::find(&listed, &described);
        // A broker that does not respond is no target.
        let directories = described.iter().filter_map(|(broker, described)| {
            let described = described.as_ref().ok()?;
            let arrivals = targets::arrivals(*broker, described, &copies, &topics, &largest_bytes);
            Some(targets::of_broker(admin, *broker, described, arrivals))
        });
        let targets = Targets {
            directories: join_all(directories).await.into_iter().flatten().flatten().collect(),
            racks: cluster.brokers.iter().filter_map(|it| Some((it.id, it.rack.clone()?))).collect(),
            ..Targets::default()
        };
        let cordoned =
            described.into_iter().filter(|(_, all)| all.as_ref().is_ok_and(LogDir::are_all_cordoned));
        let holds = admin.held_movements().await.ok().and_then(|held| Holds::parse(&held).ok());
        Ok(Self {
            inventory: Inventory::of_groups(admin).await,
            reassignments: reassignments(listed, &topics),
            topics,
            cordoned: cordoned.map(|(broker, _)| broker).collect(),
            largest_bytes,
            targets,
            holds: holds.unwrap_or_default(),
        })
    }

    /// Reads the offsets of all partitions of `topics`, and adds the new ones to `middles`.
    pub(super) async fn measure<'a>(
        &mut self,
        admin: &Admin,
        topics: impl Iterator<Item = &'a String>,
        middles: &mut Middles,
    ) {
        let topics = BTreeSet::from_iter(topics).into_iter().filter_map(|name| self.topics.get(name));
        let names: Vec<_> = topics.flat_map(Topic::partition_names).collect();
        self.inventory.measure(admin, names.iter().cloned()).await;
        for name in names {
            if let Some(log) = self.inventory.offsets(&name) {
                middles.entry(name).or_insert(middle(&log));
            }
        }
    }

    /// The directories that could take replicas of `source`, without those that a hold keeps from it.
    pub(super) fn targets_for(&self, source: BrokerId) -> Targets {
        let now = SystemTime::now();
        let is_held =
            |broker| self.holds.has(Movement::Reassignment, now) || self.holds.keeps_from(broker, now);
        let mut targets = Targets { source, ..self.targets.clone() };
        targets.directories.retain(|target| target.broker == source || !is_held(target.broker));
        targets
    }
}

fn reassignments(
    listed: BTreeMap<TopicPartition, client::Reassignment>,
    topics: &BTreeMap<String, Topic>,
) -> HashMap<TopicPartition, Reassignment> {
    let reassignments = listed.into_iter().map(|(name, moving)| {
        let partition = topics.get(name.topic.as_str()).and_then(|topic| topic.partition(name.partition));
        let is_reversible = partition.is_some_and(|it| it.isr.iter().any(|id| !moving.adding.contains(id)));
        (name, Reassignment { target: moving.target(), adding: moving.adding, is_reversible })
    });
    reassignments.collect()
}
