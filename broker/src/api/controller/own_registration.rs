//! Registers this controller with the active one (KIP-919).

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::ControllerRegistrationRequest;
use kafka_protocol::messages::controller_registration_request::{Feature, Listener};
use kafka_protocol::protocol::StrBytes;
use metadata::SUPPORTED_FEATURES;
use metadata::controller::register_controller;
use metadata::quorum::Voter;
use tokio::time::timeout;
use uuid::Uuid;

use super::ControllerNode;
use crate::network::Backoff;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_MAX: Duration = Duration::from_secs(1);

/// Registers this controller, retrying until the registration is committed. A leader running release 0.1.0 rejects
/// the request, so the retries may last until a rolling upgrade ends.
pub(super) async fn register(
    node: Arc<ControllerNode>,
    incarnation: Uuid,
    listener: String,
    own: Option<Voter>,
) {
    let mut backoff = Backoff::up_to(RETRY_MAX);
    loop {
        let as_voter = || node.member.voters().into_iter().find(|state| state.id == node.id);
        if let Some(own) = own.clone().or_else(|| Some(as_voter()?.voter))
            && let Ok(true) =
                timeout(RESPONSE_TIMEOUT, send(&node, request(&node, incarnation, &listener, own))).await
        {
            return;
        }
        backoff.wait().await;
    }
}

fn request(
    node: &ControllerNode,
    incarnation: Uuid,
    listener: &str,
    own: Voter,
) -> ControllerRegistrationRequest {
    let listener = Listener::default()
        .with_name(StrBytes::from_string(listener.to_owned()))
        .with_host(StrBytes::from_string(own.host))
        .with_port(own.port)
        .with_security_protocol(node.connector.protocol() as i16);
    let features = SUPPORTED_FEATURES.iter().map(|(name, levels)| {
        Feature::default()
            .with_name(StrBytes::from_static_str(name))
            .with_min_supported_version(*levels.start())
            .with_max_supported_version(*levels.end())
    });
    ControllerRegistrationRequest::default()
        .with_controller_id(node.id.0)
        .with_incarnation_id(incarnation)
        .with_listeners(vec![listener])
        .with_features(features.collect())
}

/// Sends the registration to the active controller, and returns whether it was committed.
async fn send(node: &ControllerNode, request: ControllerRegistrationRequest) -> bool {
    let leader = node.member.leadership().borrow().leader.clone();
    let Some((leader, at)) = leader else { return false };
    if leader == node.id {
        return node.controller.decide(|draft| register_controller(draft, request)).await.is_ok();
    }
    let Ok(link) = node.peers.open_apart(leader, &at).await else { return false };
    link.client.call(request).await.is_ok_and(|response| response.error_code == 0)
}
