//! IncrementalAlterConfigs on a controller, including changes to the controller's own log levels.

use std::sync::Arc;

use kafka_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};

use super::{ControllerNode, decisions};
use crate::api::listener_configs::{Refusals, Validator};
use crate::api::loggers::alter_configs;
use crate::network::{Answer, RequestContext};

pub(super) async fn handle(
    node: &Arc<ControllerNode>,
    context: &RequestContext,
    request: IncrementalAlterConfigsRequest,
) -> Answer<IncrementalAlterConfigsResponse> {
    let unusable = match &node.security {
        Some(security) => {
            Validator { node_id: node.id, security, levels: || node.levels() }.incremental(&request).await
        }
        None => Refusals::default(),
    };
    let check =
        |resource: &AlterConfigsResource| unusable.check(resource.resource_type, &resource.resource_name);
    alter_configs(node.id, request, check, |request| decisions::handle(node, context, request)).await
}
