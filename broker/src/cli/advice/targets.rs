//! Finds how much room each log directory has for the replicas that the advice may move.

use std::path::Path;

use admin::client::{Admin, LogDir, NewReplica};
use wire::ids::BrokerId;

use super::SCARCE;
use crate::cli::broker_client::BrokerClient;
use crate::pressure::advice::Target;

/// Lists a broker's log directories as targets for replica moves, each with the space that it has left before its
/// high disk watermark once `copies` are complete.
pub(super) async fn of_broker(
    admin: &Admin,
    broker: BrokerId,
    described: &[LogDir],
    copies: &[NewReplica],
) -> anyhow::Result<Vec<Target>> {
    let report = BrokerClient { admin, peer: admin.peer(broker).await? }.current_space().await?;
    // The report is empty for Apache Kafka, and for a broker that has just started.
    if !report.directories.is_empty() {
        let targets = report.directories.into_iter().map(|directory| {
            let room_bytes = directory.room_bytes(directory.watermarks.high_free_bytes);
            Target {
                broker,
                directory: directory.id,
                room_bytes: room_bytes.saturating_sub(arriving_bytes(
                    copies,
                    broker,
                    &directory.path,
                    &directory.incoming,
                )),
                total_bytes: directory.total_bytes,
                usable_bytes: directory.usable_bytes,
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
            room_bytes: room_bytes.saturating_sub(arriving_bytes(copies, broker, path, &[])),
            ..Target::default()
        }
    });
    Ok(targets.collect())
}

/// The bytes that may still arrive in a broker's `directory`, without the partitions for which it has `reserved` space.
fn arriving_bytes(copies: &[NewReplica], broker: BrokerId, directory: &Path, reserved: &[String]) -> u64 {
    // A replica without a log yet may go to any directory.
    let may_go_here = |copy: &&NewReplica| {
        copy.broker == broker && copy.directory.as_ref().is_none_or(|it| Path::new(it) == directory)
    };
    let unreserved =
        copies.iter().filter(may_go_here).filter(|copy| !reserved.contains(&copy.partition.to_string()));
    unreserved.fold(0, |sum, copy| sum.saturating_add(copy.total_bytes.saturating_sub(copy.copied_bytes)))
}
