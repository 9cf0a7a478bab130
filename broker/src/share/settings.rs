//! A share group's effective settings: its own configs, or else the broker's.

use std::time::Duration;

use coordinator::share::DeliveryLimits;
use metadata::MetadataImage;
use wire::ids::BrokerId;

use crate::config::{BrokerConfig, GroupOverrides, duration_of};

/// The lowest `share.version` that enables dead-letter queues. They persist an additional record state, which brokers
/// that support only lower versions cannot read.
const DEAD_LETTER_SHARE_VERSION: i16 = 2;

/// `share.auto.offset.reset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OffsetReset {
    /// Start at the high watermark.
    Latest,
    /// Start at the log start offset.
    Earliest,
    /// Start at the first record that is no older than this duration.
    Since(Duration),
}

/// A share group's effective settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ShareSettings {
    pub(super) limits: DeliveryLimits,
    pub(super) begin: OffsetReset,
    /// Whether `share.isolation.level` is `read_committed`.
    pub(super) committed_only: bool,
    /// `share.renew.acknowledge.enable`
    pub(super) may_renew: bool,
    /// Whether the group has a dead-letter queue configured and the cluster's `share.version` supports dead-letter
    /// queues.
    pub(super) has_dead_letter_queue: bool,
}

impl ShareSettings {
    pub(super) fn of(group_id: &str, image: &MetadataImage, config: &BrokerConfig, me: BrokerId) -> Self {
        let own = GroupOverrides::new(image, group_id, me);
        let text = |key| own.text(key);
        let number = |key, default: i32| own.get(key, default);
        let deliveries_max = number("share.delivery.count.limit", config.group_share_delivery_count_limit);
        let lock_ms = number("share.record.lock.duration.ms", config.group_share_record_lock_duration_ms);
        let in_flight_max =
            number("share.partition.max.record.locks", config.group_share_partition_max_record_locks);
        Self {
            limits: DeliveryLimits {
                deliveries_max: i16::try_from(deliveries_max).unwrap_or(i16::MAX),
                in_flight_max: in_flight_max.into(),
                lock_ms: lock_ms.into(),
            },
            begin: match text("share.auto.offset.reset") {
                Some("earliest") => OffsetReset::Earliest,
                Some(value) => duration_of(value).map_or(OffsetReset::Latest, OffsetReset::Since),
                None => OffsetReset::Latest,
            },
            committed_only: text("share.isolation.level") == Some("read_committed"),
            may_renew: own.get("share.renew.acknowledge.enable", true),
            has_dead_letter_queue: image.feature("share.version") >= DEAD_LETTER_SHARE_VERSION
                && text("errors.deadletterqueue.topic.name").is_some_and(|name| !name.is_empty()),
        }
    }
}
