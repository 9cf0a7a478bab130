//! Messages round-trip to the bytes that Apache Kafka's Java client writes.
//! `system-tests/compat/kafka-messages` records those in `kafka_messages/recorded.txt`, with a distinct value
//! in each field.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use wire::messages::streams::{
    StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest, StreamsGroupTopologyDescriptionUpdateRequest,
};
use wire::messages::{
    DeleteGroupsRequest, DescribeLogDirsRequest, DescribeShareGroupOffsetsRequest, ListOffsetsRequest,
    OffsetCommitRequest, OffsetFetchRequest, ReadShareGroupStateSummaryRequest, ShareAcknowledgeRequest,
    ShareFetchRequest, TxnOffsetCommitRequest, WriteShareGroupStateRequest, WriteTxnMarkersRequest,
};
use wire::records::group::{GroupRecord, ObsoleteGroupRecord};
use wire::records::share_state::ShareStateRecord;
use wire::records::streams_group::StreamsGroupRecord;
use wire::request::{RequestHeader, decode, decode_response, encode, encode_response};

const RECORDED: &str = include_str!("kafka_messages/recorded.txt");
const CORRELATION_ID: i32 = 7;

/// A recorded message, including its header, and the versions that share this encoding.
struct Recorded {
    is_request: bool,
    api_key: i16,
    versions: std::ops::RangeInclusive<i16>,
    bytes: Vec<u8>,
}

fn recorded() -> impl Iterator<Item = Recorded> {
    RECORDED.lines().filter(|line| line.starts_with("request") || line.starts_with("response")).map(|line| {
        let fields: Vec<_> = line.split(' ').collect();
        let number = |field: usize| fields[field].parse::<i16>().unwrap();
        Recorded {
            is_request: fields[0] == "request",
            api_key: number(1),
            versions: number(2)..=number(3),
            bytes: BASE64_STANDARD.decode(fields[4]).unwrap(),
        }
    })
}

/// Decodes and re-encodes a message. Returns the original bytes, and the new frame with its length prefix.
fn again<R: Request>(message: &Recorded, version: i16) -> Result<(Bytes, Bytes), wire::request::CodecError> {
    let mut bytes = message.bytes.clone();
    if !message.is_request {
        let response = decode_response::<R>(bytes.clone().into(), version)?;
        return Ok((bytes.into(), encode_response::<R>(CORRELATION_ID, version, &response)?));
    }
    // Patch the API version in the header, because one recording covers all versions with the same body.
    bytes[2..4].copy_from_slice(&version.to_be_bytes());
    let mut rest = Bytes::from(bytes.clone());
    let header = RequestHeader::take(&mut rest)?;
    Ok((bytes.into(), encode(&header, &decode::<R>(rest, version)?)?))
}

fn check<R: Request>(failed: &mut Vec<String>) {
    for message in recorded().filter(|message| message.api_key == R::KEY) {
        for version in
            message.versions.clone().filter(|version| (R::VERSIONS.min..=R::VERSIONS.max).contains(version))
        {
            let kind = if message.is_request { "request" } else { "response" };
            match again::<R>(&message, version) {
                Ok((before, after)) if before == after[4..] => {}
                Ok((before, after)) => failed.push(format!(
                    "{kind} {} version {version}\n  {:02x?}\n  {:02x?}",
                    std::any::type_name::<R>(),
                    &before[..],
                    &after[4..]
                )),
                Err(error) => failed.push(format!("{kind}: {error}")),
            }
        }
    }
}

macro_rules! check_all {
    ($($request:ident)*) => {
        #[test]
        fn messages_are_as_the_java_client_writes_them() {
            let mut failed = Vec::new();
            $(check::<$request>(&mut failed);)*
            assert!(failed.is_empty(), "{} differ:\n{}", failed.len(), failed.join("\n"));
        }
    };
}

every_request!(check_all);

/// Decodes a coordinator record and encodes it again. The value is encoded in the lowest version that can represent
/// it, so callers must compare its bytes only if the version is unchanged.
macro_rules! rewritten {
    ($record:ty, $key:expr, $value:expr) => {
        <$record>::decode($key, Some($value)).unwrap().map(|record| record.encode())
    };
}

#[test]
fn coordinator_records_are_as_kafka_writes_them() {
    let mut compared = 0;
    for fields in
        RECORDED.lines().map(|line| line.split(' ').collect::<Vec<_>>()).filter(|fields| fields.len() == 6)
    {
        let [key, value] = [4, 5].map(|field| BASE64_STANDARD.decode(fields[field]).unwrap());
        let again = match fields[0] {
            "share" => rewritten!(ShareStateRecord, &key, &value),
            _ if ObsoleteGroupRecord::decode(&key, Some(&value)).unwrap().is_some() => continue,
            _ => {
                rewritten!(GroupRecord, &key, &value).or_else(|| rewritten!(StreamsGroupRecord, &key, &value))
            }
        };
        let (key_again, value_again) = again.expect("a known type");
        assert_eq!(key_again[2..], key[2..], "{fields:?}");
        if let Some(again) = value_again.filter(|again| again[..2] == value[..2]) {
            assert_eq!(again, value, "{fields:?}");
            compared += 1;
        }
    }
    assert!(compared >= 28, "only {compared} values were compared");
}
