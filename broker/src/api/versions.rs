//! The ApiVersions response of both listeners.

use kafka_protocol::messages::ApiVersionsResponse;
use kafka_protocol::messages::api_versions_response::{FinalizedFeatureKey, SupportedFeatureKey};
use kafka_protocol::protocol::StrBytes;
use metadata::{MetadataImage, SUPPORTED_FEATURES};
use wire::ids::Offset;

use crate::network::{Api, RequestContext, advertised};

/// The APIs of a broker or controller, with the cluster's features as of `end`.
pub(super) fn served(
    apis: &[Api],
    context: &RequestContext,
    image: &MetadataImage,
    end: Offset,
) -> ApiVersionsResponse {
    // Clients before version 4 refuse a range that begins at 0 (KAFKA-17011).
    let supported =
        SUPPORTED_FEATURES.iter().filter(|(_, levels)| context.api_version >= 4 || *levels.start() > 0);
    let supported = supported.map(|(name, levels)| {
        SupportedFeatureKey::default()
            .with_name(StrBytes::from_static_str(name))
            .with_min_version(*levels.start())
            .with_max_version(*levels.end())
    });
    let finalized = image.features().map(|(name, level)| {
        FinalizedFeatureKey::default()
            .with_name(StrBytes::from_string(name.to_owned()))
            .with_min_version_level(level)
            .with_max_version_level(level)
    });
    ApiVersionsResponse::default()
        .with_api_keys(advertised(apis))
        .with_supported_features(supported.collect())
        .with_finalized_features(finalized.collect())
        .with_finalized_features_epoch(end.0 - 1)
}
