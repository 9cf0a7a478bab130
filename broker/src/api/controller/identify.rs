//! The private API with which controllers identify themselves before they exchange Raft RPCs.
//!
//! A process started from a copy of a controller's disk has the same node id and directory id, so it could vote or
//! lead in place of the original. To prevent that, the receiver of an Identify request probes the known address of
//! the sender's node id, and rejects the sender if a different process responds there.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::protocol::Request;
use metadata::quorum::Voter;
use serde::{Deserialize, Serialize};
use uuid::Uuid;
use wire::client::{CallError, Client};
use wire::ids::BrokerId;

use super::ControllerNode;
use super::controller_claims::Decision;
use crate::network::{Answer, RequestContext, opaque_message};

/// The interval of Identify requests while a controller has no leader, or its addresses differ from the stored
/// ones.
const CLAIM_INTERVAL: Duration = Duration::from_secs(1);
/// The interval of Identify requests in a stable quorum. They continue so that a cloned controller, accepted while
/// the original was unresponsive, notices when the original returns.
const SETTLED_CLAIM_INTERVAL: Duration = Duration::from_secs(5);

/// The body of an Identify request: a JSON-encoded [`Claim`] with the sender's identity.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct IdentifyRequest(Bytes);

/// The body of an Identify response: a JSON-encoded [`Verdict`].
#[derive(Clone, Debug, PartialEq)]
pub(super) struct IdentifyResponse(Bytes);

opaque_message!(IdentifyRequest: 1, IdentifyResponse: 0);

impl Request for IdentifyRequest {
    const KEY: i16 = 10_040;
    type Response = IdentifyResponse;
}

/// The identity of a running controller process.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Process {
    pub(super) cluster_id: String,
    pub(super) id: i32,
    pub(super) directory: Uuid,
    pub(super) incarnation: Uuid,
    /// The controller's advertised `host:port`; empty if unknown.
    pub(super) address: String,
    /// Whether the process has left the quorum after finding that it duplicates a running controller.
    pub(super) is_withdrawn: bool,
    /// The size to which its disk lets the quorum's files grow. Earlier releases do not report it.
    #[serde(default)]
    pub(super) file_bytes_max: Option<u64>,
}

impl Process {
    /// Whether this process is the controller that the quorum knows as `id` and `voter`.
    pub(super) fn is(&self, id: BrokerId, voter: &Voter) -> bool {
        (id == BrokerId::NONE || id.0 == self.id) && voter.is_in(self.directory) && !self.is_withdrawn
    }

    /// Whether this process has the same cluster id and node id as `other`, and has not left the quorum as a
    /// duplicate.
    pub(super) fn is_namesake_of(&self, other: &Self) -> bool {
        (&self.cluster_id, self.id) == (&other.cluster_id, other.id) && !self.is_withdrawn
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct Claim {
    /// The sender's identity, or `None` if the sender only wants to learn the receiver's identity.
    sender: Option<Process>,
}

/// The response to an Identify request: the receiver's identity, and whether it accepts the sender's node id.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Verdict {
    pub(super) receiver: Process,
    /// Another running process has the sender's id and directory id.
    pub(super) is_duplicate: bool,
    /// The receiver cannot tell yet whether another process has the sender's id.
    pub(super) is_undecided: bool,
}

/// Sends an Identify request. Returns `None` if the peer runs an earlier release without this API.
pub(super) async fn claim(client: &Client, sender: Option<Process>) -> std::io::Result<Option<Verdict>> {
    match client.call(IdentifyRequest(serde_json::to_vec(&Claim { sender })?.into())).await {
        Ok(IdentifyResponse(json)) => Ok(Some(serde_json::from_slice(&json)?)),
        Err(CallError::Unsupported { .. }) => Ok(None),
        Err(error) => Err(std::io::Error::other(error)),
    }
}

pub(super) async fn handle(
    node: &Arc<ControllerNode>,
    _context: &RequestContext,
    IdentifyRequest(json): IdentifyRequest,
) -> Answer<IdentifyResponse> {
    let Ok(Claim { sender }) = serde_json::from_slice(&json) else {
        return Answer::Disconnect("a controller's claim is malformed".to_owned());
    };
    let decision = match sender.filter(|sender| sender.cluster_id == node.cluster_id) {
        Some(sender) => {
            let stored = node.member.voters().into_iter().find(|state| state.id.0 == sender.id);
            let stored = stored.map(|state| state.voter);
            let decision = node.controller_claims.decide(&node.peers, &sender, stored.as_ref()).await;
            if let Some(bytes) = sender.file_bytes_max
                && decision == Decision::Accepted
            {
                node.voters_room.report(&node.member, BrokerId(sender.id), bytes);
            }
            decision
        }
        None => Decision::Accepted,
    };
    let verdict = Verdict {
        receiver: node.peers.own(),
        is_duplicate: decision == Decision::Duplicate,
        is_undecided: decision == Decision::Undecided,
    };
    Answer::Now(IdentifyResponse(serde_json::json!(verdict).to_string().into()))
}

/// Periodically sends Identify requests to the other controllers, and learns their addresses from the responses.
pub(super) async fn repeat_claims(node: Arc<ControllerNode>) {
    let mut claimed_at = Instant::now();
    let mut claimed_room = None;
    loop {
        let voters = node.member.voters();
        let is_settled = node.member.has_leader() && node.peers.address_differences(&voters).is_empty();
        // Only a change of magnitude is news, because the free space changes all the time.
        let room = node.peers.own().file_bytes_max.and_then(u64::checked_ilog2);
        if !is_settled || room != claimed_room || claimed_at.elapsed() >= SETTLED_CLAIM_INTERVAL {
            claimed_room = room;
            node.peers.claim_everywhere(&voters).await;
            claimed_at = Instant::now();
        }
        tokio::time::sleep(CLAIM_INTERVAL).await;
    }
}
