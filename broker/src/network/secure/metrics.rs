//! Metrics of secured listeners.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

use super::{ListenerSecurity, NodeSecurity};

#[derive(Debug)]
pub(crate) struct SecurityCollector(pub(crate) Arc<NodeSecurity>);

impl Collector for SecurityCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let listeners = self.0.all();
        let labels =
            |listener: &ListenerSecurity| [("listener", listener.usage.name.escape_default().to_string())];
        let help = "End of the validity of a listener's certificate, in seconds since the Unix epoch";
        let mut family = encoder.encode_descriptor(
            "certificate_expiry_timestamp_seconds",
            help,
            None,
            MetricType::Gauge,
        )?;
        for listener in &listeners {
            if let Some(certificate) =
                listener.current().tls.as_ref().and_then(|tls| tls.context.certificate())
            {
                family.encode_family(&labels(listener))?.encode_gauge(&certificate.expiry_s())?;
            }
        }
        let help = "Connections that were closed because their TLS handshake or SASL authentication failed";
        let mut family =
            encoder.encode_descriptor("failed_authentications", help, None, MetricType::Counter)?;
        for listener in listeners.iter().filter(|listener| listener.usage.is_served) {
            let failures = listener.failures.load(Ordering::Relaxed);
            family.encode_family(&labels(listener))?.encode_counter::<NoLabelSet, _, u64>(&failures, None)?;
        }
        Ok(())
    }
}
