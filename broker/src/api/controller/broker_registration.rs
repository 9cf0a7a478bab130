//! BrokerRegistration: registers a broker whose cluster id matches.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse};
use metadata::controller::register;
use wire::ids::{BrokerId, DirectoryId};

use super::ControllerNode;
use crate::lifecycle::identity::IS_COPY_TAG;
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

    let id = BrokerId(broker);
    let incarnation = request.incarnation_id;
    let may_be_copy =
        request.unknown_tagged_fields.contains_key(&IS_COPY_TAG) && shares_directory(node, &request);
    match node.controller.decide(|draft| register(draft, request)).await {
        Ok(Ok(epoch)) => {
            node.broker_claims.registered(id, incarnation);
            BrokerRegistrationResponse::default().with_broker_epoch(epoch.0)
        }
        Ok(Err(refusal)) => {
            tracing::warn!(broker, reason = refusal.message, "refused a broker's registration");
            let is_conflict = refusal.error == ResponseError::DuplicateBrokerRegistration
                && node.broker_claims.refused(id, incarnation, Instant::now());
            let mut response = refused(refusal.error);
            if is_conflict && may_be_copy {
                response.unknown_tagged_fields.insert(IS_COPY_TAG, Bytes::new());
            }
            response
        }
        Err(_) => refused(ResponseError::NotController),
    }
}

/// Whether the request shares a log directory with the existing registration of the same broker id.
fn shares_directory(node: &ControllerNode, request: &BrokerRegistrationRequest) -> bool {
    let image = node.committed_image();
    let registered =
        image.broker(BrokerId(request.broker_id.0)).into_iter().flat_map(|broker| &broker.directories);
    let mut registered = registered.map(|directory| directory.reserve());
    registered.any(|old| request.log_dirs.iter().any(|new| DirectoryId(*new).reserve() == old))
}
