//! IncrementalAlterConfigs: this broker's log levels are changed here, everything else by the controller.

use std::sync::Arc;

use kafka_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};

use super::{forward, own_configs};
use crate::api::broker::Broker;
use crate::api::loggers::{SET, alter_configs};
use crate::network::{Answer, RequestContext};

const APPEND: i8 = 2;

pub(super) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: IncrementalAlterConfigsRequest,
) -> Answer<IncrementalAlterConfigsResponse> {
    let unusable = own_configs::validator(broker).incremental(&request).await;
    let check = |resource: &AlterConfigsResource| {
        let added = resource.configs.iter().filter(|config| matches!(config.config_operation, SET | APPEND));
        let added = added.filter_map(|config| {
            Some((&*config.name, config.value.as_deref()?, config.config_operation == APPEND))
        });
        own_configs::check(broker, resource.resource_type, &resource.resource_name, added)?;
        unusable.check(resource.resource_type, &resource.resource_name)
    };
    alter_configs(broker.node_id, request, check, |request| forward::handle(broker, context, request)).await
}
