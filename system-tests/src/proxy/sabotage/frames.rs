//! Decodes and re-encodes the requests and responses that the proxy alters to simulate a broker bug.

use bytes::{Buf as _, Bytes, BytesMut};
use crc_fast::CrcAlgorithm::Crc32Iscsi;
use kafka_protocol::messages::{RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, encode_request_header_into_buffer};

use super::connection::Expected;

/// The positions of a batch's CRC and of the first byte that it covers.
const CHECKSUM_AT: usize = 17;
const CHECKED_FROM: usize = 21;

/// Gives a changed batch a valid checksum.
pub(super) fn seal(batch: &mut [u8]) {
    let sum = crc_fast::checksum(Crc32Iscsi, batch.get(CHECKED_FROM..).unwrap_or_default());
    if let Some(place) = batch.get_mut(CHECKSUM_AT..CHECKED_FROM) {
        place.copy_from_slice(&u32::try_from(sum).unwrap_or(0).to_be_bytes());
    }
}

/// Rewrites a response before it reaches the client.
pub(super) fn altered<R: Decodable + Encodable + HeaderVersion>(
    version: i16,
    alter: impl FnOnce(&mut R) + Send + 'static,
) -> Expected {
    Expected::Altered(Box::new(move |frame| {
        let (correlation_id, mut response) = decode_response(frame, version)?;
        alter(&mut response);
        encode_response(correlation_id, &response, version)
    }))
}

pub(super) fn decode<R: Decodable + HeaderVersion>(frame: &[u8], version: i16) -> Option<(RequestHeader, R)> {
    let mut bytes = Bytes::copy_from_slice(frame);
    let header = RequestHeader::decode(&mut bytes, R::header_version(version)).ok()?;
    let request = R::decode(&mut bytes, version).ok()?;
    (!bytes.has_remaining()).then_some((header, request))
}

pub(super) fn decode_response<R: Decodable + HeaderVersion>(frame: &[u8], version: i16) -> Option<(i32, R)> {
    let mut bytes = Bytes::copy_from_slice(frame);
    let header = ResponseHeader::decode(&mut bytes, R::header_version(version)).ok()?;
    Some((header.correlation_id, R::decode(&mut bytes, version).ok()?))
}

pub(super) fn encode_request<R: Encodable>(
    header: &RequestHeader,
    request: &R,
    version: i16,
) -> Option<Vec<u8>> {
    let mut frame = BytesMut::new();
    encode_request_header_into_buffer(&mut frame, header).ok()?;
    request.encode(&mut frame, version).ok()?;
    Some(frame.to_vec())
}

pub(super) fn encode_response<R: Encodable + HeaderVersion>(
    correlation_id: i32,
    response: &R,
    version: i16,
) -> Option<Vec<u8>> {
    let mut frame = BytesMut::new();
    let header = ResponseHeader::default().with_correlation_id(correlation_id);
    header.encode(&mut frame, R::header_version(version)).ok()?;
    response.encode(&mut frame, version).ok()?;
    Some(frame.to_vec())
}
