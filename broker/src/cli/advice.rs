//! Ways to free space in a full log directory, as commands for Kafka's tools.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Write as _;

use anyhow::Context as _;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{DescribeConfigsRequest, MetadataRequest, MetadataResponse};
use kafka_protocol::protocol::StrBytes;
use wire::client::Client;
use wire::messages::{DescribeLogDirsRequest, DescribeLogDirsResult};

use super::log_dirs::bytes;
use crate::api::broker::log_dirs::{Directory, LogDirsReportRequest};
use crate::coordinators::internal_topics::is_internal;
use crate::network::connector;

/// Topics and replicas that are named for each directory.
const NAMED: usize = 5;
/// A directory with less free space than this part of it is nearly full.
const SCARCE: u64 = 10;
const TOPIC: i8 = 2;

/// A log directory that replicas could move to.
struct MoveTarget {
    broker: i32,
    path: String,
    usable_bytes: u64,
}

/// A snapshot of the cluster's topics and directories.
struct ClusterSnapshot {
    metadata: MetadataResponse,
    /// The directories of each reachable broker.
    directories: BTreeMap<i32, Vec<DescribeLogDirsResult>>,
    retention: HashMap<String, String>,
}

/// The advice for every directory of the broker that has little space.
pub(super) async fn advise(client: &Client, address: &str) -> anyhow::Result<String> {
    let report = client.call(LogDirsReportRequest::default()).await?.read()?;
    let is_short = |directory: &&Directory| {
        directory.state == "saturated"
            || (directory.state == "online" && directory.usable_bytes < directory.total_bytes / SCARCE)
    };
    let short: Vec<_> = report.directories.iter().filter(is_short).collect();
    if short.is_empty() {
        return Ok(format!("every log directory of broker {} has space\n", report.broker));
    }
    let snapshot = ClusterSnapshot::make(client, report.broker).await?;
    let mut text = String::new();
    for directory in short {
        describe(&mut text, directory, report.broker, &snapshot, address);
    }
    Ok(text)
}

impl ClusterSnapshot {
    async fn make(client: &Client, me: i32) -> anyhow::Result<Self> {
        let metadata = client.call(MetadataRequest::default().with_topics(None)).await?;
        let mut directories = BTreeMap::new();
        let described = client.call(DescribeLogDirsRequest::default()).await?;
        directories.insert(me, described.results);
        for broker in metadata.brokers.iter().filter(|broker| broker.node_id.0 != me) {
            // An unreachable broker is not a move target.
            let Ok(other) = connector::connect((&*broker.host, broker.port as u16), "plimsoll-advice").await
            else {
                continue;
            };
            if let Ok(described) = other.call(DescribeLogDirsRequest::default()).await {
                directories.insert(broker.node_id.0, described.results);
            }
        }
        let name = |topic: &kafka_protocol::messages::metadata_response::MetadataResponseTopic| {
            topic.name.as_ref().map(|name| name.0.clone())
        };
        let resources = metadata.topics.iter().filter_map(name).map(|topic| {
            DescribeConfigsResource::default()
                .with_resource_type(TOPIC)
                .with_resource_name(topic)
                .with_configuration_keys(Some(vec![StrBytes::from_static_str("retention.ms")]))
        });
        let request = DescribeConfigsRequest::default().with_resources(resources.collect());
        let configs = client.call(request).await.context("describing the topics' retention")?;
        let retention = configs.results.into_iter().filter_map(|topic| {
            let value = topic.configs.first()?.value.clone()?;
            Some((topic.resource_name.to_string(), value.to_string()))
        });
        Ok(Self { metadata, directories, retention: retention.collect() })
    }

    /// The directories that have room for so much, the emptiest first.
    fn move_targets(&self, from: (i32, &str), needed_bytes: u64, kept_by: &[i32]) -> Vec<MoveTarget> {
        let mut move_targets = Vec::new();
        for (broker, directories) in &self.directories {
            let takes_replicas =
                |directory: &&DescribeLogDirsResult| directory.error_code == 0 && !directory.is_cordoned;
            for directory in directories.iter().filter(takes_replicas) {
                let usable_bytes = u64::try_from(directory.usable_bytes).unwrap_or_default();
                let total_bytes = u64::try_from(directory.total_bytes).unwrap_or_default();
                let path = directory.log_dir.clone();
                let is_elsewhere =
                    (*broker, path.as_str()) != from && (*broker == from.0 || !kept_by.contains(broker));
                // It must not be the next one that fills.
                if is_elsewhere && usable_bytes > needed_bytes + total_bytes / SCARCE {
                    move_targets.push(MoveTarget { broker: *broker, path, usable_bytes });
                }
            }
        }
        move_targets.sort_by_key(|target| std::cmp::Reverse(target.usable_bytes));
        move_targets
    }

