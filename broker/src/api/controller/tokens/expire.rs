//! ExpireDelegationToken.

use std::sync::Arc;

use kafka_protocol::messages::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};

use crate::api::controller::ControllerNode;
use crate::api::tokens::TokenChange as _;
use crate::network::RequestContext;

pub(in crate::api) async fn handle(
    node: &Arc<ControllerNode>,
    context: &RequestContext,
    request: ExpireDelegationTokenRequest,
) -> ExpireDelegationTokenResponse {
    let period_ms = request.expiry_time_period_ms;
    let expiry = super::change_expiry(node, context, &request.hmac, move |operation, draft, id| {
        operation.expire(draft, id, period_ms)
    });
    match expiry.await {
        Ok(expiry_ms) => ExpireDelegationTokenResponse::default().with_expiry_timestamp_ms(expiry_ms),
        Err(error) => request.refuse(context, error),
    }
}
