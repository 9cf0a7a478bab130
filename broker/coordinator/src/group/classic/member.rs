//! One member of a classic group.

use std::collections::BTreeSet;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse, SyncGroupResponse};
use kafka_protocol::protocol::StrBytes;

use crate::journal::{Millis, Reply, owned_text};

use super::join::refusal;

/// A new member expires after this long in the join phase, regardless of its own timeouts, because its client
/// may have abandoned the request.
const NEW_MEMBER_JOIN_TIMEOUT_MS: Millis = 5 * 60 * 1000;

/// The client id and host of a member, as reported when its group is described.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Client {
    /// `client.id`.
    pub id: StrBytes,
    /// The address it is connected from.
    pub host: StrBytes,
}

impl Client {
    /// Returns a deep copy, so that the strings do not keep the request buffer alive.
    pub(crate) fn owned(&self) -> Self {
        Self { id: owned_text(&self.id), host: owned_text(&self.host) }
    }
}

/// A member's progress in a rebalance.
#[derive(Debug, Default)]
pub(crate) enum Phase {
    /// The member has no join or sync in progress, and only sends heartbeats.
    #[default]
    Idle,
    /// The member has sent `JoinGroup` and is waiting for the rest of the group to join.
    Joining(Reply<JoinGroupResponse>),
    /// Has received its JoinGroup response, and has not sent SyncGroup yet.
    Joined,
    /// Waits for the leader's assignment.
    Syncing(Reply<SyncGroupResponse>),
}

impl Phase {
    /// Fails the pending JoinGroup or SyncGroup, if any.
    pub(crate) fn refuse(self, member_id: &StrBytes, error: ResponseError) {
        match self {
            Self::Joining(reply) => reply.send(refusal(member_id.clone(), error)),
            Self::Syncing(reply) => reply.send(SyncGroupResponse::default().with_error_code(error.code())),
            Self::Idle | Self::Joined => {}
        }
    }
}

#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) instance_id: Option<StrBytes>,
    pub(crate) client: Client,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) session_timeout_ms: i32,
    /// The member's supported assignors in order of preference, each with its subscription metadata.
    pub(crate) protocols: Vec<JoinGroupRequestProtocol>,
    pub(crate) assignment: Bytes,
    pub(crate) phase: Phase,
    /// Whether the member is joining for the first time and is not yet part of any generation.
    pub(crate) is_new: bool,
    /// The time at which the session expires. It is ignored while an existing member waits for a join or sync
    /// response; see [`Self::deadline`].
    pub(crate) expires_at: Millis,
}

impl Member {
    /// Updates the timeouts and protocols from a JoinGroup request.
    pub(crate) fn update_from(&mut self, request: &JoinGroupRequest) {
        self.session_timeout_ms = request.session_timeout_ms;
        self.rebalance_timeout_ms = rebalance_timeout_ms(request);
        self.protocols = owned_protocols(&request.protocols);
    }

    pub(crate) fn renew_session(&mut self, now: Millis) {
        self.expires_at = now + Millis::from(self.session_timeout_ms);
    }

    pub(crate) fn await_join(&mut self, reply: Reply<JoinGroupResponse>, now: Millis) {
        self.phase = Phase::Joining(reply);
        if self.is_new {
            self.expires_at = now + NEW_MEMBER_JOIN_TIMEOUT_MS;
        }
    }

    /// Returns the time at which the member's session expires. Returns `None` while an existing member waits for a
    /// join or sync response, because it is not expected to send heartbeats in that time.
    pub(crate) fn deadline(&self) -> Option<Millis> {
        let waits = matches!(self.phase, Phase::Joining(_) | Phase::Syncing(_));
        (self.is_new || !waits).then_some(self.expires_at)
    }

    pub(crate) fn is_joining(&self) -> bool {
        matches!(self.phase, Phase::Joining(_))
    }

    /// Returns the member's subscription metadata for `protocol`, or empty bytes if the member does not support it.
    pub(crate) fn metadata(&self, protocol: Option<&StrBytes>) -> Bytes {
        let known = self.protocols.iter().find(|known| Some(&known.name) == protocol);
        known.map(|known| known.metadata.clone()).unwrap_or_default()
    }
}

/// The names of the assignors that are in every one of `offers`.
pub(crate) fn common_protocols<'a>(
    offers: impl Iterator<Item = &'a [JoinGroupRequestProtocol]>,
) -> BTreeSet<&'a StrBytes> {
    let names =
        offers.map(|protocols| protocols.iter().map(|protocol| &protocol.name).collect::<BTreeSet<_>>());
    names.reduce(|common, names| &common & &names).unwrap_or_default()
}

/// Copies the protocols so that they do not keep the request buffer alive.
pub(crate) fn owned_protocols(protocols: &[JoinGroupRequestProtocol]) -> Vec<JoinGroupRequestProtocol> {
    let owned = |known: &JoinGroupRequestProtocol| {
        protocol(owned_text(&known.name), Bytes::copy_from_slice(&known.metadata))
    };
    protocols.iter().map(owned).collect()
}

pub(crate) fn protocol(name: StrBytes, metadata: Bytes) -> JoinGroupRequestProtocol {
    JoinGroupRequestProtocol::default().with_name(name).with_metadata(metadata)
}

/// The request's rebalance timeout. Falls back to the session timeout for JoinGroup v0, which has none.
pub(crate) const fn rebalance_timeout_ms(request: &JoinGroupRequest) -> i32 {
    if request.rebalance_timeout_ms >= 0 { request.rebalance_timeout_ms } else { request.session_timeout_ms }
}
