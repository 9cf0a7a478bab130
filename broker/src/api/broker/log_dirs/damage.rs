//! Private APIs that list a broker's corrupt records and drop the ones that cannot be repaired from any replica.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::protocol::Request;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::to_json;
use crate::api::broker::Broker;
use crate::network::{RequestContext, opaque_message};
use crate::replica::Partition;

/// Requests that a broker drops the damaged records of one replica.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DropDamagedRequest(Bytes);

/// A [`Dropped`] in JSON.
#[derive(Clone, Debug, PartialEq)]
pub struct DropDamagedResponse(Bytes);

opaque_message!(DropDamagedRequest: 1, DropDamagedResponse: 0);

impl Request for DropDamagedRequest {
    const KEY: i16 = 10_010;
    type Response = DropDamagedResponse;
}

#[derive(Serialize, Deserialize)]
struct Target {
    partition: String,
    force: bool,
}

impl DropDamagedRequest {
    /// Builds a request to drop the damaged records of `partition`, such as `orders-0`. With `force`, they are
    /// dropped even if other replicas do not respond.
    #[must_use]
    pub fn new(partition: &str, force: bool) -> Self {
        Self(to_json(&Target { partition: partition.to_owned(), force }))
    }
}

impl DropDamagedResponse {
    /// Decodes the result.
    ///
    /// # Errors
    /// When this version does not understand it.
    pub fn read(&self) -> Result<Dropped, serde_json::Error> {
        crate::network::from_json(&self.0)
    }
}

/// The result of a [`DropDamagedRequest`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Dropped {
    /// The first and the last offset of each dropped range.
    pub dropped_offsets: Vec<(i64, i64)>,
    /// The reason why the request failed or damage remains.
    pub error: Option<String>,
}

/// Damage to a replica on this broker.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Damaged {
    /// The partition's name, such as `orders-0`.
    pub partition: String,
    /// `repairing`, `unrepairable`, or `offline` for a log that cannot be opened.
    pub state: String,
    /// The segment file.
    pub file: Option<PathBuf>,
    /// The first unusable byte.
    pub position: Option<u64>,
    /// The first and the last damaged offset.
    pub offsets: Option<(i64, i64)>,
    /// The check that failed.
    pub reason: String,
}

pub(super) fn list(broker: &Broker) -> Vec<Damaged> {
    let mut all = Vec::new();
    for log in broker.logs.partitions() {
        all.extend(log.damage().into_iter().map(|damage| Damaged {
            partition: log.topic_partition().to_string(),
            state: if damage.is_unrepairable { "unrepairable" } else { "repairing" }.to_owned(),
            file: Some(damage.path),
            position: Some(damage.position),
            offsets: Some((damage.offsets.start.0, damage.offsets.end.0 - 1)),
            reason: damage.reason,
        }));
    }
    for (partition, reason) in broker.logs.unopenable() {
        let partition = partition.to_string();
        let state = "offline".to_owned();
        let reason = reason.to_string();
        all.push(Damaged { partition, state, file: None, position: None, offsets: None, reason });
    }
    all.sort_by(|a, b| a.partition.cmp(&b.partition));
    all
}

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: DropDamagedRequest,
) -> DropDamagedResponse {
    let (dropped, error) = match resolve(broker, &request) {
        Ok((partition, force)) => {
            let (dropped, result) = broker.replicas.drop_damaged(&partition, force).await;
            (dropped, result.err().map(|error| error.to_string()))
        }
        Err(error) => (Vec::new(), Some(error)),
    };
    let dropped_offsets = dropped.iter().map(|offsets| (offsets.start.0, offsets.end.0 - 1)).collect();
    DropDamagedResponse(to_json(&Dropped { dropped_offsets, error }))
}

fn resolve(broker: &Broker, request: &DropDamagedRequest) -> Result<(Arc<Partition>, bool), String> {
    let Target { partition: name, force } =
        serde_json::from_slice(&request.0).map_err(|error| format!("invalid request: {error}"))?;
    let parsed = name.rsplit_once('-').and_then(|(topic, index)| Some((topic, index.parse().ok()?)));
    let (topic, index) =
        parsed.ok_or_else(|| format!("`{name}` is not TOPIC-PARTITION, such as orders-0"))?;
    let partition = broker.replicas.find(topic, Uuid::nil(), index);
    let partition =
        partition.map_err(|_| format!("broker {} has no open replica of {name}", broker.node_id))?;
    if partition.log().damage().is_empty() {
        return Err(format!("broker {} knows of no damaged records in {name}", broker.node_id));
    }
    Ok((partition, force))
}
