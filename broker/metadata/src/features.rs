//! The feature levels that Plimsoll can run with (KIP-584).

use std::ops::RangeInclusive;

/// The feature that says which metadata records exist. Its level 25 is Kafka 4.0, 33 is 4.4.
pub const METADATA_VERSION: &str = "metadata.version";

/// The feature that allows voters to be added and removed. A control record has its level, not the image.
pub const KRAFT_VERSION: &str = "kraft.version";

/// Each feature with its lowest and highest level: what a broker registers with, and what a controller
/// accepts.
pub const SUPPORTED_FEATURES: &[(&str, RangeInclusive<i16>)] = &[
    (METADATA_VERSION, 25..=33),
    (KRAFT_VERSION, 0..=1),
    ("transaction.version", 0..=2),
    ("group.version", 0..=1),
    ("share.version", 0..=2),
    ("streams.version", 0..=1),
    ("eligible.leader.replicas.version", 0..=1),
];
