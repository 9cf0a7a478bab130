//! The delegation token APIs on a controller, and the removal of expired tokens.

pub(super) mod create;
pub(super) mod describe;
pub(super) mod expire;
pub(super) mod renew;

use std::sync::Arc;

use kafka_protocol::ResponseError;
use metadata::controller::Draft;
use security::sasl::{TokenKey, TokenSettings};
use storage::now_ms;

use super::ControllerNode;
use crate::api::tokens::{check_sender, enabled};
use crate::credentials::tokens::{self, TokenOperation};
use crate::network::RequestContext;

/// Removes expired tokens from the metadata while this controller is active. Authentication rejects an expired
/// token even before it is removed.
pub(super) async fn sweep(node: Arc<ControllerNode>) {
    let Ok(settings) = TokenSettings::read(&node.properties) else { return };
    loop {
        tokio::time::sleep(settings.check_interval).await;
        while node.controller.decide(|draft| tokens::sweep(draft, now_ms())).await == Ok(true) {}
    }
}

fn begin(
    node: &ControllerNode,
    context: &RequestContext,
) -> Result<(TokenKey, TokenOperation), ResponseError> {
    check_sender(context)?;
    let (key, settings) = enabled(&node.properties)?;
    Ok((key, TokenOperation { settings, requester: context.principal.clone(), now_ms: now_ms() }))
}

/// Changes the expiry of the token whose secret is `hmac`.
async fn change_expiry(
    node: &ControllerNode,
    context: &RequestContext,
    hmac: &[u8],
    change: impl FnOnce(&TokenOperation, &mut Draft<'_>, &str) -> Result<i64, ResponseError> + Send + 'static,
) -> Result<i64, ResponseError> {
    let (key, operation) = begin(node, context)?;
    // Search outside the controller's event loop, because computing an HMAC for each token would delay other
    // requests.
    let image = node.committed_image();
    let id = key.find(image.access().tokens.keys().map(String::as_str), hmac).map(str::to_owned);
    let decide = move |draft: &mut Draft<'_>| {
        change(&operation, draft, &id.ok_or(ResponseError::DelegationTokenNotFound)?)
    };
    node.controller.decide(decide).await.map_err(|_| ResponseError::NotController)?
}
