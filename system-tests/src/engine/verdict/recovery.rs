//! Checks that a cluster recovers after its injected faults are removed.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use anyhow::{Context as _, bail};

use super::topics::unsettled;
use crate::check::{self, Finding, Removals};
use crate::clients::operator::{Operator, PartitionView, ReplicaReader};
use crate::clients::workload::write_to_each;
use crate::cluster::Cluster;
use crate::engine::TestContext;
use crate::engine::problems::listed;
use crate::wait::{self, Probe};

/// A partition whose replicas are all in sync.
struct Partition {
    topic: String,
    view: PartitionView,
    high_watermark: i64,
}

impl TestContext {
    /// Checks that a cluster has recovered. All faults must have been removed and all nodes must be running. Verifies
    /// that every replica rejoins its ISR, every partition accepts a write, every last stable offset reaches its high
    /// watermark, and all replicas of a partition hold the same committed records.
    ///
    /// Call this after [`Self::verify`], because it writes an extra record to every partition of every non-internal
    /// topic.
    ///
    /// # Errors
    /// When one of the checks does not pass before the timeout.
    pub fn recovers(&self, cluster: &Cluster) -> anyhow::Result<()> {
        let views = self.until("every replica has rejoined", || rejoined(cluster))?;
        let operator = cluster.operator();
        let partitions = self.step("every last stable offset reaches its high watermark", || {
            let topics = views.chunk_by(|(first, _), (second, _)| first == second);
            let settled = topics.map(|views| wait::until(self.timeout, || settled(&operator, views)));
            Ok(settled.collect::<Result<Vec<_>, _>>()?.into_iter().flatten().collect::<Vec<_>>())
        })?;

        // Write one record to each partition. Besides checking availability, this propagates the high watermarks to
        // the followers before the replicas are compared.
        self.step("every partition takes writes", || {
            let writable = partitions.iter().filter(|partition| !is_internal(&partition.topic));
            let writable = writable.map(|partition| (partition.topic.as_str(), partition.view.partition));
            let failures = write_to_each(&cluster.bootstrap(), writable, self.timeout)?;
            listed(failures.into_iter()).map_or(Ok(()), |failures| bail!(failures))
        })?;

        self.step("the replicas hold the same records", || {
            let mut readers = Readers { operator: &operator, open: BTreeMap::new() };
            let mut topics = partitions.chunk_by(|first, second| first.topic == second.topic);
            topics.try_for_each(|partitions| self.compare_topic(cluster, &mut readers, partitions))
        })?;
        cluster.death().map_or(Ok(()), |death| bail!(death))
    }

    fn compare_topic(
        &self,
        cluster: &Cluster,
        readers: &mut Readers<'_>,
        partitions: &[Partition],
    ) -> anyhow::Result<()> {
        let Some(Partition { topic, .. }) = partitions.first() else { return Ok(()) };
        let removals = if readers.operator.journal().has_created(topic) && !is_internal(topic) {
            self.removals(cluster, topic)
        } else {
            Removals::internal(partitions.iter().map(|partition| partition.view.partition))
        };

        let mut findings = Vec::new();
        for partition in partitions.iter().filter(|it| it.view.replicas.len() > 1 && it.high_watermark > 0) {
            let mut found = self.compare(readers, partition, &removals)?;
            if removals.is_compacted && !found.is_empty() {
                // Compare the replicas again, and keep only the differences found both times. A read that takes
                // longer than `delete.retention.ms` may see a value but miss its tombstone, which would look like
                // divergence.
                let again = self.compare(readers, partition, &removals)?;
                found.retain(|finding| again.contains(finding));
            }
            findings.extend(found);
        }
        self.report(topic, &findings)
    }

    fn compare(
        &self,
        readers: &mut Readers<'_>,
        partition: &Partition,
        removals: &Removals,
    ) -> anyhow::Result<Vec<Finding>> {
        let Partition { topic, view, high_watermark } = partition;
        let index = view.partition;
        let mut replicas = Vec::new();
        for node in &view.replicas {
            let contents = wait::until(self.timeout, || {
                readers.with(*node, |reader| {
                    let last_stable = reader.last_stable(topic, index)?;
                    if last_stable < *high_watermark {
                        return Ok(Probe::NotYet(format!(
                            "its last stable offset stays at {last_stable}, below the high watermark {high_watermark}"
                        )));
                    }
                    reader.contents(topic, index).map(Probe::Ready)
                })
            });
            replicas.push(contents.with_context(|| format!("reading {topic}-{index} on node {node}"))?);
        }
        Ok(check::differences(index, &replicas, *high_watermark, removals, self.clock().now()))
    }
}

/// Caches one connection per node for reading replicas, to avoid reconnecting for each of thousands of replicas.
struct Readers<'a> {
    operator: &'a Operator,
    open: BTreeMap<i32, ReplicaReader>,
}

impl Readers<'_> {
    fn with<T>(
        &mut self,
        node: i32,
        read: impl FnOnce(&mut ReplicaReader) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let reader = match self.open.entry(node) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(self.operator.replica_reader(node)?),
        };
        // Close the connection on error, or a late response could be mistaken for the next request's response.
        read(reader).inspect_err(|_| drop(self.open.remove(&node)))
    }
}

fn is_internal(topic: &str) -> bool {
    ["__consumer_offsets", "__transaction_state", "__share_group_state"].contains(&topic)
}

/// Checks whether all brokers report the same replicas, all in sync. If so, returns every partition, sorted by
/// topic.
fn rejoined(cluster: &Cluster) -> anyhow::Result<Probe<Vec<(String, PartitionView)>>> {
    if let Some(death) = cluster.death() {
        return Ok(Probe::Hopeless(death));
    }
    let mut agreed: Option<Vec<(String, PartitionView)>> = None;
    for node in cluster.nodes() {
        let mut views = Operator::new(vec![(node.id, node.address)]).all_partitions()?;
        views.sort_by(|(first, a), (second, b)| (first, a.partition).cmp(&(second, b.partition)));
        let lagging =
            views.iter().filter(|(_, view)| !view.is_whole()).map(|(topic, view)| view.describe(topic));
        if let Some(lagging) = listed(lagging) {
            return Ok(Probe::NotYet(lagging));
        }
        if agreed.as_ref().is_some_and(|agreed| *agreed != views) {
            return Ok(Probe::NotYet(format!(
                "node {} has other metadata than the nodes before it",
                node.id
            )));
        }
        agreed = Some(views);
    }
    Ok(Probe::Ready(agreed.unwrap_or_default()))
}

/// Checks that no partition of a topic has an open transaction. If so, returns the partitions with their high
/// watermarks.
fn settled(operator: &Operator, views: &[(String, PartitionView)]) -> anyhow::Result<Probe<Vec<Partition>>> {
    let Some((topic, _)) = views.first() else { return Ok(Probe::Ready(Vec::new())) };
    let all = operator.partition_offsets(topic)?;
    let problems = all
        .iter()
        .filter_map(|(index, offsets)| Some(format!("{topic}-{index}: {}", unsettled(offsets, 0)?)));
    if let Some(problems) = listed(problems) {
        return Ok(Probe::NotYet(problems));
    }
    let partitions = views.iter().filter_map(|(topic, view)| {
        let high_watermark = all.get(&view.partition)?.high_watermark;
        Some(Partition { topic: topic.clone(), view: view.clone(), high_watermark })
    });
    Ok(Probe::Ready(partitions.collect()))
}
