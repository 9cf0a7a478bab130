//! A private API that lets an operator confirm that segment files were deleted on purpose, so that the broker
//! releases their disk space.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::protocol::Request;
use serde::{Deserialize, Serialize};
use uuid::Uuid;
use wire::ids::TopicPartition;

use super::to_json;
use crate::api::broker::Broker;
use crate::network::{RequestContext, opaque_message};

/// The timeout for checking which segments remote storage has.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// Confirms that a partition's segment files were deleted on purpose. The body is the partition name, such as
/// `orders-0`, as a JSON string.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ConfirmRemovalRequest(Bytes);

/// A [`Removal`] or an error message, in JSON.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ConfirmRemovalResponse(Bytes);

opaque_message!(ConfirmRemovalRequest: 1, ConfirmRemovalResponse: 0);

impl Request for ConfirmRemovalRequest {
    const KEY: i16 = 10_003;
    type Response = ConfirmRemovalResponse;
}

/// The result of an operator confirming that a partition's segment files were deleted on purpose.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Removal {
    pub(crate) partition: String,
    pub(crate) released_bytes: u64,
    pub(crate) start_offset: i64,
    /// The first and last offset of each gap that the removal left after the log start offset.
    pub(crate) lost_offsets: Vec<(i64, i64)>,
    /// Whether the ranges in `lost_offsets` are marked as damaged, rather than as gaps that consumers skip.
    pub(crate) is_damaged: bool,
}

impl ConfirmRemovalRequest {
    pub(crate) fn new(partition: &str) -> Self {
        Self(to_json(&partition))
    }
}

impl ConfirmRemovalResponse {
    pub(crate) fn read(&self) -> anyhow::Result<Removal> {
        serde_json::from_slice::<Result<_, String>>(&self.0)?.map_err(anyhow::Error::msg)
    }
}

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: ConfirmRemovalRequest,
) -> ConfirmRemovalResponse {
    ConfirmRemovalResponse(to_json(&confirm(broker, &request.0).await))
}

async fn confirm(broker: &Broker, request: &[u8]) -> Result<Removal, String> {
    let text: String =
        serde_json::from_slice(request).map_err(|error| format!("invalid request: {error}"))?;
    let name = text
        .rsplit_once('-')
        .and_then(|(topic, index)| Some(TopicPartition::new(topic, index.parse().ok()?)));
    let name = name.ok_or_else(|| format!("`{text}` is not TOPIC-PARTITION, such as orders-0"))?;
    let partition = broker.replicas.find(name.topic.as_str(), Uuid::nil(), name.partition).ok();
    let was_undamaged = broker.logs.get(&name).is_some_and(|log| log.damage().is_empty());
    let released = match partition.as_ref().and_then(|partition| broker.replicas.remote_copies(partition)) {
        // Ask remote storage up to which offset it has copies, since deleting those segments locally lost nothing. If
        // it does not respond, assume that it has none: the deleted segments are then marked as damaged, and are
        // repaired from remote storage later.
        Some(remote) => {
            let confirmed = tokio::time::timeout(STORE_TIMEOUT, remote.confirmed_end()).await;
            let copied_end = confirmed.ok().and_then(Result::ok).unwrap_or_default();
            broker.logs.confirm_removal_of_copies(&name, copied_end).await
        }
        None => broker.logs.confirm_removal(&name).await,
    };
    let mut released = released.map_err(|error| error.to_string())?;

    let mut is_damaged = !released.lost.is_empty();
    // The deleted segments' offsets are now marked as damaged. If no other replica exists to repair them from, drop
    // them so that consumers can read past the gap. Do not do so if the log had damage before: `drop_damaged` would
    // drop those records as well, and the operator has not agreed to that.
    if let Some(partition) =
        partition.filter(|_| is_damaged && was_undamaged && is_only_replica(broker, &name))
    {
        let (dropped, result) = broker.replicas.drop_damaged(&partition, false).await;
        is_damaged = result.is_err();
        if !is_damaged && broker.replicas.remote_copies(&partition).is_some() {
            released.lost = dropped;
        }
    }
    Ok(Removal {
        partition: name.to_string(),
        released_bytes: released.bytes,
        start_offset: released.start_offset.0,
        lost_offsets: released.lost.iter().map(|lost| (lost.start.0, lost.end.0 - 1)).collect(),
        is_damaged,
    })
}

fn is_only_replica(broker: &Broker, name: &TopicPartition) -> bool {
    let image = broker.image();
    let partition = image.topic(name.topic.as_str()).and_then(|topic| topic.partitions.get(&name.partition));
    partition.is_some_and(|partition| partition.replicas == [broker.node_id])
}
