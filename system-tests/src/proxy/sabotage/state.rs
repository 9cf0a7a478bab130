//! Deliberate bugs in offsets and in the ISR.

use kafka_protocol::messages::{
    ListOffsetsRequest, ListOffsetsResponse, MetadataResponse, OffsetCommitRequest,
};

use super::{Handling, altered};
use crate::protocol::typed::{decode_request, encode_request};

/// Rewrites an OffsetCommit request, halving each offset.
pub(super) fn rewound(frame: &[u8], version: i16) -> Option<Vec<u8>> {
    let (header, mut request) = decode_request::<OffsetCommitRequest>(frame, version).ok()?;
    for partition in request.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.committed_offset /= 2;
    }
    encode_request(&header, &request).ok()
}

/// Halves the offsets in the response to a `read_committed` ListOffsets request.
pub(super) fn held_back(frame: &[u8], version: i16) -> Option<Handling> {
    let (_, request) = decode_request::<ListOffsetsRequest>(frame, version).ok()?;
    if request.isolation_level != 1 {
        return None;
    }
    Some(altered(version, |response: &mut ListOffsetsResponse| {
        for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            partition.offset /= 2;
        }
    }))
}

/// Leaves only the leader in each ISR of a Metadata response.
pub(super) fn without_followers(version: i16) -> Handling {
    altered(version, |response: &mut MetadataResponse| {
        for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            partition.isr_nodes.retain(|node| *node == partition.leader_id);
        }
    })
}
