//! A private API that lists, relabels and deletes a broker's stray logs. Its bodies are JSON.

mod stored;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::protocol::Request;
use serde::{Deserialize, Serialize};
use storage::{Stray, StrayError};
use wire::ids::{LeaderEpoch, ParseUuidError, TopicPartition};

use crate::api::broker::Broker;
use crate::network::{RequestContext, opaque_message};

/// A command on stray logs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StraysRequest(Bytes);

/// The strays that the command applied to, or an error message.
#[derive(Clone, Debug, PartialEq)]
pub struct StraysResponse(Bytes);

opaque_message!(StraysRequest: 1, StraysResponse: 0);

impl Request for StraysRequest {
    const KEY: i16 = 10_020;
    type Response = StraysResponse;
}

/// An operation on stray logs, which are partition directories that the metadata does not assign to this broker. A
/// `path` is only compared with the paths and directory names of known stray logs, and is never opened directly.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum StrayCommand {
    List,
    /// Opens the log to find its [`end`](StrayLog::end).
    Inspect {
        path: PathBuf,
    },
    SetTopicId {
        path: PathBuf,
        topic_id: String,
    },
    Delete {
        path: PathBuf,
    },
    /// Drops the log's reference to remote storage, so that it starts at its first local record.
    ForgetRemote {
        path: PathBuf,
    },
    /// Lists the partitions that exist in remote storage but not in the cluster metadata. `topic_id` limits the list
    /// to one topic.
    ListStored {
        topic_id: Option<String>,
    },
    /// Creates a stray log under the name `topic` that refers to a partition's records in remote storage.
    CreateFromStored {
        topic_id: String,
        topic: String,
        partition: i32,
    },
}

/// The description of a stray log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct StrayLog {
    pub(crate) broker: i32,
    pub(crate) path: PathBuf,
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) topic_id: Option<String>,
    pub(crate) size_bytes: u64,
    /// The log's latest leader epoch and its end offset. The replica with the greatest pair has the most complete
    /// log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) end: Option<(i32, i64)>,
    /// Whether the log has records in remote storage, which is keyed by topic id. For a local log, this is false
    /// until the `Inspect` command opens it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_remote_records: bool,
    /// Set for a partition in remote storage, which has no path.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) stored: Option<Stored>,
}

/// The content of remote storage for one partition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Stored {
    /// The first and the last offset of each range that has segments.
    pub(crate) offsets: Vec<(i64, i64)>,
    /// The highest leader epoch of any record or upload.
    pub(crate) last_epoch: i32,
}

#[derive(Debug, thiserror::Error)]
enum CommandError {
    #[error("malformed request: {0}")]
    Malformed(#[from] serde_json::Error),
    #[error("this broker has no stray log {}; `plimsoll log-dirs` lists them", .0.display())]
    Unknown(PathBuf),
    #[error("several log directories have a stray named {}: give its whole path", .0.display())]
    Ambiguous(PathBuf),
    #[error(transparent)]
    TopicId(#[from] ParseUuidError),
    #[error(transparent)]
    Storage(#[from] StrayError),
    #[error("remote storage: {0}")]
    Remote(#[from] tiered::RemoteError),
    #[error("cannot create a log of {0}: {1}")]
    Create(TopicPartition, String),
}

impl StraysRequest {
    /// Whether the request only lists stray logs.
    pub(super) fn is_listing(&self) -> bool {
        matches!(serde_json::from_slice(&self.0), Ok(StrayCommand::List))
    }
}

impl StrayCommand {
    pub(crate) fn request(&self) -> StraysRequest {
        StraysRequest(super::log_dirs::to_json(self))
    }
}

impl StraysResponse {
    pub(crate) fn read(&self) -> anyhow::Result<Vec<StrayLog>> {
        serde_json::from_slice::<Result<_, String>>(&self.0)?.map_err(anyhow::Error::msg)
    }
}

pub(super) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: StraysRequest,
) -> StraysResponse {
    let result = execute(broker, &request.0).await.map_err(|error| error.to_string());
    StraysResponse(super::log_dirs::to_json(&result))
}

async fn execute(broker: &Broker, request: &[u8]) -> Result<Vec<StrayLog>, CommandError> {
    let logs = &broker.logs;
    let described = match serde_json::from_slice(request)? {
        StrayCommand::List => {
            return Ok(logs.strays(|_| true).iter().map(|stray| describe(broker, stray)).collect());
        }
        StrayCommand::Inspect { path } => {
            let stray = find(broker, &path)?;
            let (epoch, offset) = logs.stray_end(&stray).await?;
            StrayLog {
                end: Some((epoch.unwrap_or(LeaderEpoch::NONE).0, offset.0)),
                has_remote_records: logs.stray_has_remote_records(&stray).await?,
                ..describe(broker, &stray)
            }
        }
        StrayCommand::SetTopicId { path, topic_id } => {
            let stray = find(broker, &path)?;
            logs.set_stray_topic_id(&stray, topic_id.parse()?).await?;
            StrayLog { topic_id: Some(topic_id), ..describe(broker, &stray) }
        }
        StrayCommand::Delete { path } => {
            let stray = find(broker, &path)?;
            logs.delete_stray(&stray).await?;
            tracing::warn!(path = %stray.path.display(), "deleted a stray log on an operator's request");
            describe(broker, &stray)
        }
        StrayCommand::ForgetRemote { path } => {
            let stray = find(broker, &path)?;
            logs.forget_stray_remote_records(&stray).await?;
            describe(broker, &stray)
        }
        StrayCommand::ListStored { topic_id } => {
            return stored::list(broker, topic_id.map(|id| id.parse()).transpose()?).await;
        }
        StrayCommand::CreateFromStored { topic_id, topic, partition } => {
            let name = TopicPartition::new(topic, partition);
            describe(broker, &stored::create_stray(broker, topic_id.parse()?, name).await?)
        }
    };
    Ok(vec![described])
}

fn find(broker: &Broker, path: &Path) -> Result<Stray, CommandError> {
    match broker.logs.strays(|stray| path.file_name().is_some() && stray.path.ends_with(path)).as_slice() {
        [] => Err(CommandError::Unknown(path.to_owned())),
        [stray] => Ok(stray.clone()),
        _ => Err(CommandError::Ambiguous(path.to_owned())),
    }
}

fn describe(broker: &Broker, stray: &Stray) -> StrayLog {
    StrayLog {
        broker: broker.node_id.0,
        path: stray.path.clone(),
        topic: stray.partition.topic.to_string(),
        partition: stray.partition.partition,
        topic_id: stray.topic_id.map(|id| id.to_string()),
        size_bytes: stray.size_bytes,
        ..StrayLog::default()
    }
}
