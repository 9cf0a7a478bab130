//! GetTelemetrySubscriptions and PushTelemetry (KIP-714).

use std::sync::Arc;

use kafka_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest,
    PushTelemetryResponse,
};
use kafka_protocol::protocol::{Request as _, StrBytes};
use uuid::Uuid;

use crate::api::broker::Broker;
use crate::network::RequestContext;
use crate::telemetry::CODECS;

/// The keys of the client telemetry APIs (KIP-714). As in Kafka, they are advertised only if a metrics exporter is
/// configured.
pub(super) const API_KEYS: [i16; 2] = [GetTelemetrySubscriptionsRequest::KEY, PushTelemetryRequest::KEY];

pub(super) mod subscribe {
    use super::*;

    pub(in crate::api::broker) async fn handle(
        broker: &Arc<Broker>,
        context: &RequestContext,
        request: GetTelemetrySubscriptionsRequest,
    ) -> GetTelemetrySubscriptionsResponse {
        let id =
            if request.client_instance_id.is_nil() { Uuid::new_v4() } else { request.client_instance_id };
        let response = GetTelemetrySubscriptionsResponse::default();
        match broker.telemetry.subscribe(&broker.image(), context, id) {
            Ok(subscription) => response
                .with_client_instance_id(id)
                .with_subscription_id(subscription.id())
                .with_accepted_compression_types(CODECS.map(|codec| codec as i8).to_vec())
                .with_push_interval_ms(i32::try_from(subscription.interval.as_millis()).unwrap_or(i32::MAX))
                .with_telemetry_max_bytes(broker.config.telemetry_max_bytes)
                .with_delta_temporality(true)
                .with_requested_metrics(
                    subscription.metrics.into_iter().map(StrBytes::from_string).collect(),
                ),
            Err(error) => response.with_error_code(error.code()),
        }
    }
}

pub(super) mod push {
    use super::*;

    pub(in crate::api::broker) async fn handle(
        broker: &Arc<Broker>,
        context: &RequestContext,
        request: PushTelemetryRequest,
    ) -> PushTelemetryResponse {
        let pushed = broker.telemetry.push(&broker.image(), context, request);
        PushTelemetryResponse::default().with_error_code(pushed.err().map_or(0, |error| error.code()))
    }
}
