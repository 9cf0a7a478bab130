//! AddRaftVoter, RemoveRaftVoter and UpdateRaftVoter: dynamic changes of the quorum (KIP-853).

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::update_raft_voter_response::CurrentLeader;
use kafka_protocol::messages::{
    RemoveRaftVoterRequest, RemoveRaftVoterResponse, UpdateRaftVoterRequest, UpdateRaftVoterResponse,
};
use kafka_protocol::protocol::StrBytes;
use metadata::quorum::{MembershipError, Voter};
use uuid::Uuid;
use wire::ids::BrokerId;
use wire::messages::{AddRaftVoterRequest, AddRaftVoterResponse};

use super::{ControllerNode, milliseconds};
use crate::network::RequestContext;

/// The timeout of a voter change. It is below the 30 s timeout of Kafka's tools, so that they can show the error.
/// A controller that is being added keeps the entries that it has fetched, so a retry resumes from there.
pub(crate) const VOTER_CHANGE_MAX: Duration = Duration::from_secs(20);
/// A voter that has not replicated an entry within this time counts as down.
const ROLL_CALL_MAX: Duration = Duration::from_secs(3);

/// The reason why a voter change was rejected.
#[derive(Debug, thiserror::Error)]
enum ChangeError {
    #[error("the request is for cluster {requested}, this is cluster {own}")]
    OtherCluster { requested: String, own: String },
    #[error("a controller needs a non-negative id and a listener")]
    Incomplete,
    #[error(transparent)]
    Membership(#[from] MembershipError),
}

/// Converts the result of a voter change to the response's error code and error message.
fn outcome(changed: Result<(), ChangeError>) -> (i16, Option<StrBytes>) {
    use MembershipError::{Absent, Busy, Duplicate, Last, Needed, NotLeading, Unknown};
    let Err(error) = changed else { return (0, None) };
    let code = match error {
        ChangeError::OtherCluster { .. } => ResponseError::InconsistentClusterId,
        ChangeError::Incomplete | ChangeError::Membership(Last | Needed(_)) => ResponseError::InvalidRequest,
        ChangeError::Membership(NotLeading) => ResponseError::NotController,
        ChangeError::Membership(Duplicate(_)) => ResponseError::DuplicateVoter,
        ChangeError::Membership(Unknown(_)) => ResponseError::VoterNotFound,
        ChangeError::Membership(Absent { .. } | Busy) => ResponseError::RequestTimedOut,
    };
    (code.code(), Some(StrBytes::from_string(error.to_string())))
}

/// Checks the request's cluster id, and returns the voter's id.
fn subject(node: &ControllerNode, cluster_id: Option<&str>, id: i32) -> Result<BrokerId, ChangeError> {
    match cluster_id.filter(|requested| !requested.is_empty() && *requested != node.cluster_id) {
        Some(requested) => {
            Err(ChangeError::OtherCluster { requested: requested.to_owned(), own: node.cluster_id.clone() })
        }
        None if id < 0 => Err(ChangeError::Incomplete),
        None => Ok(BrokerId(id)),
    }
}

fn voter(directory: Uuid, listener: &str, host: &str, port: u16) -> Voter {
    Voter { directory, listener: listener.to_owned(), host: host.to_owned(), port }
}

/// AddRaftVoter.
pub(super) mod add {
    use super::*;

    pub(in crate::api::controller) async fn handle(
        node: &Arc<ControllerNode>,
        _context: &RequestContext,
        request: AddRaftVoterRequest,
    ) -> AddRaftVoterResponse {
        let added = async {
            let id = subject(node, request.cluster_id.as_deref(), request.voter_id)?;
            let at = request.listeners.first().ok_or(ChangeError::Incomplete)?;
            let voter = voter(request.voter_directory_id, &at.name, &at.host, at.port);
            node.peers.add(&voter);
            let max_wait = milliseconds(request.timeout_ms.into()).min(VOTER_CHANGE_MAX);
            Ok(node.member.add_voter(id, voter, max_wait).await?)
        };
        let (error_code, error_message) = outcome(added.await);
        AddRaftVoterResponse { error_code, error_message, ..AddRaftVoterResponse::default() }
    }
}

/// RemoveRaftVoter.
pub(super) mod remove {
    use super::*;

    pub(in crate::api::controller) async fn handle(
        node: &Arc<ControllerNode>,
        _context: &RequestContext,
        request: RemoveRaftVoterRequest,
    ) -> RemoveRaftVoterResponse {
        let removed = async {
            let id = subject(node, request.cluster_id.as_deref(), request.voter_id)?;
            Ok(node.member.remove_voter(id, request.voter_directory_id, ROLL_CALL_MAX).await?)
        };
        let (code, text) = outcome(removed.await);
        RemoveRaftVoterResponse::default().with_error_code(code).with_error_message(text)
    }
}

/// UpdateRaftVoter.
pub(super) mod update {
    use super::*;

    pub(in crate::api::controller) async fn handle(
        node: &Arc<ControllerNode>,
        _context: &RequestContext,
        request: UpdateRaftVoterRequest,
    ) -> UpdateRaftVoterResponse {
        let updated = async {
            let id = subject(node, request.cluster_id.as_deref(), request.voter_id)?;
            let at = request.listeners.first().ok_or(ChangeError::Incomplete)?;
            let voter = voter(request.voter_directory_id, &at.name, &at.host, at.port);
            Ok(node.member.update_voter(id, voter).await?)
        };
        let response = UpdateRaftVoterResponse::default().with_error_code(outcome(updated.await).0);
        let leadership = node.member.leadership().borrow().clone();
        match leadership.leader {
            None => response,
            // Include the leader's endpoint, so that the sender can retry there. The sender may not know who leads,
            // because the leader is still trying to reach it at its old address.
            Some((id, leader)) => response.with_current_leader(
                CurrentLeader::default()
                    .with_leader_id(id.0.into())
                    .with_leader_epoch(leadership.epoch.0)
                    .with_host(StrBytes::from_string(leader.host))
                    .with_port(leader.port.into()),
            ),
        }
    }
}
