//! AlterConfigs: runs the checks that need this broker's local state, then forwards to the controller.

use std::sync::Arc;

use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};

use super::{forward, own_configs};
use crate::api::broker::Broker;
use crate::network::{Answer, RequestContext};

pub(super) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    mut request: AlterConfigsRequest,
) -> Answer<AlterConfigsResponse> {
    let unusable = own_configs::validator(broker).whole(&request).await;
    let mut refused = Vec::new();
    request.resources.retain(|resource| {
        let set = resource
            .configs
            .iter()
            .filter_map(|config| Some((&*config.name, config.value.as_deref()?, false)));
        let checked = own_configs::check(broker, resource.resource_type, &resource.resource_name, set)
            .and_then(|()| unusable.check(resource.resource_type, &resource.resource_name));
        refused.extend(checked.as_ref().err().map(|refusal| {
            AlterConfigsResourceResponse::default()
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name.clone())
                .with_error_code(refusal.error.code())
                .with_error_message(refusal.text())
        }));
        checked.is_ok()
    });
    let mut answer = forward::handle(broker, context, request).await;
    if let Answer::Now(response) = &mut answer {
        response.responses.extend(refused);
    }
    answer
}
