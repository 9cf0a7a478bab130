//! WriteTxnMarkers: version 2 adds the transaction version (KIP-890).

use super::{message, request};
use crate::ids::{LeaderEpoch, ProducerEpoch, ProducerId, TopicName};
use crate::records::schema::schema;

schema! {
    /// Writes transaction markers to the partitions that a broker leads.
    pub struct WriteTxnMarkersRequest(versions 1..=2, flexible 1..) {
        /// The markers to write.
        markers: Vec<WritableTxnMarker> [0..],
    }

    /// One transaction's commit or abort marker.
    pub struct WritableTxnMarker {
        /// The producer id.
        producer_id: ProducerId [0..],
        /// The producer epoch.
        producer_epoch: ProducerEpoch [0..],
        /// True for a commit, false for an abort.
        transaction_result: bool [0..],
        /// The partitions that the transaction wrote to.
        topics: Vec<WritableTxnMarkerTopic> [0..],
        /// The coordinator epoch, which fences older coordinators.
        coordinator_epoch: LeaderEpoch [0..],
        /// The `transaction.version`. With 2, the marker has a bumped producer epoch.
        transaction_version: i8 [2..],
    }

    /// Partitions of a topic.
    pub struct WritableTxnMarkerTopic {
        /// The topic name.
        name: TopicName [0..],
        /// The partition indexes.
        partition_indexes: Vec<i32> [0..],
    }

    /// The response to a [`WriteTxnMarkersRequest`].
    pub struct WriteTxnMarkersResponse(versions 1..=2, flexible 1..) {
        /// The result of each marker.
        markers: Vec<WritableTxnMarkerResult> [0..],
    }

    /// The result of one marker.
    pub struct WritableTxnMarkerResult {
        /// The producer id.
        producer_id: ProducerId [0..],
        /// The results by topic.
        topics: Vec<WritableTxnMarkerTopicResult> [0..],
    }

    /// A marker's results in one topic.
    pub struct WritableTxnMarkerTopicResult {
        /// The topic's name.
        name: TopicName [0..],
        /// The results by partition.
        partitions: Vec<WritableTxnMarkerPartitionResult> [0..],
    }

    /// A marker's result in one partition.
    pub struct WritableTxnMarkerPartitionResult {
        /// The partition index.
        partition_index: i32 [0..],
        /// The error code, or 0.
        error_code: i16 [0..],
    }
}

request!(WriteTxnMarkersRequest, api 27 => WriteTxnMarkersResponse);
message!(WriteTxnMarkersResponse, header 0);
