//! Defines, as [schemas](crate::records::schema), the messages whose newest versions the kafka-protocol crate does
//! not support yet. These types replace that crate's types of the same names. `tests/kafka_messages.rs` checks both
//! sets of types against the bytes that Apache Kafka's client writes.

mod api_versions;
mod controllers;
mod delete_groups;
mod list_offsets;
mod log_dirs;
mod offset_commit;
mod offset_fetch;
mod same_layout;
mod share_acknowledge;
mod share_fetch;
mod share_offsets;
mod share_state;
pub mod streams;
mod txn_markers;
mod txn_offset_commit;

pub use api_versions::{
    ApiVersion, ApiVersionsRequest, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};
pub use controllers::{
    AddRaftVoterRequest, AddRaftVoterResponse, UnregisterControllerRequest, UnregisterControllerResponse,
    VoterListener,
};
pub use delete_groups::{DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse};
pub use list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopic, ListOffsetsTopicResponse,
};
pub use log_dirs::{
    DescribableLogDirTopic, DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse,
    DescribeLogDirsResult, DescribeLogDirsTopic,
};
pub use offset_commit::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
pub use offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use same_layout::same_layout;
pub use share_acknowledge::{
    LeaderIdAndEpoch, NodeEndpoint, ShareAcknowledgePartitionResponse, ShareAcknowledgeRequest,
    ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse,
};
pub use share_fetch::{
    AcknowledgementBatch, ForgottenShareTopic, ShareFetchRequest, ShareFetchResponse, SharePartition,
    ShareTopic,
};
pub use share_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, ShareOffsetsGroup,
    ShareOffsetsPartition, ShareOffsetsRequestGroup, ShareOffsetsRequestTopic, ShareOffsetsTopic,
};
pub use share_state::{
    ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse, StateSummary, StateSummaryTopic,
    WriteShareGroupStateRequest, WriteShareGroupStateResponse, WriteStatePartition, WriteStateTopic,
};
pub use txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopic,
    WritableTxnMarkerTopicResult, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
pub use txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
    TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};

/// The maximum encoded size of a message in this module, enough for 800,000 partitions. The limit bounds memory use,
/// because a decoded message can be 25 times larger.
const BYTES_MAX: usize = 16 << 20;

/// Implements kafka-protocol's message traits for a schema. The header version is `$header`, or one higher in
/// flexible versions.
macro_rules! message {
    ($name:ident, header $header:literal) => {
        $crate::messages::message!($name, header $header, flexible header $header + 1);
    };
    ($name:ident, header $header:literal, flexible header $flexible:expr) => {
        impl kafka_protocol::protocol::Message for $name {
            const VERSIONS: kafka_protocol::protocol::VersionRange = kafka_protocol::protocol::VersionRange {
                min: *<Self as $crate::records::schema::Versioned>::VERSIONS.start(),
                max: *<Self as $crate::records::schema::Versioned>::VERSIONS.end(),
            };
            const DEPRECATED_VERSIONS: Option<kafka_protocol::protocol::VersionRange> = None;
        }

        impl kafka_protocol::protocol::HeaderVersion for $name {
            fn header_version(version: i16) -> i16 {
                let layout = <Self as $crate::records::schema::Versioned>::layout(version);
                if layout.flexible { $flexible } else { $header }
            }
        }

        impl kafka_protocol::protocol::Decodable for $name {
            fn decode<B: kafka_protocol::protocol::buf::ByteBuf>(
                buffer: &mut B,
                version: i16,
            ) -> anyhow::Result<Self> {
                let length = buffer.remaining();
                anyhow::ensure!(length <= $crate::messages::BYTES_MAX, "{length} bytes are too many");
                let bytes = buffer.get_bytes(length);
                let layout = <Self as $crate::records::schema::Versioned>::layout(version);
                Ok($crate::records::schema::Field::decode(layout, &mut &bytes[..])?)
            }
        }

        impl kafka_protocol::protocol::Encodable for $name {
            fn encode<B: kafka_protocol::protocol::buf::ByteBufMut>(
                &self,
                buffer: &mut B,
                version: i16,
            ) -> anyhow::Result<()> {
                buffer.put_slice(&$crate::messages::bytes(self, version));
                Ok(())
            }

            fn compute_size(&self, version: i16) -> anyhow::Result<usize> {
                Ok($crate::messages::bytes(self, version).len())
            }
        }
    };
}

/// Declares a request with its API and the type of its response.
macro_rules! request {
    ($name:ident, api $key:literal => $response:ty) => {
        $crate::messages::message!($name, header 1);

        impl kafka_protocol::protocol::Request for $name {
            const KEY: i16 = $key;
            type Response = $response;
        }
    };
}

use {message, request};

fn bytes<T: crate::records::schema::Versioned>(message: &T, version: i16) -> Vec<u8> {
    let mut bytes = Vec::new();
    message.encode(T::layout(version), &mut bytes);
    bytes
}