    fn replicas(&self, topic: &str, partition: i32) -> Vec<i32> {
        let topics = self.metadata.topics.iter();
        let mut found = topics.filter(|found| found.name.as_ref().is_some_and(|name| *name.0 == *topic));
        let partitions = found.next().map(|topic| topic.partitions.as_slice()).unwrap_or_default();
        let partition = partitions.iter().find(|found| found.partition_index == partition);
        partition.map(|found| found.replica_nodes.iter().map(|id| id.0).collect()).unwrap_or_default()
    }
}

// Writing to a String cannot fail, so that its results are dropped here and below.
fn describe(text: &mut String, directory: &Directory, me: i32, snapshot: &ClusterSnapshot, address: &str) {
    let path = directory.path.display().to_string();
    let (usable, total) = (bytes(directory.usable_bytes), bytes(directory.total_bytes));
    let _ = writeln!(text, "{path} of broker {me} is {}: {usable} of {total} are free.\n", directory.state);
    let mut topics: BTreeMap<String, u64> = BTreeMap::new();
    let mut replicas = Vec::new();
    let described = snapshot.directories.get(&me).into_iter().flatten().filter(|found| found.log_dir == path);
    for topic in described.flat_map(|found| &found.topics) {
        for partition in topic.partitions.iter().filter(|partition| partition.partition_size > 0) {
            let size_bytes = u64::try_from(partition.partition_size).unwrap_or_default();
            *topics.entry(topic.name.to_string()).or_default() += size_bytes;
            replicas.push((size_bytes, topic.name.to_string(), partition.partition_index));
        }
    }
    describe_moves(text, replicas, (me, &path), snapshot, address);
    // Deleting from an internal topic would lose committed offsets and transactions.
    topics.retain(|topic, _| !is_internal(topic));
    let mut topics: Vec<_> = topics.into_iter().collect();
    topics.sort_by_key(|(_, size_bytes)| std::cmp::Reverse(*size_bytes));
    let _ = writeln!(
        text,
        "DELETES RECORDS, read or not: a shorter retention frees the older part. Half of the present one, as an example:"
    );
    for (topic, size_bytes) in topics.iter().take(NAMED) {
        let retention_ms = snapshot.retention.get(topic).and_then(|value| value.parse::<i64>().ok());
        let Some(half_ms) =
            retention_ms.filter(|retention_ms| *retention_ms > 1).map(|retention_ms| retention_ms / 2)
        else {
            continue;
        };
        let _ = writeln!(
            text,
            "  up to {:>10}  kafka-configs --bootstrap-server {address} --alter --entity-type topics --entity-name {topic} \
             --add-config retention.ms={half_ms}",
            bytes(*size_bytes)
        );
    }
    let _ = writeln!(text, "\nDELETES ALL RECORDS of the topic, on every broker:");
    for (topic, size_bytes) in topics.iter().take(NAMED) {
        let _ = writeln!(
            text,
            "  {:>10}  kafka-topics --bootstrap-server {address} --delete --topic {topic}",
            bytes(*size_bytes)
        );
    }
    text.push('\n');
}

/// Describes the reassignments that would free space. `replicas` are size, topic and partition.
fn describe_moves(
    text: &mut String,
    mut replicas: Vec<(u64, String, i32)>,
    (me, path): (i32, &str),
    snapshot: &ClusterSnapshot,
    address: &str,
) {
    replicas.sort_by_key(|(size_bytes, ..)| std::cmp::Reverse(*size_bytes));
    let moves: Vec<_> = replicas
        .iter()
        .filter_map(|(size_bytes, topic, partition)| {
            let kept_by = snapshot.replicas(topic, *partition);
            let target = snapshot.move_targets((me, path), *size_bytes, &kept_by).into_iter().next()?;
            Some((*size_bytes, plan(topic, *partition, me, &kept_by, &target), target))
        })
        .take(NAMED)
        .collect();
    if moves.is_empty() {
        let _ = writeln!(text, "No other directory of the cluster has room for a replica of this one.\n");
        return;
    }
    let _ = writeln!(text, "Replicas that could move, and lose nothing:");
    for (size_bytes, plan, target) in moves {
        let _ = writeln!(
            text,
            "  {:>10}  to {} of broker {}:\n    kafka-reassign-partitions --bootstrap-server {address} --execute \
             --reassignment-json-file <(echo '{plan}')",
            bytes(size_bytes),
            target.path,
            target.broker
        );
    }
    text.push('\n');
}

/// The reassignment JSON for Kafka's tool. The new replica takes the old one's position.
fn plan(topic: &str, partition: i32, from: i32, kept_by: &[i32], to: &MoveTarget) -> serde_json::Value {
    let replicas: Vec<_> = kept_by.iter().map(|id| if *id == from { to.broker } else { *id }).collect();
    let log_dirs: Vec<_> =
        replicas.iter().map(|id| if *id == to.broker { to.path.as_str() } else { "any" }).collect();
    serde_json::json!({
        "version": 1,
        "partitions": [{"topic": topic, "partition": partition, "replicas": replicas, "log_dirs": log_dirs}]
    })
}
