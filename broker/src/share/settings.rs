//! A share group's effective settings: its own configs, or else the broker's.

use std::time::Duration;

use coordinator::share::DeliveryLimits;
use metadata::MetadataImage;
use metadata::image::ConfigResource;

use crate::config::{BrokerConfig, duration_of};

/// Where a group begins with a partition (`share.auto.offset.reset`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Begin {
    /// With what is written from now on.
    Latest,
    /// With the oldest record.
    Earliest,
    /// With the first record that is not older.
    Since(Duration),
}

/// A share group's effective settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ShareSettings {
    pub(super) limits: DeliveryLimits,
    pub(super) begin: Begin,
    /// No records of open or aborted transactions (`share.isolation.level`).
    pub(super) committed_only: bool,
}

impl ShareSettings {
    pub(super) fn of(group_id: &str, image: &MetadataImage, config: &BrokerConfig) -> Self {
        let group = ConfigResource::Group(group_id.to_owned());
        let text = |key| image.config(&group, key);
        let number = |key, default: i32| text(key).and_then(|value| value.parse().ok()).unwrap_or(default);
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
                Some("earliest") => Begin::Earliest,
                Some(value) => duration_of(value).map_or(Begin::Latest, Begin::Since),
                None => Begin::Latest,
            },
            committed_only: text("share.isolation.level") == Some("read_committed"),
        }
    }
}
