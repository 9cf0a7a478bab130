//! Collects from all brokers the cluster state that is needed to suggest ways to free disk space.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::time::{Duration, SystemTime};

use futures::future::join_all;
use kafka_protocol::messages::{MetadataRequest, MetadataResponse};
use metadata::{Holds, Movement};
use tokio::time::timeout;
use wire::client::Client;
use wire::ids::{BrokerId, TopicPartition};
use wire::messages::{DescribeLogDirsRequest, DescribeLogDirsResult};

use super::{SCARCE, groups, holders};
use crate::api::broker::log_dirs::{Directory, Report, UsageQuery};
use crate::cli::connection::Connection;
use crate::cli::hold;
use crate::coordinators::internal_topics::is_internal;
use crate::pressure::advice::groups::GroupOffsets;
use crate::pressure::advice::usage::ReplicaUsage;
use crate::pressure::advice::{Snapshot, TOPICS_MAX, Target};
use crate::pressure::report::PressureReport;

/// The timeout of each step in querying another broker. A broker that does not respond is skipped.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of topics per directory for which the size of already consumed records is measured.
const CONSUMED_CANDIDATES_MAX: usize = 200;

pub(super) async fn take(
    client: &Connection,
    report: &Report,
    pressure: &PressureReport,
    short: &[&Directory],
    named_topics: &[String],
) -> anyhow::Result<Snapshot> {
    let me = report.broker;
    let metadata = client.call(MetadataRequest::default().with_topics(None)).await?;
    let mut described = client.call(DescribeLogDirsRequest::default()).await?.results;
    let holders = holders::gather(client, &metadata, &described, pressure).await?;
    described.retain(|result| short.iter().any(|directory| directory.path == Path::new(&result.log_dir)));

    let mut query = UsageQuery { topics: topics(&described, report, short), ..UsageQuery::default() };
    if !holders.short_of_inodes.is_empty() {
        let most_files =
            UsageQuery { most_segments_in: holders.short_of_inodes.clone(), ..UsageQuery::default() };
        query
            .topics
            .extend(most_files.send(client).await?.into_iter().flatten().map(|replica| replica.topic));
    }
    let groups = groups::fetch(client).await?;
    query.topics.extend(named_topics.iter().filter(|topic| !is_internal(topic)).cloned());
    for directory in &described {
        let most_consumed = most_consumed(client, directory, &groups, &query.topics).await?;
        query.topics.extend(most_consumed);
    }
    let mut snapshot = Snapshot { holders, groups, ..from_metadata(&metadata, BrokerId(me), &query.topics) };

    let others = metadata.brokers.iter().filter(|broker| broker.node_id.0 != me).map(async |broker| {
        let client = client.connect_to(&broker.host, broker.port).await;
        Some((broker.node_id.0, client.ok()?))
    });
    let others = join_all(others).await;
    for (broker, other) in others.iter().flatten() {
        add_targets(&mut snapshot, *broker, other).await;
        snapshot.replicas.extend(within_timeout(query.send(other)).await.flatten().unwrap_or_default());
    }
    add_targets(&mut snapshot, me, client).await;
    let holds = within_timeout(async { Ok(Holds::parse(&hold::current(client).await?)?) }).await;
    remove_held_targets(&mut snapshot, &holds.unwrap_or_default());
    query.estimate_in = short.iter().map(|directory| directory.path.clone()).collect();
    let consumed = |name: &TopicPartition| snapshot.groups.consumed(name.topic.as_str(), name.partition);
    query.offsets =
        snapshot.assignments.keys().map(|name| (name.to_string(), consumed(name).unwrap_or(0))).collect();
    let own = query.send(client).await?.unwrap_or_else(|| sizes_only(me, &described, &query.topics));
    snapshot.replicas.extend(own);
    Ok(snapshot)
}

/// Removes a broker from the targets of replica moves if `plimsoll hold` blocks reassignments to it, because the
/// controller would reject the move.
fn remove_held_targets(snapshot: &mut Snapshot, holds: &Holds) {
    let source = snapshot.targets.source;
    let now = SystemTime::now();
    let is_held = |broker| holds.has(Movement::Reassignment, now) || holds.keeps_from(broker, now);
    snapshot.targets.directories.retain(|target| target.broker == source || !is_held(target.broker));
}

pub(super) async fn within_timeout<T>(step: impl Future<Output = anyhow::Result<T>>) -> Option<T> {
    timeout(TIMEOUT, step).await.ok()?.ok()
}

/// Selects the topics to examine: the largest in each directory, those with damaged records, and those with a
/// detached replica (one whose files were deleted or replaced from outside the broker).
fn topics(described: &[DescribeLogDirsResult], report: &Report, short: &[&Directory]) -> HashSet<String> {
    let detached = short.iter().flat_map(|directory| &directory.detached).map(|log| &log.partition);
    let partitions = detached.chain(report.damaged.iter().map(|damaged| &damaged.partition));
    let mut topics: HashSet<_> =
        partitions.filter_map(|name| Some(name.rsplit_once('-')?.0.to_owned())).collect();
    for directory in described {
        let mut largest: Vec<_> =
            directory.topics.iter().filter(|topic| !is_internal(topic.name.as_str())).collect();
        largest.sort_by_cached_key(|topic| {
            Reverse(topic.partitions.iter().map(|it| it.partition_size).sum::<i64>())
        });
        topics.extend(largest.iter().take(TOPICS_MAX).map(|topic| topic.name.to_string()));
    }
    topics
}

