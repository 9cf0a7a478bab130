//! Finds what uses a broker's disk space, other than the records of its topics.

use std::collections::HashMap;
use std::path::Path;

use kafka_protocol::messages::{self, ListPartitionReassignmentsRequest, MetadataResponse, TopicName};
use wire::client::Client;
use wire::ids::{BrokerId, TopicPartition};
use wire::messages::DescribeLogDirsResult;

use super::snapshot::{size, within_timeout};
use crate::cli::strays;
use crate::pressure::advice::holders::{Filesystem, Holders, LogKind, Reassignment, StoredLog};
use crate::pressure::report::PressureReport;

/// Reassignments are omitted from the advice if no controller responds within this time.
const CONTROLLER_TIMEOUT_MS: i32 = 5_000;

pub(super) async fn gather(
    client: &Client,
    metadata: &MetadataResponse,
    described: &[DescribeLogDirsResult],
    pressure: &PressureReport,
) -> anyhow::Result<Holders> {
    let mut logs = replicas(described);
    logs.extend(strays::list(client).await?.into_iter().map(|stray| StoredLog {
        directory: stray.path.parent().map(Path::to_owned).unwrap_or_default(),
        partition: TopicPartition::new(&stray.topic, stray.partition),
        size_bytes: stray.size_bytes,
        kind: LogKind::Stray(stray.path),
    }));

    let filesystems = pressure.directories.iter().map(|directory| Filesystem {
        directory: directory.path.clone(),
        total_bytes: directory.total_bytes,
        files_bytes: directory.files_bytes,
    });
    let short_of_inodes = pressure.directories.iter().filter(|directory| directory.is_short_of_inodes());
    Ok(Holders {
        logs,
        reassignments: within_timeout(reassignments(client, metadata)).await.unwrap_or_default(),
        filesystems: filesystems.collect(),
        short_of_inodes: short_of_inodes.map(|directory| directory.path.clone()).collect(),
        is_return_held: pressure.is_return_held,
        remote_storage_problem: pressure
            .remote_storage
            .as_ref()
            .and_then(|it| it.problem())
            .map(str::to_owned),
    })
}

fn replicas(described: &[DescribeLogDirsResult]) -> Vec<StoredLog> {
    let mut logs = Vec::new();
    for directory in described {
        for topic in &directory.topics {
            for log in &topic.partitions {
                let partition = TopicPartition::new(topic.name.as_str(), log.partition_index);
                let kind = if log.is_future_key { LogKind::Future } else { LogKind::Current };
                let directory = directory.log_dir.clone().into();
                logs.push(StoredLog { directory, partition, size_bytes: size(log.partition_size), kind });
            }
        }
    }
    logs
}

async fn reassignments(
    client: &Client,
    metadata: &MetadataResponse,
) -> anyhow::Result<HashMap<TopicPartition, Reassignment>> {
    let all =
        ListPartitionReassignmentsRequest::default().with_topics(None).with_timeout_ms(CONTROLLER_TIMEOUT_MS);
    let mut found = HashMap::new();
    for topic in client.call(all).await?.topics {
        for partition in topic.partitions {
            let staying = partition.replicas.iter().filter(|id| !partition.removing_replicas.contains(id));
            let reassignment = Reassignment {
                target: staying.map(|id| BrokerId(id.0)).collect(),
                adding: partition.adding_replicas.iter().map(|id| BrokerId(id.0)).collect(),
                is_reversible: isr(metadata, &topic.name, partition.partition_index)
                    .iter()
                    .any(|id| !partition.adding_replicas.contains(id)),
            };
            found.insert(TopicPartition::new(topic.name.as_str(), partition.partition_index), reassignment);
        }
    }
    Ok(found)
}

fn isr<'a>(metadata: &'a MetadataResponse, topic: &TopicName, index: i32) -> &'a [messages::BrokerId] {
    let topic = metadata.topics.iter().find(|it| it.name.as_ref() == Some(topic));
    let partition = topic.and_then(|topic| topic.partitions.iter().find(|it| it.partition_index == index));
    partition.map_or(&[], |partition| &partition.isr_nodes)
}
