//! BrokerRegistration: only brokers of this cluster get in.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse};
use metadata::controller::register;

use super::ControllerNode;
use crate::network::RequestContext;

pub(super) async fn handle(
    node: &Arc<ControllerNode>,
    _context: &RequestContext,
    request: BrokerRegistrationRequest,
) -> BrokerRegistrationResponse {
    let refused = |error: ResponseError| BrokerRegistrationResponse::default().with_error_code(error.code());
    let broker = request.broker_id.0;
    if *request.cluster_id != *node.cluster_id {
        tracing::warn!(
            broker,
            cluster = &*request.cluster_id,
            "refusing the registration of a broker from another cluster"
        );
        return refused(ResponseError::InconsistentClusterId);
    }
    match node.controller.decide(|draft| register(draft, request)).await {
        Ok(Ok(epoch)) => BrokerRegistrationResponse::default().with_broker_epoch(epoch.0),
        Ok(Err(refusal)) => {
            tracing::warn!(broker, reason = refusal.message, "refused a broker's registration");
            refused(refusal.error)
        }
        Err(_) => refused(ResponseError::NotController),
    }
}
