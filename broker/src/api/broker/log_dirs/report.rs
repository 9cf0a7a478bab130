//! Reports the status of the log directories.

use std::sync::Arc;

use storage::DirectoryStatus;

use super::{Detached, Directory, LogDirsReportRequest, LogDirsReportResponse, Report, to_json};
use crate::api::broker::Broker;
use crate::network::RequestContext;
use crate::program_files;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    _request: LogDirsReportRequest,
) -> LogDirsReportResponse {
    let directories = broker.logs.directories().into_iter().map(|status| directory(broker, status));
    LogDirsReportResponse(to_json(&Report {
        broker: broker.node_id.0,
        directories: directories.collect(),
        damaged: super::damage::list(broker),
        missing_files: program_files::missing(),
    }))
}

fn directory(broker: &Broker, status: DirectoryStatus) -> Directory {
    let mut logs = broker.logs.partitions();
    logs.retain(|log| status.id == Some(log.directory()));
    let mut detached: Vec<_> = logs
        .iter()
        .filter_map(|log| {
            let reason = log.detached_reason()?.to_string();
            Some(Detached { partition: log.topic_partition().to_string(), reason })
        })
        .collect();
    detached.sort_by(|a, b| a.partition.cmp(&b.partition));
    Directory {
        state: status.state_name(),
        reason: status.unavailable().map(|unavailable| unavailable.reason.to_string()),
        total_bytes: status.total_bytes,
        usable_bytes: status.usable_bytes,
        ballast_bytes: status.ballast_bytes,
        cordoned: status.cordoned.unwrap_or_default(),
        replicas: logs.len(),
        records_bytes: logs.iter().map(storage::PartitionLog::size_bytes).sum(),
        detached,
        path: status.path,
    }
}
