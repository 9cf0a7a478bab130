//! ListConfigResources: lists the resources that can have configs (KIP-1142).

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_config_resources_response::ConfigResource as Listed;
use kafka_protocol::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse};
use kafka_protocol::protocol::StrBytes;
use metadata::image::ConfigResource;

use crate::api::broker::Broker;
use crate::api::loggers::BROKER_LOGGER;
use crate::network::RequestContext;

const CLIENT_METRICS: i8 = 16;

pub(super) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    let is_known = |kind: &i8| *kind == BROKER_LOGGER || ConfigResource::new(*kind, "").is_some();
    if !request.resource_types.iter().all(is_known) {
        return ListConfigResourcesResponse::default()
            .with_error_code(ResponseError::UnsupportedVersion.code());
    }
    let image = broker.image();
    let mut found: Vec<(i8, String)> = Vec::new();
    found.extend(image.topics().map(|topic| (2, topic.name.to_string())));
    for broker in image.brokers() {
        found.extend([(4, broker.id.to_string()), (BROKER_LOGGER, broker.id.to_string())]);
    }
    let configured = image
        .configured()
        .filter(|resource| matches!(resource, ConfigResource::ClientMetrics(_) | ConfigResource::Group(_)));
    found.extend(configured.map(|resource| (resource.kind(), resource.name())));
    // Version 0 of this API, then named ListClientMetricsResources, lists only client metrics resources.
    let requested = if context.api_version == 0 { vec![CLIENT_METRICS] } else { request.resource_types };
    let requested = BTreeSet::from_iter(requested);
    let listed = found.into_iter().filter(|(kind, _)| requested.is_empty() || requested.contains(kind)).map(
        |(kind, name)| {
            Listed::default().with_resource_type(kind).with_resource_name(StrBytes::from_string(name))
        },
    );
    ListConfigResourcesResponse::default().with_config_resources(listed.collect())
}
