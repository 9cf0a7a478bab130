//! Finds what uses a broker's disk space, other than the records of its topics.

use std::path::Path;

use admin::client::LogDir;
use wire::ids::TopicPartition;

use super::{BrokerState, Facts};
use crate::pressure::advice::holders::{Filesystem, Holders, LogKind, StoredLog};

pub(super) async fn gather(
    broker: &BrokerState<'_>,
    facts: &Facts,
    described: &[LogDir],
) -> anyhow::Result<Holders> {
    let pressure = &broker.pressure;
    let mut logs = Vec::new();
    for directory in described {
        logs.extend(directory.replicas.iter().map(|replica| StoredLog {
            directory: directory.path.clone().into(),
            partition: replica.partition.clone(),
            size_bytes: replica.size_bytes,
            kind: if replica.is_future { LogKind::Future } else { LogKind::Current },
        }));
    }
    logs.extend(broker.client.strays().await?.into_iter().map(|stray| StoredLog {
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
        reassignments: facts.reassignments.clone(),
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
