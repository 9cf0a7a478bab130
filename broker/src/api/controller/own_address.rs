//! Announces a controller's new address after a restart. Otherwise the other controllers would keep connecting to its
//! old address.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use kafka_protocol::messages::UpdateRaftVoterRequest;
use kafka_protocol::messages::update_raft_voter_request::Listener;
use kafka_protocol::protocol::StrBytes;
use metadata::quorum::{Voter, VoterState};
use tokio::time::{sleep, timeout};
use wire::ids::BrokerId;

use super::ControllerNode;

/// The delay between attempts.
const INTERVAL: Duration = Duration::from_secs(1);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Updates this voter's stored address to `own`.
pub(super) async fn announce(node: Arc<ControllerNode>, id: BrokerId, own: Voter) {
    let mut is_first = true;
    loop {
        let voters = node.member.voters();
        let (this, others): (Vec<_>, Vec<_>) = voters.into_iter().partition(|state| state.id == id);
        let is_at = |voter: &Voter| (&voter.host, voter.port) == (&own.host, own.port);
        if let Some(state) = this.first()
            && std::mem::take(&mut is_first)
        {
            node.peers.set_stored_own(&state.voter);
        }
        match this.first() {
            // The local voter set already has this controller's address, so there is nothing to send. Keep checking,
            // because the local log may be behind, and a later entry may hold a different address.
            Some(state) if is_at(&state.voter) => {}
            Some(_) if node.member.update_voter(id, own.clone()).await.is_ok() => {}
            // Send the update to every voter. This controller may not know who the leader is, because the leader
            // cannot reach it yet.
            Some(_) => {
                join_all(
                    others.iter().map(|other| timeout(RESPONSE_TIMEOUT, request_update(&node, &own, other))),
                )
                .await;
            }
            None => {}
        }
        sleep(INTERVAL).await;
    }
}

/// Sends UpdateRaftVoter with this controller's address to another voter. Only the leader accepts the request.
async fn request_update(node: &ControllerNode, own: &Voter, other: &VoterState) {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let listener =
        Listener::default().with_name(text(&own.listener)).with_host(text(&own.host)).with_port(own.port);
    let request = UpdateRaftVoterRequest::default()
        .with_cluster_id(Some(text(&node.cluster_id)))
        .with_voter_id(node.id.0)
        .with_voter_directory_id(own.directory)
        .with_listeners(vec![listener]);
    let Ok(link) = node.peers.open_apart(other.id, &other.voter).await else { return };
    let Ok(response) = link.client.call(request.clone()).await else { return };

    // If the response names a leader that is not in the local voter set, send the update to that leader too. It may
    // have joined the quorum while this controller was down.
    let leader = response.current_leader;
    let id = BrokerId(leader.leader_id.0);
    let is_known = node.member.voters().iter().any(|state| state.id == id);
    if let Some(port) = u16::try_from(leader.port).ok().filter(|port| *port > 0 && !is_known)
        && let Ok(link) = node
            .peers
            .open_apart(id, &Voter { host: leader.host.to_string(), port, ..Voter::default() })
            .await
    {
        // Ignore the result: the caller retries until the new address is committed.
        let _ = link.client.call(request).await;
    }
}
