//! Encodes and decodes the message types of the `kafka-protocol` crate. A frame is a header and a message, without
//! the length that precedes it on the wire.

use anyhow::ensure;
use bytes::Bytes;
use kafka_protocol::messages::{RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{
    Decodable, Encodable, HeaderVersion, Request, StrBytes, encode_request_header_into_buffer,
};

/// The `client.id` of the runner's own requests.
pub(crate) const CLIENT_ID: &str = "system-tests";

/// Encodes one of the runner's own requests as it goes on the wire: a length and a frame.
pub(crate) fn encode<R: Request>(request: &R, version: i16) -> anyhow::Result<Vec<u8>> {
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_client_id(Some(StrBytes::from_static_str(CLIENT_ID)));
    let mut bytes = vec![0; 4];
    put_request(&mut bytes, &header, request)?;
    let length = u32::try_from(bytes.len() - 4)?;
    bytes.splice(..4, length.to_be_bytes());
    Ok(bytes)
}

/// Encodes a request's frame, in the version that `header` gives.
pub(crate) fn encode_request(header: &RequestHeader, request: &impl Encodable) -> anyhow::Result<Vec<u8>> {
    let mut frame = Vec::new();
    put_request(&mut frame, header, request)?;
    Ok(frame)
}

fn put_request(out: &mut Vec<u8>, header: &RequestHeader, request: &impl Encodable) -> anyhow::Result<()> {
    encode_request_header_into_buffer(out, header)?;
    request.encode(out, header.request_api_version)
}

pub(crate) fn encode_response<R: Encodable + HeaderVersion>(
    correlation_id: i32,
    response: &R,
    version: i16,
) -> anyhow::Result<Vec<u8>> {
    let mut frame = Vec::new();
    let header = ResponseHeader::default().with_correlation_id(correlation_id);
    header.encode(&mut frame, R::header_version(version))?;
    response.encode(&mut frame, version)?;
    Ok(frame)
}

pub(crate) fn decode_request<R: Request>(frame: &[u8], version: i16) -> anyhow::Result<(RequestHeader, R)> {
    decode(Bytes::copy_from_slice(frame), version)
}

pub(crate) fn decode_response<R: Decodable + HeaderVersion>(
    frame: Bytes,
    version: i16,
) -> anyhow::Result<(ResponseHeader, R)> {
    decode(frame, version)
}

fn decode<H: Decodable, M: Decodable + HeaderVersion>(
    mut frame: Bytes,
    version: i16,
) -> anyhow::Result<(H, M)> {
    let header = H::decode(&mut frame, M::header_version(version))?;
    let message = M::decode(&mut frame, version)?;
    ensure!(frame.is_empty(), "{} bytes are left over", frame.len());
    Ok((header, message))
}
