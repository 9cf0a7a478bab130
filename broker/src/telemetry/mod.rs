//! Client metrics (KIP-714): tells clients which metrics to push, and forwards the pushed metrics to an OTLP
//! receiver.

mod exporter;
mod instance;
mod otlp;
mod subscriptions;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Instant;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::PushTelemetryRequest;
use metadata::MetadataImage;
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use tokio::sync::mpsc;
use uuid::Uuid;
use wire::batch::Compression;
use wire::ids::TopicId;

use crate::config::{BrokerConfig, CLIENT_PROPERTIES};
use crate::network::RequestContext;
use instance::{Instance, Push};
use subscriptions::{ClientProperties, Subscription, Subscriptions};

/// The codecs that clients may use, the preferred one first.
pub(crate) const CODECS: [Compression; 4] =
    [Compression::Zstd, Compression::Lz4, Compression::Gzip, Compression::Snappy];
/// The maximum number of cached client instances, as in Kafka. Evicting an instance only resets its throttling.
const INSTANCES_MAX: usize = 16_384;
/// The maximum factor by which a client's metrics may grow when the broker adds OTLP resource attributes.
const GROWTH_MAX: usize = 4;

#[derive(Debug)]
pub(crate) struct Telemetry {
    node_id: i32,
    bytes_max: usize,
    exporter: Option<mpsc::Sender<Bytes>>,
    subscriptions: Mutex<Subscriptions>,
    instances: Cache<Uuid, Instance>,
    /// The software name and version that each connection gave in ApiVersions.
    software: Mutex<HashMap<SocketAddr, (String, String)>>,
}

impl Telemetry {
    pub(crate) fn start(config: &BrokerConfig) -> Self {
        let endpoint = config.client_telemetry_otlp_endpoint.as_ref().and_then(|url| url.parse().ok());
        Self {
            node_id: config.node_id,
            bytes_max: usize::try_from(config.telemetry_max_bytes).unwrap_or_default(),
            exporter: endpoint.map(exporter::start),
            subscriptions: Mutex::default(),
            instances: Cache::new(INSTANCES_MAX),
            software: Mutex::default(),
        }
    }

    /// Whether an OTLP endpoint is configured to receive the metrics that clients push.
    pub(crate) fn is_exporting(&self) -> bool {
        self.exporter.is_some()
    }

    pub(crate) fn identified(&self, peer: SocketAddr, name: &str, version: &str) {
        self.software.lock().insert(peer, (format!("{name:.255}"), format!("{version:.255}")));
    }

    pub(crate) fn disconnected(&self, peer: SocketAddr) {
        self.software.lock().remove(&peer);
    }

    pub(crate) fn subscribe(
        &self,
        image: &MetadataImage,
        context: &RequestContext,
        id: Uuid,
    ) -> Result<Subscription, ResponseError> {
        let subscription = self.subscription(image, &self.properties(context, id));
        self.update(id, &subscription, |instance| instance.subscribe(subscription.interval, Instant::now()))?;
        Ok(subscription)
    }

    pub(crate) fn push(
        &self,
        image: &MetadataImage,
        context: &RequestContext,
        request: PushTelemetryRequest,
    ) -> Result<(), ResponseError> {
        let id = request.client_instance_id;
        // Reject the client instance ids 0 and 1, because Kafka reserves those UUIDs.
        if id.as_u128() <= 1 {
            return Err(ResponseError::InvalidRequest);
        }
        let properties = self.properties(context, id);
        let subscription = self.subscription(image, &properties);
        let codec = CODECS
            .into_iter()
            .chain([Compression::None])
            .find(|codec| *codec as i8 == request.compression_type);
        let push = Push {
            subscription_id: request.subscription_id,
            terminating: request.terminating,
            is_codec_known: codec.is_some(),
        };
        self.update(id, &subscription, |instance| {
            instance.push(push, subscription.interval, Instant::now())
        })?;
        if request.metrics.len() > self.bytes_max {
            return Err(ResponseError::TelemetryTooLarge);
        }
        let (Some(exporter), Some(codec), false) = (&self.exporter, codec, request.metrics.is_empty()) else {
            return Ok(());
        };
        let origin =
            [(otlp::PRINCIPAL, context.principal.to_string()), ("node_id", self.node_id.to_string())];
        let attributes: Vec<_> = properties.into_iter().chain(origin).collect();
        let metrics = codec.decompress(request.metrics, self.bytes_max).ok();
        let labelled = metrics.and_then(|metrics| {
            otlp::with_attributes(&metrics, &attributes, self.bytes_max.saturating_mul(GROWTH_MAX))
        });
        if exporter.try_send(labelled.ok_or(ResponseError::InvalidRecord)?.into()).is_err() {
            tracing::debug!("the export queue is full; dropping client metrics");
        }
        Ok(())
    }

    fn update<T>(&self, id: Uuid, subscription: &Subscription, change: impl FnOnce(&mut Instance) -> T) -> T {
        let mut instance = self.instances.get(&id).unwrap_or_default().under(subscription.id());
        let result = change(&mut instance);
        self.instances.insert(id, instance);
        result
    }

    fn subscription(&self, image: &MetadataImage, client: &ClientProperties) -> Subscription {
        let mut subscriptions = self.subscriptions.lock();
        subscriptions.update(image);
        subscriptions.of(client)
    }

    fn properties(&self, context: &RequestContext, id: Uuid) -> ClientProperties {
        let (name, version) = self.software.lock().get(&context.peer).cloned().unwrap_or_default();
        let [instance_id, client_id, software_name, software_version, address, port] = CLIENT_PROPERTIES;
        [
            // `TopicId` is used only for its formatting: Kafka prints all UUIDs in base64.
            (instance_id, TopicId(id).to_string()),
            (client_id, context.client_id.as_deref().unwrap_or_default().to_owned()),
            (software_name, name),
            (software_version, version),
            (address, context.peer.ip().to_canonical().to_string()),
            (port, context.peer.port().to_string()),
        ]
    }
}
