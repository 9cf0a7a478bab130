//! WriteTxnMarkers: version 2 tells by which protocol the transaction was made (KIP-890).

use super::{message, request};
use crate::ids::{LeaderEpoch, ProducerEpoch, ProducerId, TopicName};
use crate::records::schema::schema;

schema! {
    /// Has the ends of transactions written into the partitions that a broker leads.
    pub struct WriteTxnMarkersRequest(versions 1..=2, flexible 1..) {
        /// The ends.
        markers: Vec<WritableTxnMarker> [0..],
    }

    /// The end of a transaction.
    pub struct WritableTxnMarker {
        /// The producer id.
        producer_id: ProducerId [0..],
        /// The producer epoch.
        producer_epoch: ProducerEpoch [0..],
        /// Whether it is committed.
        transaction_result: bool [0..],
        /// The partitions that it wrote to.
        topics: Vec<WritableTxnMarkerTopic> [0..],
        /// Of the coordinator, so that an old one is refused.
        coordinator_epoch: LeaderEpoch [0..],
        /// 2 where the producer has got another epoch for its next transaction.
        transaction_version: i8 [2..],
    }

    /// Partitions of a topic.
    pub struct WritableTxnMarkerTopic {
        /// Its name.
        name: TopicName [0..],
        /// Which ones.
        partition_indexes: Vec<i32> [0..],
    }

    /// Answers a [`WriteTxnMarkersRequest`].
    pub struct WriteTxnMarkersResponse(versions 1..=2, flexible 1..) {
        /// The result of each marker.
        markers: Vec<WritableTxnMarkerResult> [0..],
    }

    /// The result of one marker.
    pub struct WritableTxnMarkerResult {
        /// The producer id.
        producer_id: ProducerId [0..],
        /// In its topics.
        topics: Vec<WritableTxnMarkerTopicResult> [0..],
    }

    /// A marker's results in one topic.
    pub struct WritableTxnMarkerTopicResult {
        /// The topic's name.
        name: TopicName [0..],
        /// In its partitions.
        partitions: Vec<WritableTxnMarkerPartitionResult> [0..],
    }

    /// A marker's result in one partition.
    pub struct WritableTxnMarkerPartitionResult {
        /// Which one.
        partition_index: i32 [0..],
        /// 0, or why it is not written.
        error_code: i16 [0..],
    }
}

request!(WriteTxnMarkersRequest, api 27 => WriteTxnMarkersResponse);
message!(WriteTxnMarkersResponse, header 0);