/// Selects the topics in `directory`, other than those in `covered`, that have the most bytes which every group has
/// already consumed.
async fn most_consumed(
    client: &Client,
    directory: &DescribeLogDirsResult,
    groups: &GroupOffsets,
    covered: &HashSet<String>,
) -> anyhow::Result<Vec<String>> {
    let mut candidates = Vec::from_iter(directory.topics.iter().filter(|topic| {
        let name = topic.name.as_str();
        let is_read = topic.partitions.iter().any(|it| groups.consumed(name, it.partition_index) > Some(0));
        is_read && !is_internal(name) && !covered.contains(name)
    }));
    candidates.sort_by_cached_key(|topic| {
        Reverse(topic.partitions.iter().map(|it| it.partition_size).sum::<i64>())
    });
    let topics =
        candidates.iter().take(CONSUMED_CANDIDATES_MAX).map(|topic| topic.name.to_string()).collect();
    let replicas = UsageQuery { topics, ..UsageQuery::default() }.send(client).await?.unwrap_or_default();

    let mut consumed_bytes = HashMap::<_, u64>::new();
    for replica in replicas.iter().filter(|it| it.deletes && it.directory == Path::new(&directory.log_dir)) {
        let offset = groups.consumed(&replica.topic, replica.partition).unwrap_or(0);
        let records = (replica.high_watermark - replica.start_offset).max(1);
        let share = offset.saturating_sub(replica.start_offset).clamp(0, records) as f64 / records as f64;
        *consumed_bytes.entry(&replica.topic).or_default() += (share * replica.size_bytes() as f64) as u64;
    }
    let mut ranked = Vec::from_iter(consumed_bytes.into_iter().filter(|(_, bytes)| *bytes > 0));
    ranked.sort_by_key(|(topic, bytes)| (Reverse(*bytes), *topic));
    Ok(ranked.into_iter().take(TOPICS_MAX).map(|(topic, _)| topic.clone()).collect())
}

fn from_metadata(metadata: &MetadataResponse, me: BrokerId, topics: &HashSet<String>) -> Snapshot {
    let mut assignments = HashMap::new();
    for topic in &metadata.topics {
        let Some(name) = topic.name.as_ref().filter(|name| topics.contains(name.as_str())) else { continue };
        for partition in &topic.partitions {
            let replicas = partition.replica_nodes.iter().map(|id| BrokerId(id.0)).collect();
            assignments.insert(TopicPartition::new(name.as_str(), partition.partition_index), replicas);
        }
    }
    let mut snapshot = Snapshot { assignments, ..Snapshot::default() };
    snapshot.targets.source = me;
    let racks = metadata
        .brokers
        .iter()
        .filter_map(|it| Some((BrokerId(it.node_id.0), it.rack.as_ref()?.to_string())));
    snapshot.targets.racks = racks.collect();
    snapshot
}

async fn add_targets(snapshot: &mut Snapshot, broker: i32, client: &Client) {
    let targets = within_timeout(targets(BrokerId(broker), client)).await;
    snapshot.targets.directories.extend(targets.unwrap_or_default());
}

/// Lists a broker's log directories as targets for replica moves, each with the space that it has left before its
/// high disk watermark.
async fn targets(broker: BrokerId, client: &Client) -> anyhow::Result<Vec<Target>> {
    // Ignore an empty report, which comes from a newly started broker that has not measured its directories yet.
    if let Some(report) = PressureReport::request(client).await?.filter(|it| !it.directories.is_empty()) {
        let targets = report.directories.into_iter().map(|directory| Target {
            broker,
            directory: directory.id,
            room_bytes: directory.room_bytes(directory.watermarks.high_free_bytes),
            total_bytes: directory.total_bytes,
            usable_bytes: directory.usable_bytes,
            path: directory.path,
        });
        return Ok(targets.collect());
    }
    let described = client.call(DescribeLogDirsRequest::default()).await?.results;
    let targets = described.into_iter().filter(|it| it.error_code == 0).map(|directory| {
        let [usable_bytes, total_bytes] = [directory.usable_bytes, directory.total_bytes].map(size);
        let room_bytes =
            if directory.is_cordoned { 0 } else { usable_bytes.saturating_sub(total_bytes / SCARCE) };
        Target {
            broker,
            path: directory.log_dir.into(),
            total_bytes,
            usable_bytes,
            room_bytes,
            ..Target::default()
        }
    });
    Ok(targets.collect())
}

/// Builds replica usage from DescribeLogDirs, for a broker that does not report per-segment usage. Total sizes are
/// enough to suggest moves and deletions.
fn sizes_only(
    broker: i32,
    described: &[DescribeLogDirsResult],
    topics: &HashSet<String>,
) -> Vec<ReplicaUsage> {
    let mut replicas = Vec::new();
    for directory in described {
        for topic in directory.topics.iter().filter(|topic| topics.contains(topic.name.as_str())) {
            replicas.extend(topic.partitions.iter().map(|partition| ReplicaUsage {
                broker,
                directory: directory.log_dir.clone().into(),
                topic: topic.name.to_string(),
                partition: partition.partition_index,
                other_bytes: size(partition.partition_size),
                ..ReplicaUsage::default()
            }));
        }
    }
    replicas
}

/// Converts a size from a response, mapping -1 (unknown) to 0.
pub(super) fn size(bytes: i64) -> u64 {
    u64::try_from(bytes).unwrap_or_default()
}
