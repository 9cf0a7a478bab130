//! BrokerHeartbeat: renews a broker's session.

use std::sync::Arc;

use super::{ControllerNode, decisions};
use crate::lifecycle::heartbeat::{BrokerHeartbeat, BrokerHeartbeatReply};
use crate::network::{Answer, RequestContext};

pub(super) async fn handle(
    node: &Arc<ControllerNode>,
    context: &RequestContext,
    request: BrokerHeartbeat,
) -> Answer<BrokerHeartbeatReply> {
    match decisions::handle(node, context, request.0).await {
        Answer::Now(response) => Answer::Now(BrokerHeartbeatReply(response)),
        _ => Answer::Disconnect("this controller is not the active one".to_owned()),
    }
}
