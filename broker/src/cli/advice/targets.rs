//! Finds how much room each log directory has for the replicas that the advice may move.

use std::collections::HashMap;
use std::path::Path;

use admin::client::{Admin, LogDir};
use wire::ids::{BrokerId, TopicPartition};

use super::SCARCE;
use crate::cli::broker_client::BrokerClient;
use crate::pressure::advice::Target;
use crate::pressure::advice::holders::Reassignment;

/// The replicas that are being copied to one broker, or between its directories.
pub(super) struct Copies<'a>(Vec<Unfinished<'a>>);

struct Unfinished<'a> {
    partition: &'a TopicPartition,
    /// `None` until the broker has created the log.
    directory: Option<&'a Path>,
    remaining_bytes: u64,
}

impl<'a> Copies<'a> {
    /// `largest_bytes` has the size of each partition's largest replica, which a copy grows to.
    pub(super) fn onto(
        broker: BrokerId,
        directories: &'a [LogDir],
        reassignments: &'a HashMap<TopicPartition, Reassignment>,
        largest_bytes: &HashMap<TopicPartition, u64>,
    ) -> Self {
        let unfinished = |partition, directory, copied_bytes| Unfinished {
            partition,
            directory,
            remaining_bytes: largest_bytes.get(partition).map_or(0, |it| it.saturating_sub(copied_bytes)),
        };
        let mut added = HashMap::new();
        for (partition, _) in reassignments.iter().filter(|(_, it)| it.adding.contains(&broker)) {
            added.insert(partition, unfinished(partition, None, 0));
        }
        let mut futures = Vec::new();
        for directory in directories {
            for replica in &directory.replicas {
                let copy =
                    || unfinished(&replica.partition, Some(Path::new(&directory.path)), replica.size_bytes);
                if replica.is_future {
                    futures.push(copy());
                } else if let Some(added) = added.get_mut(&replica.partition) {
                    *added = copy();
                }
            }
        }
        Self(added.into_values().chain(futures).collect())
    }

    /// The bytes that may still arrive in `directory`, without the partitions for which it has `reserved` space.
    fn remaining_bytes(&self, directory: &Path, reserved: &[String]) -> u64 {
        let here = self.0.iter().filter(|copy| copy.directory.is_none_or(|it| it == directory));
        let unreserved = here.filter(|copy| !reserved.contains(&copy.partition.to_string()));
        unreserved.fold(0, |sum, copy| sum.saturating_add(copy.remaining_bytes))
    }
}

/// Lists a broker's log directories as targets for replica moves, each with the space that it has left before its
/// high disk watermark once `copies` are complete.
pub(super) async fn of_broker(
    admin: &Admin,
    broker: BrokerId,
    described: &[LogDir],
    copies: Copies<'_>,
) -> anyhow::Result<Vec<Target>> {
    let report = BrokerClient { admin, peer: admin.peer(broker).await? }.shortages().await?;
    // The report is empty for Apache Kafka, and for a broker that has just started.
    if !report.directories.is_empty() {
        let targets = report.directories.into_iter().map(|directory| {
            let room_bytes = directory.room_bytes(directory.watermarks.high_free_bytes);
            Target {
                broker,
                directory: directory.id,
                room_bytes: room_bytes
                    .saturating_sub(copies.remaining_bytes(&directory.path, &directory.incoming)),
                total_bytes: directory.total_bytes,
                usable_bytes: directory.latest_usable_bytes(),
                path: directory.path,
            }
        });
        return Ok(targets.collect());
    }
    let targets = described.iter().filter(|it| it.error.is_none()).map(|directory| {
        let path = Path::new(&directory.path);
        let [usable_bytes, total_bytes] =
            [directory.usable_bytes, directory.total_bytes].map(|it| it.unwrap_or(0));
        let room_bytes =
            if directory.is_cordoned { 0 } else { usable_bytes.saturating_sub(total_bytes / SCARCE) };
        Target {
            broker,
            path: path.to_owned(),
            total_bytes,
            usable_bytes,
            room_bytes: room_bytes.saturating_sub(copies.remaining_bytes(path, &[])),
            ..Target::default()
        }
    });
    Ok(targets.collect())
}
