//! Requests the state of one broker's log directories.

use std::path::Path;

use admin::client::{self, Admin, LogDir};
use anyhow::bail;
use wire::ids::BrokerId;

use super::partitions::Replica;
use super::report::{Broker, Directory};
use crate::api::broker::log_dirs::LogDirsReportRequest;
use crate::cli::broker_client::BrokerClient;

/// Returns the broker's status, and its replicas in saturated (full) log directories. The caller fills in the
/// partition counts.
pub(super) async fn describe(admin: &Admin, listed: &client::Broker) -> (Broker, Vec<Replica>) {
    let mut broker = Broker {
        id: listed.id.0,
        address: listed.address.clone(),
        rack: listed.rack.clone(),
        fenced: listed.is_fenced,
        ..Broker::default()
    };
    let saturated = async {
        // A connection from an earlier refresh would not show that the broker has hung or its address has changed.
        let client = BrokerClient { admin, peer: admin.new_peer(&listed.address).await? };
        broker.reachable = true;
        add_directories(&client, &mut broker).await?;
        saturated_replicas(&client, &broker).await
    };
    let saturated = saturated.await.inspect_err(|error| broker.error = Some(crate::cli::describe(error)));
    (broker, saturated.unwrap_or_default())
}

async fn add_directories(client: &BrokerClient<'_>, broker: &mut Broker) -> anyhow::Result<()> {
    // Apache Kafka does not support Plimsoll's own API, so fall back to DescribeLogDirs.
    if !client.has::<LogDirsReportRequest>() {
        broker.directories = client.peer.log_dirs().await?.into_iter().map(from_kafka).collect();
        return Ok(());
    }
    let report = client.report().await?;
    if report.broker != broker.id {
        broker.reachable = false;
        bail!("broker {} responds at its address", report.broker);
    }
    let pressure = client.pressure().await?;
    broker.damaged_replicas = report.damaged.len();
    for directory in report.directories {
        let measured = pressure.directory(&directory.path);
        let measured = measured.cloned().unwrap_or_default();
        broker.directories.push(Directory {
            path: directory.path,
            state: directory.state,
            cordoned: directory.cordoned,
            total_bytes: directory.total_bytes,
            usable_bytes: directory.usable_bytes,
            watermark_level: measured.level,
            fill_bytes_per_second: measured.forecast.fill_bytes_per_second,
            seconds_to_full: measured.forecast.seconds_to_full,
            full_soon: measured.is_full_soon,
            inodes: measured.inodes,
        });
    }
    broker.remote_storage = pressure.remote_storage;
    broker.problems = pressure.problems;
    Ok(())
}

fn from_kafka(directory: LogDir) -> Directory {
    Directory {
        path: directory.path.into(),
        state: if directory.error.is_none() { "online" } else { "offline" }.to_owned(),
        cordoned: directory.is_cordoned,
        total_bytes: directory.total_bytes.unwrap_or(0),
        usable_bytes: directory.usable_bytes.unwrap_or(0),
        ..Directory::default()
    }
}

async fn saturated_replicas(client: &BrokerClient<'_>, broker: &Broker) -> anyhow::Result<Vec<Replica>> {
    let saturated = || broker.directories.iter().filter(|directory| directory.state == "saturated");
    if saturated().next().is_none() {
        return Ok(Vec::new());
    }
    let mut described = client.peer.log_dirs().await?;
    described.retain(|it| saturated().any(|directory| directory.path == Path::new(&it.path)));
    let current = described.into_iter().flat_map(|it| it.replicas).filter(|replica| !replica.is_future);
    Ok(current.map(|replica| (replica.partition, BrokerId(broker.id))).collect())
}
