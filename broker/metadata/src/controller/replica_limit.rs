//! Refuses replicas that a broker's memory cannot hold.

use kafka_protocol::ResponseError;
use wire::ids::BrokerId;

use super::draft::{ApiError, Draft};

/// A broker lists this feature in its registration. The highest level is the number of replicas that it accepts, in
/// hundreds. The feature is never finalized.
pub const REPLICA_LIMIT_FEATURE: &str = "plimsoll.replicas.max.hundreds";

/// The level of [`REPLICA_LIMIT_FEATURE`] that stands for a number of replicas.
#[must_use]
pub fn replica_limit_level(replicas_max: usize) -> i16 {
    i16::try_from(replicas_max / 100).unwrap_or(i16::MAX)
}

impl Draft<'_> {
    /// `None` for Apache Kafka's brokers and older releases, which state no limit.
    fn replicas_max(&self, broker: BrokerId) -> Option<usize> {
        let features = &self.image().broker(broker)?.features;
        let feature = features.iter().find(|feature| feature.name == REPLICA_LIMIT_FEATURE)?;
        Some(usize::try_from(feature.max_supported_version).ok()? * 100)
    }

    pub(super) fn has_memory_for(&self, broker: BrokerId, replicas: usize) -> bool {
        self.replicas_max(broker).is_none_or(|max| self.image().replica_count(broker) + replicas <= max)
    }

    /// Refuses one more replica on each of `brokers` if one of them is at its limit.
    pub(super) fn check_replica_limits(&self, brokers: &[BrokerId]) -> Result<(), ApiError> {
        let Some(&broker) = brokers.iter().find(|broker| !self.has_memory_for(**broker, 1)) else {
            return Ok(());
        };
        let message = format!(
            "broker {broker} would have more than the {} replicas that its memory budget allows. Delete topics, add \
             brokers, or give it more memory",
            self.replicas_max(broker).unwrap_or(0)
        );
        Err(ApiError::new(ResponseError::PolicyViolation, message))
    }
}
