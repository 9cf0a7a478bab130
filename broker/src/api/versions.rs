//! Builds the ApiVersions response for brokers and controllers.

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use metadata::{KRAFT_VERSION, MetadataImage, SUPPORTED_FEATURES};
use wire::ids::{BrokerId, Offset};
use wire::messages::{
    ApiVersion, ApiVersionsRequest, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};

use crate::network::{Api, RequestContext, advertised};

/// The feature levels that a node reports.
pub(super) struct Finalized<'a> {
    pub(super) image: &'a MetadataImage,
    /// The offset after the image's last record.
    pub(super) end: Offset,
    /// Whether the voters come from the metadata log rather than from `controller.quorum.voters`.
    pub(super) has_dynamic_quorum: bool,
}

/// Builds the ApiVersions response from the node's APIs and the cluster's features.
pub(super) fn served(
    apis: &[Api],
    context: &RequestContext,
    request: &ApiVersionsRequest,
    finalized: &Finalized<'_>,
) -> ApiVersionsResponse {
    if !is_valid(request, context.api_version) {
        return refused(ResponseError::InvalidRequest);
    }
    // Before version 4, omit features whose minimum level is 0, because clients reject such a range (KAFKA-17011).
    let supported =
        SUPPORTED_FEATURES.iter().filter(|(_, levels)| context.api_version >= 4 || *levels.start() > 0);
    let supported = supported.map(|(name, levels)| SupportedFeatureKey {
        name: StrBytes::from_static_str(name),
        min_version: *levels.start(),
        max_version: *levels.end(),
    });
    let quorum = finalized.has_dynamic_quorum.then_some((KRAFT_VERSION, 1));
    let levels = finalized.image.features().filter(|(name, _)| *name != KRAFT_VERSION).chain(quorum);
    let levels = levels.map(|(name, level)| FinalizedFeatureKey {
        name: StrBytes::from_string(name.to_owned()),
        min_version_level: level,
        max_version_level: level,
    });
    let api_keys = advertised(apis).into_iter().map(|api| ApiVersion {
        api_key: api.api_key,
        min_version: api.min_version,
        max_version: api.max_version,
    });
    ApiVersionsResponse {
        api_keys: api_keys.collect(),
        supported_features: supported.collect(),
        finalized_features: levels.collect(),
        finalized_features_epoch: finalized.end.0 - 1,
        ..ApiVersionsResponse::default()
    }
}

pub(super) fn refused(error: ResponseError) -> ApiVersionsResponse {
    ApiVersionsResponse { error_code: error.code(), ..ApiVersionsResponse::default() }
}

/// Validates the client software's name and version (KIP-511), and that the cluster id and node id are both
/// set or both absent.
fn is_valid(request: &ApiVersionsRequest, version: i16) -> bool {
    let is_word = |text: &str| {
        let is_alphanumeric = |character: char| character.is_ascii_alphanumeric();
        text.starts_with(is_alphanumeric)
            && text.ends_with(is_alphanumeric)
            && text.chars().all(|character| is_alphanumeric(character) || "-.".contains(character))
    };
    request.cluster_id.is_some() == (request.node_id != BrokerId::NONE)
        && (version < 3
            || is_word(&request.client_software_name) && is_word(&request.client_software_version))
}
