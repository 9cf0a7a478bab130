//! DescribeDelegationToken, from this controller's committed metadata.

use std::sync::Arc;

use kafka_protocol::messages::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse};

use crate::api::controller::ControllerNode;
use crate::api::tokens::describe;
use crate::network::RequestContext;

pub(in crate::api) async fn handle(
    node: &Arc<ControllerNode>,
    context: &RequestContext,
    request: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    describe(
        &node.committed_image(),
        &node.properties,
        (context, &node.authorization.access(context)),
        request,
    )
}
