//! RenewDelegationToken.

use std::sync::Arc;

use kafka_protocol::messages::{RenewDelegationTokenRequest, RenewDelegationTokenResponse};

use crate::api::controller::ControllerNode;
use crate::api::tokens::TokenChange as _;
use crate::network::RequestContext;

pub(in crate::api) async fn handle(
    node: &Arc<ControllerNode>,
    context: &RequestContext,
    request: RenewDelegationTokenRequest,
) -> RenewDelegationTokenResponse {
    let period_ms = request.renew_period_ms;
    let expiry = super::change_expiry(node, context, &request.hmac, move |operation, draft, id| {
        operation.renew(draft, id, period_ms)
    });
    match expiry.await {
        Ok(expiry_ms) => RenewDelegationTokenResponse::default().with_expiry_timestamp_ms(expiry_ms),
        Err(error) => request.refuse(context, error),
    }
}
