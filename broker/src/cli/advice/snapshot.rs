//! Selects and measures the replicas of one broker that the advice considers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};
use std::path::Path;

use admin::client::{LogDir, Replica, only};
use wire::ids::BrokerId;

use super::{Advised, BrokerState, Facts, holders};
use crate::api::broker::log_dirs::UsageQuery;
use crate::coordinators::internal_topics::is_internal;
use crate::pressure::advice::holders::Holders;
use crate::pressure::advice::usage::ReplicaUsage;
use crate::pressure::advice::{Advice, Middles, Note, Snapshot, TOPICS_MAX};

/// The maximum number of topics per directory for which the size of already consumed records is measured.
const CONSUMED_CANDIDATES_MAX: usize = 200;

/// The topics to examine on a broker.
pub(super) struct Draft<'a, 'b> {
    broker: &'a BrokerState<'b>,
    /// Its short directories.
    described: Vec<LogDir>,
    holders: Holders,
    topics: HashSet<String>,
}

impl<'a, 'b> Draft<'a, 'b> {
    /// Selects in each short directory the largest topics, those with the most segments if inodes are short, and
    /// those with the most consumed records. It adds the `named` topics, and those with damaged or deleted files.
    pub(super) async fn new(
        broker: &'a BrokerState<'b>,
        facts: &Facts,
        named: &[String],
        largest_count: usize,
    ) -> anyhow::Result<Self> {
        let mut draft =
            Self { broker, described: Vec::new(), holders: Holders::default(), topics: HashSet::new() };
        if broker.short().next().is_none() {
            return Ok(draft);
        }
        let client = &broker.client;
        draft.described = only(client.admin.log_dirs([BrokerId(broker.report.broker)]).await)?;
        draft.holders = holders::gather(broker, facts, &draft.described).await?;
        draft.described.retain(|it| broker.short().any(|short| short.path == Path::new(&it.path)));

        let detached = broker.short().flat_map(|directory| &directory.detached).map(|log| &log.partition);
        let partitions = detached.chain(broker.report.damaged.iter().map(|damaged| &damaged.partition));
        draft.topics.extend(partitions.filter_map(|name| Some(name.rsplit_once('-')?.0.to_owned())));
        draft.topics.extend(named.iter().filter(|topic| !is_internal(topic)).cloned());
        if !draft.holders.short_of_inodes.is_empty() {
            let query = UsageQuery {
                most_segments_in: draft.holders.short_of_inodes.clone(),
                ..UsageQuery::default()
            };
            draft.topics.extend(client.usage(&query).await?.into_iter().flatten().map(|it| it.topic));
        }
        for directory in &draft.described {
            let visible =
                directory.replicas.iter().filter(|it| facts.topics.contains_key(it.partition.topic.as_str()));
            draft.topics.extend(largest(visible.map(size), largest_count));
            let most_consumed = most_consumed(broker, directory, facts, &draft.topics).await?;
            draft.topics.extend(most_consumed);
        }
        // Without a topic's metadata and groups, no loss can be calculated.
        draft.topics.retain(|topic| facts.topics.contains_key(topic));
        Ok(draft)
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = &String> {
        self.topics.iter()
    }

    pub(super) async fn advise(self, facts: &Facts, named: &[String], middles: &Middles) -> Advised<'a> {
        let broker = self.broker;
        if self.described.is_empty() {
            return Ok((Snapshot::default(), Vec::new()));
        }
        let partitions =
            self.topics.iter().filter_map(|name| facts.topics.get(name)).flat_map(|it| &it.partitions);
        let largest_bytes =
            facts.largest_bytes.iter().filter(|(name, _)| self.topics.contains(name.topic.as_str()));
        let mut snapshot = Snapshot {
            largest_bytes: largest_bytes.map(|(name, bytes)| (name.clone(), *bytes)).collect(),
            replicas: self.measure(facts, middles).await?,
            named_topics: named.to_vec(),
            middles: middles.clone(),
            assignments: partitions.map(|it| (it.name.clone(), it.replicas.clone())).collect(),
            targets: facts.targets_for(BrokerId(broker.report.broker)),
            cordoned: facts.cordoned.clone(),
            holders: self.holders,
        };
        let advise_all = |snapshot: &Snapshot| -> Vec<(_, Advice)> {
            broker
                .short()
                .map(|it| (it, snapshot.advise(&facts.inventory, &it.path, broker.need_of(it))))
                .collect()
        };

        // The first plans tell where a part of a segment would be enough.
        let mut advised = advise_all(&snapshot);
        let splits: Vec<_> = advised.iter().flat_map(|(_, advice)| advice.wanted_splits.clone()).collect();
        if !splits.is_empty() {
            let query = UsageQuery { splits, ..UsageQuery::default() };
            for found in broker.client.usage(&query).await?.into_iter().flatten() {
                let replicas = snapshot.replicas.iter_mut().filter(|replica| replica.name() == found.name());
                replicas.for_each(|replica| replica.add_splits(&found));
            }
            advised = advise_all(&snapshot);
        }

        for (directory, advice) in &mut advised {
            let described = self.described.iter().filter(|it| Path::new(&it.path) == directory.path);
            let replicas = described.flat_map(|it| &it.replicas).map(size);
            let hidden_bytes =
                replicas.filter(|(topic, _)| !facts.topics.contains_key(*topic)).map(|it| it.1).sum();
            if hidden_bytes > 0 {
                advice.notes.push(Note::Unlisted(hidden_bytes));
            }
        }
        Ok((snapshot, advised))
    }

