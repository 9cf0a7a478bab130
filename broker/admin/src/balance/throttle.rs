//! Sets and removes the replication throttles of a batch (KIP-73).
//!
//! A command must be able to tell throttle rates that a killed command left behind from rates that the operator set.
//! It therefore sets the topics' lists of throttled replicas before the brokers' rates, and clears the lists last. If
//! a later command finds a non-empty list, the rates may be leftovers. If it finds rates but no lists, the operator
//! set the rates, and they are kept.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;
use kafka_protocol::ResponseError;
use wire::ids::BrokerId;

use super::batch::Move;
use crate::client::{
    Admin, ConfigChange, ConfigSource, FOLLOWER_REPLICAS, LEADER_REPLICAS, Resource, Results, THROTTLE_RATES,
};
use crate::terminal::{Failures, list};

type Changes = BTreeMap<Resource, BTreeMap<String, ConfigChange>>;

/// The replication throttle configs for one batch of replica moves.
#[derive(Debug, Default)]
pub(super) struct Throttles {
    /// The config changes that add the batch's replicas to the lists of throttled replicas.
    listing: Changes,
    /// The config changes that restore the brokers' throttle rates when the batch has finished.
    brokers: Changes,
    topics: Changes,
}

impl Throttles {
    /// Computes the config changes that set and later remove the throttles for `moves`, without applying them.
    pub(super) async fn prepare(admin: &Admin, moves: &[Move]) -> anyhow::Result<Self> {
        let running: BTreeSet<_> = admin.cluster().await?.running().collect();
        let mut entries = BTreeMap::<Resource, BTreeMap<&str, Vec<String>>>::new();
        let mut brokers = BTreeSet::new();
        for planned in moves.iter().filter(|planned| !planned.copies.is_empty()) {
            let lists = entries.entry(Resource::Topic(planned.name.topic.to_string())).or_default();
            let entry = |broker: &BrokerId| format!("{}:{broker}", planned.name.partition);
            let added = planned.after.iter().filter(|broker| !planned.before.contains(broker));
            lists.entry(LEADER_REPLICAS).or_default().extend(planned.before.iter().map(entry));
            lists.entry(FOLLOWER_REPLICAS).or_default().extend(added.map(entry));
            brokers.extend(
                planned.before.iter().chain(&planned.after).filter(|broker| running.contains(broker)),
            );
        }

        let mut throttles = Self::default();
        for (topic, own) in
            own_values(admin, entries.keys().cloned(), &[LEADER_REPLICAS, FOLLOWER_REPLICAS]).await?
        {
            for (key, entries) in entries.remove(&topic).unwrap_or_default() {
                let before = own.get(key).filter(|value| !value.is_empty());
                if !entries.is_empty() && before.is_none_or(|value| value.trim() != "*") {
                    let value = before.into_iter().chain(&entries).cloned().collect::<Vec<_>>().join(",");
                    throttles
                        .listing
                        .entry(topic.clone())
                        .or_default()
                        .insert(key.to_owned(), ConfigChange::Set(value));
                    throttles
                        .topics
                        .entry(topic.clone())
                        .or_default()
                        .insert(key.to_owned(), restore(before));
                }
            }
        }
        for (broker, own) in
            own_values(admin, brokers.into_iter().map(Resource::Broker), &THROTTLE_RATES).await?
        {
            throttles
                .brokers
                .insert(broker, THROTTLE_RATES.map(|key| (key.to_owned(), restore(own.get(key)))).into());
        }
        Ok(throttles)
    }

    /// Finds the throttles that an earlier command has left.
    pub(super) async fn find(admin: &Admin) -> anyhow::Result<Self> {
        let topics =
            admin.all_topics().await?.into_iter().map(|topic| Resource::Topic(topic.name.to_string()));
        let mut found = Self::default();
        for (topic, own) in own_values(admin, topics, &[LEADER_REPLICAS, FOLLOWER_REPLICAS]).await? {
            for (key, _) in own.into_iter().filter(|(_, value)| !matches!(value.trim(), "" | "*")) {
                found.topics.entry(topic.clone()).or_default().insert(key, ConfigChange::Unset);
            }
        }

        if !found.topics.is_empty() {
            let unset = BTreeMap::from(THROTTLE_RATES.map(|key| (key.to_owned(), ConfigChange::Unset)));
            found.brokers =
                admin.cluster().await?.running().map(|id| (Resource::Broker(id), unset.clone())).collect();
        }
        Ok(found)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    pub(super) async fn apply(&self, admin: &Admin, bytes_per_second: u64) -> anyhow::Result<()> {
        let rates = BTreeMap::from(
            THROTTLE_RATES.map(|key| (key.to_owned(), ConfigChange::Set(bytes_per_second.to_string()))),
        );
        let (mut running, _) = self.split_by_running(admin).await?;
        running.values_mut().for_each(|changes| changes.clone_from(&rates));

        alter(admin, &self.listing).await.context("throttling the moves")?;
        alter(admin, &running).await.context("throttling the moves")
    }

    pub(super) async fn remove(&self, admin: &Admin) -> anyhow::Result<()> {
        let (running, down) = self.split_by_running(admin).await?;
        alter(admin, &running).await.context("removing the throttles")?;
        alter(admin, &self.topics).await.context("removing the throttles")?;
        for broker in down.keys() {
            eprintln!("These configs stay set on {broker}, which is down: {}.", list(THROTTLE_RATES));
        }
        Ok(())
    }

    /// Splits the config changes into those for running brokers and the rest. A broker's configs can only be
    /// changed while it runs.
    async fn split_by_running(&self, admin: &Admin) -> anyhow::Result<(Changes, Changes)> {
        let running: BTreeSet<_> = admin.cluster().await?.running().map(Resource::Broker).collect();
        Ok(self.brokers.clone().into_iter().partition(|(broker, _)| running.contains(broker)))
    }
}

fn restore(before: Option<&String>) -> ConfigChange {
    before.cloned().map_or(ConfigChange::Unset, ConfigChange::Set)
}

/// Reads the configs set directly on each resource, without inherited values. Skips deleted topics.
async fn own_values(
    admin: &Admin,
    resources: impl IntoIterator<Item = Resource>,
    keys: &[&str],
) -> anyhow::Result<BTreeMap<Resource, BTreeMap<String, String>>> {
    let mut failures = Failures::default();
    let mut values = BTreeMap::new();
    for (resource, configs) in failures.keep("", without_deleted(admin.configs(resources, keys).await)) {
        let own = configs.into_iter().filter(|(_, config)| config.source == ConfigSource::Own);
        values.insert(resource, own.filter_map(|(key, config)| Some((key, config.value?))).collect());
    }
    failures.finish().context("reading the throttles")?;
    Ok(values)
}

async fn alter(admin: &Admin, changes: &Changes) -> anyhow::Result<()> {
    let mut failures = Failures::default();
    failures.keep("", without_deleted(admin.alter_configs(changes, false).await));
    failures.finish()
}

pub(super) fn without_deleted<K: Ord, T>(mut results: Results<K, T>) -> Results<K, T> {
    let deleted = Some(ResponseError::UnknownTopicOrPartition);
    results.retain(|_, result| result.as_ref().err().is_none_or(|error| error.code() != deleted));
    results
}
