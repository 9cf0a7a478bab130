//! Finds how much room each log directory has for the replicas that the advice may move.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;

use admin::client::{Admin, LogDir, NewReplica, Topic};
use wire::ids::{BrokerId, TopicPartition};

use super::SCARCE;
use crate::cli::broker_client::BrokerClient;
use crate::pressure::advice::Target;
use crate::pressure::report::DirectoryPressure;

/// The records that one replica has yet to fetch or copy.
pub(super) struct Arrival<'a> {
    partition: &'a TopicPartition,
    /// `None` until the broker has created the log, which may then go to any directory.
    directory: Option<&'a Path>,
    bytes: u64,
}

/// What a broker's new replicas, future logs and followers outside the ISR lack of their partitions' largest replicas.
pub(super) fn arrivals<'a>(
    broker: BrokerId,
    described: &'a [LogDir],
    copies: &'a [NewReplica],
    topics: &BTreeMap<String, Topic>,
    largest_bytes: &HashMap<TopicPartition, u64>,
) -> Vec<Arrival<'a>> {
    let mut arrivals = Vec::new();
    for copy in copies.iter().filter(|copy| copy.broker == broker) {
        let bytes = copy.total_bytes.saturating_sub(copy.copied_bytes);
        arrivals.push(Arrival {
            partition: &copy.partition,
            directory: copy.directory.as_ref().map(Path::new),
            bytes,
        });
    }
    let copied: HashSet<_> = arrivals.iter().map(|arrival| arrival.partition).collect();
    let is_behind = |name: &TopicPartition| {
        let partition = topics.get(name.topic.as_str()).and_then(|topic| topic.partition(name.partition));
        partition.is_some_and(|it| it.replicas.contains(&broker) && !it.isr.contains(&broker))
    };
    for directory in described {
        for replica in &directory.replicas {
            let partition = &replica.partition;
            if !copied.contains(partition) && is_behind(partition) {
                let bytes =
                    largest_bytes.get(partition).map_or(0, |it| it.saturating_sub(replica.size_bytes));
                arrivals.push(Arrival { partition, directory: Some(Path::new(&directory.path)), bytes });
            }
        }
    }
    arrivals
}

/// Lists a broker's log directories as targets for replica moves, each with the space that it has left before its
/// high disk watermark after `arrivals`.
pub(super) async fn of_broker(
    admin: &Admin,
    broker: BrokerId,
    described: &[LogDir],
    arrivals: Vec<Arrival<'_>>,
) -> anyhow::Result<Vec<Target>> {
    let report = BrokerClient { admin, peer: admin.peer(broker).await? }.current_space().await?;
    // The report is empty for Apache Kafka, and for a broker that has just started.
    if !report.directories.is_empty() {
        let all = &report.directories;
        return Ok(all.iter().map(|directory| measured_target(broker, directory, all, &arrivals)).collect());
    }
    let targets = described.iter().filter(|it| it.error.is_none()).map(|directory| {
        let path = Path::new(&directory.path);
        let [usable_bytes, total_bytes] =
            [directory.usable_bytes, directory.total_bytes].map(|it| it.unwrap_or(0));
        let room_bytes =
            if directory.is_cordoned { 0 } else { usable_bytes.saturating_sub(total_bytes / SCARCE) };
        let here = arrivals.iter().filter(|arrival| arrival.directory.is_none_or(|it| it == path));
        Target {
            broker,
            path: path.to_owned(),
            total_bytes,
            usable_bytes,
            room_bytes: room_bytes.saturating_sub(sum(here.map(|arrival| arrival.bytes))),
            ..Target::default()
        }
    });
    Ok(targets.collect())
}

/// What arrives in any directory of a filesystem takes the room of all of them.
fn measured_target(
    broker: BrokerId,
    directory: &DirectoryPressure,
    all: &[DirectoryPressure],
    arrivals: &[Arrival<'_>],
) -> Target {
    let is_here = |path: &Path| path == directory.path || directory.sharers.iter().any(|it| it == path);
    let filesystem = || all.iter().filter(|it| is_here(&it.path));
    let unreserved = arrivals.iter().filter(|arrival| {
        arrival.directory.is_none_or(is_here)
            && !filesystem().any(|it| it.incoming.contains(&arrival.partition.to_string()))
    });
    let taken = unreserved.map(|arrival| arrival.bytes).chain(filesystem().map(|it| it.reserved_bytes));
    let now = DirectoryPressure { reserved_bytes: sum(taken), ..directory.clone() };
    let deleted_bytes = sum(filesystem().map(|it| it.deleted_log_bytes));
    let later =
        DirectoryPressure { usable_bytes: now.usable_bytes.saturating_add(deleted_bytes), ..now.clone() };
    let [room_bytes, later_bytes] = [now, later].map(|it| it.room_bytes(it.watermarks.high_free_bytes));
    Target {
        broker,
        directory: directory.id,
        path: directory.path.clone(),
        total_bytes: directory.total_bytes,
        usable_bytes: directory.usable_bytes,
        room_bytes,
        returning_bytes: later_bytes - room_bytes,
        sharers: directory.sharers.clone(),
    }
}

fn sum(bytes: impl Iterator<Item = u64>) -> u64 {
    bytes.fold(0, u64::saturating_add)
}