    /// Measures the selected topics, with the positions of the offsets at which a trim may end.
    async fn measure(&self, facts: &Facts, middles: &Middles) -> anyhow::Result<Vec<ReplicaUsage>> {
        let mut query = UsageQuery { topics: self.topics.clone(), ..UsageQuery::default() };
        query.estimate_in = self.broker.short().map(|directory| directory.path.clone()).collect();
        let replicas =
            self.described.iter().flat_map(|it| it.replicas.iter().map(move |replica| (it, replica)));
        let replicas: Vec<_> =
            replicas.filter(|(_, it)| self.topics.contains(it.partition.topic.as_str())).collect();
        for (_, Replica { partition, .. }) in &replicas {
            query.offsets.insert(partition.to_string(), facts.inventory.consumed(partition).unwrap_or(0));
            if let Some((log, middle)) = facts.inventory.offsets(partition).zip(middles.get(partition)) {
                query
                    .more_offsets
                    .insert(partition.to_string(), vec![log.start, log.start.max(*middle), log.end]);
            }
        }
        if let Some(measured) = self.broker.client.usage(&query).await? {
            return Ok(measured);
        }

        // The sizes from DescribeLogDirs are enough to suggest moves and deletions.
        let sizes = replicas.into_iter().map(|(directory, replica)| ReplicaUsage {
            broker: self.broker.report.broker,
            directory: directory.path.clone().into(),
            topic: replica.partition.topic.to_string(),
            partition: replica.partition.partition,
            other_bytes: replica.size_bytes,
            ..ReplicaUsage::default()
        });
        Ok(sizes.collect())
    }
}

fn size(replica: &Replica) -> (&str, u64) {
    (replica.partition.topic.as_str(), replica.size_bytes)
}

/// The `count` topics with the largest sums of `sizes`, without the internal topics.
fn largest<'a>(sizes: impl Iterator<Item = (&'a str, u64)>, count: usize) -> Vec<String> {
    let mut sums = BTreeMap::<&str, u64>::new();
    for (topic, bytes) in sizes.filter(|(topic, _)| !is_internal(topic)) {
        *sums.entry(topic).or_default() += bytes;
    }
    let mut sums = Vec::from_iter(sums);
    sums.sort_by_key(|(_, bytes)| Reverse(*bytes));
    sums.into_iter().take(count).map(|(topic, _)| topic.to_owned()).collect()
}

/// Selects the topics in `directory`, other than those in `covered`, that have the most bytes which every group has
/// already consumed.
async fn most_consumed(
    broker: &BrokerState<'_>,
    directory: &LogDir,
    facts: &Facts,
    covered: &HashSet<String>,
) -> anyhow::Result<Vec<String>> {
    let read = directory.replicas.iter().filter(|replica| {
        facts.inventory.consumed(&replica.partition) > Some(0)
            && !covered.contains(replica.partition.topic.as_str())
    });
    let topics = largest(read.map(size), CONSUMED_CANDIDATES_MAX).into_iter().collect();
    let replicas =
        broker.client.usage(&UsageQuery { topics, ..UsageQuery::default() }).await?.unwrap_or_default();

    let here = replicas.iter().filter(|it| it.deletes && it.directory == Path::new(&directory.path));
    let consumed = here.map(|replica| {
        let offset = facts.inventory.consumed(&replica.name()).unwrap_or(0);
        let records = (replica.end_offset() - replica.start_offset).max(1);
        let share = offset.saturating_sub(replica.start_offset).clamp(0, records) as f64 / records as f64;
        (replica.topic.as_str(), (share * replica.size_bytes() as f64) as u64)
    });
    Ok(largest(consumed.filter(|(_, bytes)| *bytes > 0), TOPICS_MAX))
}
