//! A controller that was started again at another address tells the others, who would look for it at the old
//! one.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::UpdateRaftVoterRequest;
use kafka_protocol::messages::update_raft_voter_request::Listener;
use kafka_protocol::protocol::StrBytes;
use metadata::quorum::Voter;
use tokio::time::{sleep, timeout};
use wire::ids::BrokerId;

use super::ControllerNode;

/// Between two attempts.
const INTERVAL: Duration = Duration::from_secs(1);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs until the quorum knows that this controller, if it is a voter, is at `own`.
pub(super) async fn tell(node: Arc<ControllerNode>, id: BrokerId, own: Voter) {
    loop {
        let voters = node.member.voters();
        let (this, others): (Vec<_>, Vec<_>) = voters.into_iter().partition(|state| state.id == id);
        let is_at = |voter: &Voter| (&voter.host, voter.port) == (&own.host, own.port);
        match this.first() {
            Some(state) if is_at(&state.voter) => return,
            Some(_) if node.member.update_voter(id, own.clone()).await.is_ok() => return,
            // While nobody reaches this controller it may not know who leads: the others do.
            Some(_) => {
                for other in others {
                    let other = wire::address::join(&other.voter.host, other.voter.port);
                    if let Some(leader) = ask(&node, id, &own, &other).await
                        && leader != other
                    {
                        ask(&node, id, &own, &leader).await;
                    }
                }
            }
            None => {}
        }
        sleep(INTERVAL).await;
    }
}

/// Asks another controller to make the address known. Says where the leader is.
async fn ask(node: &ControllerNode, id: BrokerId, own: &Voter, address: &str) -> Option<String> {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let listener =
        Listener::default().with_name(text(&own.listener)).with_host(text(&own.host)).with_port(own.port);
    let request = UpdateRaftVoterRequest::default()
        .with_cluster_id(Some(text(&node.cluster_id)))
        .with_voter_id(id.0)
        .with_voter_directory_id(own.directory)
        .with_listeners(vec![listener]);
    let client_id = format!("controller-{id}");
    let answer = timeout(RESPONSE_TIMEOUT, async {
        let client = node.connector.connect(address, &client_id).await.ok()?;
        client.call(request).await.ok()
    });
    let leader = answer.await.ok()??.current_leader;
    let port = u16::try_from(leader.port).ok().filter(|port| *port > 0)?;
    Some(wire::address::join(&leader.host, port))
}
