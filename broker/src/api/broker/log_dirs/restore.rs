//! Restores deleted files.

use std::sync::Arc;

use super::{
    Restoration, RestoreLogDirsRequest, RestoreLogDirsResponse, RestoredDirectory, RestoredLog, to_json,
};
use crate::api::broker::Broker;
use crate::controller_files::IfMoved;
use crate::network::RequestContext;
use crate::program_files;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    _request: RestoreLogDirsRequest,
) -> RestoreLogDirsResponse {
    let mut files = tokio::task::spawn_blocking(program_files::restore).await.unwrap_or_default();
    let directories = broker.logs.restore().await.into_iter().map(|directory| RestoredDirectory {
        path: directory.path,
        error: directory.error.map(|error| error.to_string()),
        logs: directory
            .logs
            .into_iter()
            .map(|(partition, log)| restored(partition.to_string(), log))
            .collect(),
    });
    if let Some(quorum) = &broker.controller_files {
        match quorum.restore(IfMoved::Link).await {
            Ok(false) => {}
            restored => files.push((quorum.path.clone(), restored.map(drop))),
        }
    }
    RestoreLogDirsResponse(to_json(&Restoration {
        broker: broker.node_id.0,
        directories: directories.collect(),
        files: files
            .into_iter()
            .map(|(path, done)| (path, done.err().map(|error| error.to_string())))
            .collect(),
    }))
}

fn restored(partition: String, log: Result<storage::Restored, impl std::fmt::Display>) -> RestoredLog {
    match log {
        Ok(log) => RestoredLog {
            partition,
            error: None,
            restored_bytes: log.bytes,
            lost_offsets: log.lost.iter().map(|lost| (lost.start.0, lost.end.0 - 1)).collect(),
            put_aside: log.put_aside,
        },
        Err(error) => RestoredLog { partition, error: Some(error.to_string()), ..RestoredLog::default() },
    }
}
