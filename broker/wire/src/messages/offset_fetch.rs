//! OffsetFetch: version 10 identifies topics by id (KIP-848).

use kafka_protocol::messages::OffsetFetchResponse;
use kafka_protocol::protocol::StrBytes;

use super::request;
use crate::ids::{TopicId, TopicName};
use crate::records::schema::schema;

schema! {
    /// Fetches the committed offsets of groups.
    pub struct OffsetFetchRequest(versions 1..=10, flexible 6..) {
        /// The group id, up to version 7.
        group_id: StrBytes [0..=7],
        /// The topics whose offsets to fetch; null for all.
        topics: Option<Vec<OffsetFetchRequestTopic>> [0..=7] = Some(Vec::new()),
        /// The groups, since version 8.
        groups: Vec<OffsetFetchRequestGroup> [8..],
        /// Whether to return UNSTABLE_OFFSET_COMMIT for partitions with pending transactional offsets.
        require_stable: bool [7..],
    }

    /// Partitions of a topic.
    pub struct OffsetFetchRequestTopic {
        /// The topic name.
        name: TopicName [0..=7],
        /// The partition indexes.
        partition_indexes: Vec<i32> [0..=7],
    }

    /// One group of the request.
    pub struct OffsetFetchRequestGroup {
        /// The group id.
        group_id: StrBytes [8..],
        /// The member id.
        member_id: Option<StrBytes> [9..],
        /// The member epoch, or -1.
        member_epoch: i32 [9..] = -1,
        /// The topics; null for all.
        topics: Option<Vec<OffsetFetchRequestTopics>> [8..] = Some(Vec::new()),
    }

    /// Partitions of a topic.
    pub struct OffsetFetchRequestTopics {
        /// The topic name.
        name: TopicName [8..=9],
        /// The topic id.
        topic_id: TopicId [10..],
        /// The partition indexes.
        partition_indexes: Vec<i32> [8..],
    }
}

request!(OffsetFetchRequest, api 9 => OffsetFetchResponse);
