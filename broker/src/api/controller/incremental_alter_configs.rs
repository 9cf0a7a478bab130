//! IncrementalAlterConfigs of a controller, which also has log levels of its own.

use std::sync::Arc;

use kafka_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};

use super::{ControllerNode, decisions};
use crate::api::loggers::alter_configs;
use crate::network::{Answer, RequestContext};

pub(super) async fn handle(
    node: &Arc<ControllerNode>,
    context: &RequestContext,
    request: IncrementalAlterConfigsRequest,
) -> Answer<IncrementalAlterConfigsResponse> {
    alter_configs(node.id, request, |_| Ok(()), |request| decisions::handle(node, context, request)).await
}
