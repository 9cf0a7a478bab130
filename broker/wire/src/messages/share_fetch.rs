//! ShareFetch: version 2 adds the acquire mode (KIP-1206) and the renewal of locks (KIP-1222).

use kafka_protocol::protocol::StrBytes;

use super::{request, same_layout};
use crate::ids::TopicId;
use crate::records::schema::schema;

schema! {
    /// Acquires records for a member of a share group, and acknowledges records that the member acquired earlier.
    pub struct ShareFetchRequest(versions 1..=2, flexible 0..) {
        /// The group id.
        group_id: Option<StrBytes> [0..],
        /// The member id.
        member_id: Option<StrBytes> [0..] = Some(StrBytes::default()),
        /// The share session epoch: 0 opens a session, -1 closes it, and each request in between increments it.
        share_session_epoch: i32 [0..],
        /// The longest wait for records.
        max_wait_ms: i32 [0..],
        /// The minimum number of bytes to wait for.
        min_bytes: i32 [0..],
        /// The maximum number of record bytes to return.
        max_bytes: i32 [0..] = i32::MAX,
        /// The limit of acquired records.
        max_records: i32 [1..],
        /// The preferred number of records per acknowledgement.
        batch_size: i32 [1..],
        /// 0 if `max_records` may be exceeded to complete a batch, 1 if not.
        share_acquire_mode: i8 [2..],
        /// Whether the request renews locks.
        is_renew_ack: bool [2..],
        /// The partitions to add to the session, with acknowledgements.
        topics: Vec<ShareTopic> [0..],
        /// The partitions to remove from the share session.
        forgotten_topics_data: Vec<ForgottenShareTopic> [0..],
    }

    /// Partitions of one topic in a ShareFetch or ShareAcknowledge.
    pub struct ShareTopic {
        /// The topic id.
        topic_id: TopicId [0..],
        /// The partitions.
        partitions: Vec<SharePartition> [0..],
    }

    /// One partition and its acknowledgements.
    pub struct SharePartition {
        /// The partition index.
        partition_index: i32 [0..],
        /// The acknowledgements, by ascending offset.
        acknowledgement_batches: Vec<AcknowledgementBatch> [0..],
    }

    /// The acknowledgement of a range of offsets.
    pub struct AcknowledgementBatch {
        /// The first offset.
        first_offset: i64 [0..],
        /// The last offset.
        last_offset: i64 [0..],
        /// One type for all offsets, or one for each: 0 gap, 1 accept, 2 release, 3 reject, 4 renew.
        acknowledge_types: Vec<i8> [0..],
    }

    /// Partitions that leave the session.
    pub struct ForgottenShareTopic {
        /// The topic id.
        topic_id: TopicId [0..],
        /// The partition indexes.
        partitions: Vec<i32> [0..],
    }
}

same_layout! {
    /// The response to a [`ShareFetchRequest`]. Decoded records are slices of the frame.
    pub struct ShareFetchResponse(versions 1..=2, as version 1);
}

request!(ShareFetchRequest, api 78 => ShareFetchResponse);
