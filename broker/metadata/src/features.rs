//! The feature levels that Plimsoll can run with (KIP-584).

use std::ops::RangeInclusive;

/// The feature that says which metadata records exist. Its level 21 is Kafka 3.9, 25 is 4.0, 33 is 4.4.
pub const METADATA_VERSION: &str = "metadata.version";

/// The feature that allows voters to be added and removed. Its level is stored in a control record, not in the
/// image.
pub const KRAFT_VERSION: &str = "kraft.version";

pub(crate) const ELR_FEATURE: &str = "eligible.leader.replicas.version";

/// The `metadata.version` that introduced the records for eligible leader replicas (KIP-966).
pub(crate) const ELR_LEVEL: i16 = 23;
/// The `metadata.version` that introduced the records for cordoned directories (KIP-1066).
pub(crate) const CORDON_LEVEL: i16 = 30;

/// The supported range of levels for each feature. Brokers send these ranges when they register, and the controller
/// accepts only levels within them.
pub const SUPPORTED_FEATURES: &[(&str, RangeInclusive<i16>)] = &[
    (METADATA_VERSION, 21..=33),
    (KRAFT_VERSION, 0..=1),
    ("transaction.version", 0..=2),
    ("group.version", 0..=1),
    ("share.version", 0..=2),
    ("streams.version", 0..=1),
    (ELR_FEATURE, 0..=1),
];
