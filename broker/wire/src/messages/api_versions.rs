//! ApiVersions: version 5 lets a client check that it reached the node it meant (KIP-1242).

use kafka_protocol::protocol::StrBytes;

use super::{message, request};
use crate::ids::BrokerId;
use crate::records::schema::schema;

schema! {
    /// Requests the APIs and features of a node.
    pub struct ApiVersionsRequest(versions 0..=5, flexible 3..) {
        /// The client library.
        client_software_name: StrBytes [3..],
        /// The version of the client library.
        client_software_version: StrBytes [3..],
        /// The cluster that the client expects, if it knows.
        cluster_id: Option<StrBytes> [5..],
        /// The node that the client expects, if it knows.
        node_id: BrokerId [5..] = BrokerId::NONE,
    }

    /// The response to an [`ApiVersionsRequest`].
    pub struct ApiVersionsResponse(versions 0..=5, flexible 3..) {
        /// The error code, or 0.
        error_code: i16 [0..],
        /// The served APIs.
        api_keys: Vec<ApiVersion> [0..],
        /// The throttle time.
        throttle_time_ms: i32 [1..],
        /// The feature levels that the node can run with.
        supported_features: Vec<SupportedFeatureKey> [3.., tag 0],
        /// The metadata offset at which the finalized features were read, or -1.
        finalized_features_epoch: i64 [3.., tag 1] = -1,
        /// The feature levels that the cluster runs with.
        finalized_features: Vec<FinalizedFeatureKey> [3.., tag 2],
        /// Always false: ZooKeeper migration ended with Kafka 3.9.
        zk_migration_ready: bool [3.., tag 3],
    }

    /// One served API.
    pub struct ApiVersion {
        /// The API key.
        api_key: i16 [0..],
        /// The oldest version.
        min_version: i16 [0..],
        /// The newest version.
        max_version: i16 [0..],
    }

    /// The levels of one feature that a node supports.
    pub struct SupportedFeatureKey {
        /// The feature.
        name: StrBytes [3..],
        /// The lowest level.
        min_version: i16 [3..],
        /// The highest level.
        max_version: i16 [3..],
    }

    /// The level of one feature in the cluster.
    pub struct FinalizedFeatureKey {
        /// The feature.
        name: StrBytes [3..],
        /// The level.
        max_version_level: i16 [3..],
        /// The finalized level, equal to `max_version_level`.
        min_version_level: i16 [3..],
    }
}

request!(ApiVersionsRequest, api 18 => ApiVersionsResponse);
// Always use header version 0, so that a client can parse this response before it knows the peer's versions.
message!(ApiVersionsResponse, header 0, flexible header 0);
