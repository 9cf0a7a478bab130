//! The client metrics subscriptions in the cluster metadata, and each client's effective subscription.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use metadata::MetadataImage;
use metadata::image::ConfigResource;
use regex::Regex;

use crate::config::{client_conditions, client_metrics_key};

const ALL_METRICS: &str = "*";

/// A client's properties, keyed by the selector names of a subscription's `match` config.
pub(super) type ClientProperties = [(&'static str, String); 6];

/// The metrics that one client is to push.
#[derive(Debug, Hash)]
pub(crate) struct Subscription {
    pub(crate) metrics: BTreeSet<String>,
    pub(crate) interval: Duration,
}

impl Subscription {
    /// The subscription id. It changes whenever the subscription does, and is the same on every broker.
    pub(crate) fn id(&self) -> i32 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        let [a, b, c, d, ..] = hasher.finish().to_le_bytes();
        i32::from_le_bytes([a, b, c, d])
    }
}

/// The values of `metrics`, `interval.ms` and `match`.
type Configured = [String; 3];

/// All subscriptions, compiled again only when their configs change.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    configured: Vec<Configured>,
    compiled: Vec<(Vec<(&'static str, Regex)>, Subscription)>,
}

impl Subscriptions {
    pub(super) fn update(&mut self, image: &MetadataImage) {
        let resources =
            image.configured().filter(|resource| matches!(resource, ConfigResource::ClientMetrics(_)));
        let values = |resource| {
            ["metrics", "interval.ms", "match"]
                .map(|key| image.config(resource, key).unwrap_or(default(key)).to_owned())
        };
        let configured: Vec<Configured> = resources.map(values).collect();
        if configured != self.configured {
            self.compiled = configured.iter().filter_map(compile).collect();
            self.configured = configured;
        }
    }

    /// The union of the matching subscriptions' metrics, at the shortest of their intervals.
    pub(super) fn of(&self, client: &ClientProperties) -> Subscription {
        let is_met = |(name, pattern): &(&str, Regex)| {
            client.iter().any(|(property, value)| property == name && pattern.is_match(value))
        };
        let matching = self.compiled.iter().filter(|(conditions, _)| conditions.iter().all(is_met));
        let mut metrics: BTreeSet<String> =
            matching.clone().flat_map(|(_, one)| one.metrics.clone()).collect();
        if metrics.contains(ALL_METRICS) {
            metrics.retain(|metric| metric == ALL_METRICS);
        }
        // As in Kafka, cap the push interval at the default of `interval.ms`.
        let longest = interval(default("interval.ms")).unwrap_or_default();
        Subscription { metrics, interval: matching.map(|(_, one)| one.interval).fold(longest, Duration::min) }
    }
}

fn default(key: &str) -> &'static str {
    client_metrics_key(key).and_then(|key| key.key.default).unwrap_or_default()
}

fn interval(text: &str) -> Option<Duration> {
    text.trim().parse().ok().map(Duration::from_millis)
}

/// Parses a subscription's configs. Returns `None` if this broker cannot parse them, even though the controller
/// accepted them.
fn compile(
    [metrics, interval_ms, conditions]: &Configured,
) -> Option<(Vec<(&'static str, Regex)>, Subscription)> {
    let conditions = client_conditions(conditions);
    let conditions = conditions
        .inspect_err(|error| tracing::warn!(%error, "ignoring a client metrics subscription"))
        .ok()?;
    let metrics = metrics.split(',').map(str::trim).filter(|metric| !metric.is_empty()).map(str::to_owned);
    Some((conditions, Subscription { metrics: metrics.collect(), interval: interval(interval_ms)? }))
}
