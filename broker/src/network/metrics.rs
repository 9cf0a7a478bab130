//! Request metrics: count, latency and size.

use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};

use super::service::Api;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ApiLabel {
    api: &'static str,
}

/// One API's metrics, looked up once for each request.
#[derive(Clone, Debug)]
struct ApiMetrics {
    key: i16,
    time: Histogram,
    received: Counter,
    sent: Counter,
}

/// The request metrics of one [`Service`](super::Service), over all its listeners.
#[derive(Clone, Debug)]
pub struct ServerMetrics {
    apis: Vec<ApiMetrics>,
}

impl ServerMetrics {
    /// Registers the metrics of `apis`.
    #[must_use]
    pub fn new(registry: &mut Registry, apis: &[Api]) -> Self {
        // The latency buckets double from 50 µs to 26 s.
        let histogram = || Histogram::new((0..20).map(|power| 50e-6 * f64::from(1 << power)));
        let time = Family::<ApiLabel, Histogram, fn() -> Histogram>::new_with_constructor(histogram);
        let received = Family::<ApiLabel, Counter>::default();
        let sent = Family::<ApiLabel, Counter>::default();
        let help = "Time from reading a request's last byte to writing its response's last byte";
        registry.register_with_unit("request_time", help, Unit::Seconds, time.clone());
        registry.register_with_unit("request_received", "Bytes of requests", Unit::Bytes, received.clone());
        registry.register_with_unit("response_sent", "Bytes of responses", Unit::Bytes, sent.clone());
        let measures = |api: &Api| {
            let label = ApiLabel { api: api.name() };
            ApiMetrics {
                key: api.key,
                time: time.get_or_create_owned(&label),
                received: received.get_or_create_owned(&label),
                sent: sent.get_or_create_owned(&label),
            }
        };
        Self { apis: apis.iter().map(measures).collect() }
    }

    pub(super) fn answered(&self, api_key: i16, received_bytes: usize, sent_bytes: usize, took: Duration) {
        if let Some(api) = self.apis.iter().find(|api| api.key == api_key) {
            api.time.observe(took.as_secs_f64());
            api.received.inc_by(received_bytes as u64);
            api.sent.inc_by(sent_bytes as u64);
        }
    }
}
