//! No input makes a decoder panic, abort, or allocate out of proportion to the input's size.

use bytes::Bytes;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Message, Request};
use proptest::prelude::*;
use wire::messages::streams::{
    StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest, StreamsGroupTopologyDescriptionUpdateRequest,
};
use wire::messages::{
    DeleteGroupsRequest, DescribeLogDirsRequest, DescribeShareGroupOffsetsRequest, ListOffsetsRequest,
    OffsetCommitRequest, OffsetFetchRequest, ReadShareGroupStateSummaryRequest, ShareAcknowledgeRequest,
    ShareFetchRequest, TxnOffsetCommitRequest, WriteShareGroupStateRequest, WriteTxnMarkersRequest,
};
use wire::request::{RequestHeader, decode, decode_response, encode};

/// Reads `bytes` as every version of one request, and of its response.
fn read_as<R: Request>(bytes: &Bytes) {
    for version in R::VERSIONS.min..=R::VERSIONS.max {
        let _ = decode::<R>(bytes.clone(), version);
    }
    for version in R::Response::VERSIONS.min..=R::Response::VERSIONS.max {
        let _ = decode_response::<R>(bytes.clone(), version);
    }
}

macro_rules! read_as_all {
    ($($request:ident)*) => {
        fn read_as_everything(bytes: &Bytes) {
            let _ = RequestHeader::take(&mut bytes.clone());
            $(read_as::<$request>(bytes);)*
            read_as_extended(bytes);
        }

        #[test]
        fn every_api_is_covered() {
            let covered = [$(<$request as Request>::KEY),*];
            let missing: Vec<_> = ApiKey::iter().filter(|key| !covered.contains(&(*key as i16))).collect();
            assert_eq!(missing, []);
        }
    };
}

every_request!(read_as_all);

/// Decodes with the adapters that support more versions than kafka-protocol.
fn read_as_extended(bytes: &Bytes) {
    read_as::<wire::share::ShareFetchRequest>(bytes);
    read_as::<wire::share::ShareAcknowledgeRequest>(bytes);
}

/// The process's peak resident set size.
fn peak_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    peak.trim().trim_end_matches(" kB").parse::<u64>().unwrap() * 1024
}

#[test]
fn four_bytes_cannot_ask_for_150_gigabytes() {
    read_as::<MetadataRequest>(&Bytes::from_static(&[0x7f, 0xff, 0xff, 0xff]));
    read_as_everything(&Bytes::from_static(&[0x7f, 0xff, 0xff, 0xff]));
}

#[test]
fn only_a_tag_that_can_be_written_again_is_accepted() {
    // Build a request with no header tags, no filters, and one empty tagged field. `last` is the final byte of the
    // tag's varint: 0x07 makes the tag `i32::MAX`, and 0x0f makes it `u32::MAX`.
    let request = |last| Bytes::from(vec![0, 1, 1, 0xff, 0xff, 0xff, 0xff, last, 0]);
    let largest = decode::<DeleteAclsRequest>(request(0x07), 2).unwrap();
    let header = RequestHeader { api_key: 31, api_version: 2, correlation_id: 0, client_id: None };
    assert!(encode(&header, &largest).unwrap().ends_with(&request(0x07)));
    let error = decode::<DeleteAclsRequest>(request(0x0f), 2).unwrap_err();
    assert!(error.to_string().contains("the tag 4294967295"), "{error}");
}

#[test]
fn repeated_lengths_allocate_bounded_memory() {
    for pattern in [
        &[0xff][..],
        &[0x7f],
        &[0],
        &[1],
        &[2],
        &[0, 0, 0, 1],
        &[0xff, 0xff, 0xff, 0xff, 0x0f],
        &[0x7f, 0xff],
    ] {
        read_as_everything(&Bytes::from(pattern.repeat(20_000 / pattern.len())));
    }
    assert!(peak_bytes() < 512 << 20, "{} MiB", peak_bytes() >> 20);
}

/// Generates random bytes that resemble a message: a mix of text and small, huge or negative lengths.
fn bytes() -> impl Strategy<Value = Bytes> {
    let part = prop_oneof![
        any::<u8>().prop_map(|byte| vec![byte]),
        (0_i32..4).prop_map(|length| length.to_be_bytes().to_vec()),
        any::<i32>().prop_map(|length| length.to_be_bytes().to_vec()),
        (0_i16..4).prop_map(|length| length.to_be_bytes().to_vec()),
        Just(vec![0xff, 0xff, 0xff, 0xff, 0x0f]),
        "[a-z]{0,4}".prop_map(String::into_bytes),
    ];
    proptest::collection::vec(part, 0..40).prop_map(|parts| Bytes::from(parts.concat()))
}

proptest! {
    #[test]
    fn no_bytes_break_a_decoder(bytes in bytes()) {
        read_as_everything(&bytes);
    }
}
