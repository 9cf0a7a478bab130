//! OffsetFetch: version 10 has ids in the place of topics' names (KIP-848).

use kafka_protocol::messages::OffsetFetchResponse;
use kafka_protocol::protocol::StrBytes;

use super::request;
use crate::ids::{TopicId, TopicName};
use crate::records::schema::schema;

schema! {
    /// Asks how far groups have read.
    pub struct OffsetFetchRequest(versions 1..=10, flexible 6..) {
        /// The one group of older versions.
        group_id: StrBytes [0..=7],
        /// Its topics; null for all.
        topics: Option<Vec<OffsetFetchRequestTopic>> [0..=7] = Some(Vec::new()),
        /// The groups of newer versions.
        groups: Vec<OffsetFetchRequestGroup> [8..],
        /// Whether to refuse offsets of which an open transaction may say otherwise.
        require_stable: bool [7..],
    }

    /// Partitions of a topic.
    pub struct OffsetFetchRequestTopic {
        /// Its name.
        name: TopicName [0..=7],
        /// Which ones.
        partition_indexes: Vec<i32> [0..=7],
    }

    /// One group of the request.
    pub struct OffsetFetchRequestGroup {
        /// Which group.
        group_id: StrBytes [8..],
        /// The member that asks.
        member_id: Option<StrBytes> [9..],
        /// Its epoch, or -1.
        member_epoch: i32 [9..] = -1,
        /// The topics; null for all.
        topics: Option<Vec<OffsetFetchRequestTopics>> [8..] = Some(Vec::new()),
    }

    /// Partitions of a topic.
    pub struct OffsetFetchRequestTopics {
        /// Its name.
        name: TopicName [8..=9],
        /// Its id.
        topic_id: TopicId [10..],
        /// Which ones.
        partition_indexes: Vec<i32> [8..],
    }
}

request!(OffsetFetchRequest, api 9 => OffsetFetchResponse);
