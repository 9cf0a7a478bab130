//! Deliberate bugs in offsets and in the ISR.

use kafka_protocol::messages::{
    ListOffsetsRequest, ListOffsetsResponse, MetadataResponse, OffsetCommitRequest,
};

use super::connection::Expected;
use super::frames::{altered, decode, encode_request};

/// Rewrites an OffsetCommit request, halving each offset.
pub(super) fn rewound(frame: &[u8], version: i16) -> Option<Vec<u8>> {
    let (header, mut request) = decode::<OffsetCommitRequest>(frame, version)?;
    for partition in request.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.committed_offset /= 2;
    }
    encode_request(&header, &request, version)
}

/// Halves the offsets in the response to a `read_committed` ListOffsets request.
pub(super) fn held_back(frame: &[u8], version: i16) -> Option<Expected> {
    decode::<ListOffsetsRequest>(frame, version).filter(|(_, request)| request.isolation_level == 1)?;
    Some(altered(version, |response: &mut ListOffsetsResponse| {
        for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            partition.offset /= 2;
        }
    }))
}

/// Leaves only the leader in each ISR of a Metadata response.
pub(super) fn without_followers(version: i16) -> Expected {
    altered(version, |response: &mut MetadataResponse| {
        for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            partition.isr_nodes.retain(|node| *node == partition.leader_id);
        }
    })
}
