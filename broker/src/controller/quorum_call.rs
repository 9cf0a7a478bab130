//! What controllers say to each other: openraft's calls, as an API of its own in Kafka's frames.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Once};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use kafka_protocol::protocol::Request;
use metadata::quorum::{CallError, Transport, Voter};
use tokio::sync::Mutex;
use uuid::Uuid;
use wire::client::Client;
use wire::ids::{BrokerId, DirectoryId};

use super::ControllerNode;
use crate::server::{Answer, RequestContext, opaque_message};

/// Whom a call is for, and then the call, opaque to all but the quorum.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct QuorumCallRequest(Bytes);

/// Its answer; empty where it was for someone else.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct QuorumCallResponse(Bytes);

opaque_message!(QuorumCallRequest: 1, QuorumCallResponse: 0);

impl Request for QuorumCallRequest {
    /// Far from Kafka's own.
    const KEY: i16 = 10_000;
    type Response = QuorumCallResponse;
}

/// Whom a call is for. A wrong address must not make one controller vote twice, or another cluster's take our log; and one
/// with a new disk has forgotten its votes (KIP-853).
#[derive(Debug)]
struct Address {
    cluster_id: Bytes,
    id: BrokerId,
    directory: Uuid,
}

impl Address {
    fn before(&self, call: &[u8]) -> Bytes {
        let mut bytes = BytesMut::new();
        bytes.put_i32(self.id.0);
        bytes.put_u128(self.directory.as_u128());
        bytes.put_u64(self.cluster_id.len() as u64);
        [&bytes, &*self.cluster_id, call].concat().into()
    }

    fn take(bytes: &mut Bytes) -> Option<Self> {
        let id = BrokerId(bytes.try_get_i32().ok()?);
        let directory = Uuid::from_u128(bytes.try_get_u128().ok()?);
        let length =
            usize::try_from(bytes.try_get_u64().ok()?).ok().filter(|length| *length <= bytes.len())?;
        Some(Self { cluster_id: bytes.split_to(length), id, directory })
    }
}

/// This controller, as calls have to name it.
#[derive(Debug)]
pub(super) struct Addressee {
    id: BrokerId,
    own: Voter,
    /// Whoever calls the wrong one does so many times a second.
    complaint: Once,
}

impl Addressee {
    pub(super) const fn new(id: BrokerId, own: Voter) -> Self {
        Self { id, own, complaint: Once::new() }
    }
}

pub(super) async fn handle(
    node: &Arc<ControllerNode>,
    context: &RequestContext,
    QuorumCallRequest(mut call): QuorumCallRequest,
) -> Answer<QuorumCallResponse> {
    let Some(to) = Address::take(&mut call) else {
        return Answer::Disconnect("a call of the quorum does not say whom it is for".to_owned());
    };
    let me = &node.addressee;
    if to.cluster_id != node.cluster_id || to.id != me.id || !me.own.is_in(to.directory) {
        me.complaint.call_once(|| {
            tracing::warn!(
                peer = %context.peer,
                cluster = %to.cluster_id.escape_ascii(),
                controller = %to.id,
                directory = %DirectoryId(to.directory),
                "calls for another controller arrive here, and are refused; if this one has a new disk, remove that voter and add this one"
            );
        });
        return Answer::Now(QuorumCallResponse(Bytes::new()));
    }
    match node.member.answer(&call).await {
        Some(answer) => Answer::Now(QuorumCallResponse(answer)),
        None => Answer::Disconnect("this controller takes no part in the quorum now".to_owned()),
    }
}

/// One connection to each other controller.
#[derive(Debug)]
pub(super) struct Network {
    client_id: String,
    cluster_id: Bytes,
    connections: Mutex<HashMap<String, Arc<Client>>>,
}

impl Network {
    pub(super) fn new(node_id: i32, cluster_id: &str) -> Self {
        let cluster_id = cluster_id.to_owned().into();
        Self { client_id: format!("controller-{node_id}"), cluster_id, connections: Mutex::default() }
    }

    async fn connected(&self, address: String) -> Result<Arc<Client>, CallError> {
        if let Some(client) = self.connections.lock().await.get(&address).filter(|client| !client.is_closed())
        {
            return Ok(Arc::clone(client));
        }
        let client = Client::connect(address.as_str(), &self.client_id).await;
        let client = Arc::new(client.map_err(|error| CallError::Unreachable(io::Error::other(error)))?);
        self.connections.lock().await.insert(address, Arc::clone(&client));
        Ok(client)
    }
}

impl Transport for Network {
    async fn call(&self, id: BrokerId, voter: &Voter, request: Bytes) -> Result<Bytes, CallError> {
        let client = self.connected(wire::address::join(&voter.host, voter.port)).await?;
        let to = Address { cluster_id: self.cluster_id.clone(), id, directory: voter.directory };
        match client.call_at(QuorumCallRequest(to.before(&request)), 0).await {
            Ok(QuorumCallResponse(answer)) if answer.is_empty() => {
                Err(CallError::Unreachable(io::Error::other("another controller is at its address")))
            }
            Ok(QuorumCallResponse(answer)) => Ok(answer),
            Err(error) => Err(CallError::Failed(io::Error::other(error))),
        }
    }
}
