//! Requests the state of one broker's log directories.

use std::path::Path;

use anyhow::bail;
use kafka_protocol::error::ParseResponseErrorCode as _;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use wire::client::{CallError, Client};
use wire::messages::{DescribeLogDirsRequest, DescribeLogDirsResult};

use super::in_time;
use super::partitions::Replica;
use super::report::{Broker, Directory};
use crate::api::broker::log_dirs::LogDirsReportRequest;
use crate::cli::connection::Connection;
use crate::pressure::report::PressureReport;

/// Returns the broker's status, and its replicas in saturated (full) log directories. The caller fills in the
/// partition counts.
pub(super) async fn describe(via: &Connection, listed: &DescribeClusterBroker) -> (Broker, Vec<Replica>) {
    let address = wire::address::join(&listed.host, listed.port.try_into().unwrap_or_default());
    let mut broker = Broker {
        id: listed.broker_id.0,
        address: address.clone(),
        rack: listed.rack.as_ref().map(ToString::to_string),
        fenced: listed.is_fenced,
        ..Broker::default()
    };
    let saturated = in_time(&address, async {
        let client = via.connect_to(&listed.host, listed.port).await?;
        broker.reachable = true;
        add_directories(&client, &mut broker).await?;
        saturated_replicas(&client, &broker).await
    });
    let saturated = saturated.await.inspect_err(|error| broker.error = Some(crate::cli::describe(error)));
    (broker, saturated.unwrap_or_default())
}

async fn add_directories(client: &Client, broker: &mut Broker) -> anyhow::Result<()> {
    let report = match client.call(LogDirsReportRequest::default()).await {
        // Apache Kafka does not support Plimsoll's own API, so fall back to DescribeLogDirs.
        Err(CallError::Unsupported { .. }) => {
            broker.directories = describe_log_dirs(client).await?.into_iter().map(from_kafka).collect();
            return Ok(());
        }
        response => response?.read()?,
    };
    if report.broker != broker.id {
        broker.reachable = false;
        bail!("broker {} responds at its address", report.broker);
    }
    let pressure = PressureReport::request(client).await?.unwrap_or_default();
    broker.remote_storage = pressure.remote_storage;
    broker.problems = pressure.problems;
    broker.damaged_replicas = report.damaged.len();
    for directory in report.directories {
        let measured = pressure.directories.iter().find(|measured| measured.path == directory.path);
        let measured = measured.cloned().unwrap_or_default();
        broker.directories.push(Directory {
            path: directory.path,
            state: directory.state,
            total_bytes: directory.total_bytes,
            usable_bytes: directory.usable_bytes,
            watermark_level: measured.level,
            fill_bytes_per_second: measured.forecast.fill_bytes_per_second,
            seconds_to_full: measured.forecast.seconds_to_full,
            full_soon: measured.is_full_soon,
            inodes: measured.inodes,
        });
    }
    Ok(())
}

fn from_kafka(directory: DescribeLogDirsResult) -> Directory {
    Directory {
        path: directory.log_dir.into(),
        state: if directory.error_code == 0 { "online" } else { "offline" }.to_owned(),
        total_bytes: directory.total_bytes.try_into().unwrap_or_default(),
        usable_bytes: directory.usable_bytes.try_into().unwrap_or_default(),
        ..Directory::default()
    }
}

async fn saturated_replicas(client: &Client, broker: &Broker) -> anyhow::Result<Vec<Replica>> {
    let saturated = || broker.directories.iter().filter(|directory| directory.state == "saturated");
    let mut replicas = Vec::new();
    if saturated().next().is_some() {
        let mut described = describe_log_dirs(client).await?;
        described.retain(|it| saturated().any(|directory| directory.path == Path::new(&it.log_dir)));
        for topic in described.iter().flat_map(|directory| &directory.topics) {
            let current = topic.partitions.iter().filter(|partition| !partition.is_future_key);
            replicas.extend(
                current.map(|partition| (topic.name.to_string(), partition.partition_index, broker.id)),
            );
        }
    }
    Ok(replicas)
}

async fn describe_log_dirs(client: &Client) -> anyhow::Result<Vec<DescribeLogDirsResult>> {
    let response = client.call(DescribeLogDirsRequest::default()).await?;
    response.error_code.err().map_or(Ok(response.results), |error| Err(error.into()))
}
