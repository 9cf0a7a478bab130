//! BrokerHeartbeat: renews a broker's session.

use std::sync::Arc;
use std::time::Instant;

use wire::ids::BrokerId;

use super::{ControllerNode, decisions};
use crate::lifecycle::heartbeat::{BrokerHeartbeat, BrokerHeartbeatReply};
use crate::lifecycle::identity::PROBLEMS_TAG;
use crate::network::{Answer, RequestContext};

pub(super) async fn handle(
    node: &Arc<ControllerNode>,
    context: &RequestContext,
    request: BrokerHeartbeat,
) -> Answer<BrokerHeartbeatReply> {
    let arrived_at = Instant::now();
    let id = BrokerId(request.0.broker_id.0);
    let wants_problems = request.0.unknown_tagged_fields.contains_key(&PROBLEMS_TAG);
    match decisions::handle(node, context, request.0).await {
        Answer::Now(mut response) => {
            if response.error_code == 0 {
                node.broker_claims.heartbeat(id, arrived_at);
            }
            let problems = node.problems();
            if wants_problems && !problems.is_empty() {
                response
                    .unknown_tagged_fields
                    .insert(PROBLEMS_TAG, serde_json::json!(problems).to_string().into());
            }
            Answer::Now(BrokerHeartbeatReply(response))
        }
        _ => Answer::Disconnect("this controller is not the active one".to_owned()),
    }
}
