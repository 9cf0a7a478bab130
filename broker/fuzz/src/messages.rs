//! Fuzzes requests and responses of every API and version. An input has one byte each for the direction (1 for a
//! request, 0 for a response), the API key and the version, followed by the frame.

#[macro_use]
#[path = "../../wire/tests/every_request/mod.rs"]
mod every_request;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Message as _, Request};
use wire::request::{RequestHeader, count_elements, decode, decode_response, encode, encode_response};

const RECORDED: &str = include_str!("../../wire/tests/kafka_messages/recorded.txt");

/// Returns the seed inputs: every version of every message, as encoded by Kafka's Java client.
pub fn seeds() -> Vec<Vec<u8>> {
    let versions = |line: &str| {
        let fields: Vec<_> = line.split(' ').collect();
        let number = |field: usize| fields[field].parse::<u8>().unwrap();
        let is_request = fields[0] == "request";
        let key = number(1);
        let frame = BASE64_STANDARD.decode(fields[4]).unwrap();
        (number(2)..=number(3)).map(move |version| [&[is_request.into(), key, version], &frame[..]].concat())
    };
    RECORDED.lines().flat_map(versions).collect()
}

/// Decodes a message, which must then survive encoding and decoding again.
pub fn run(input: &[u8]) {
    let [is_request, key, version, frame @ ..] = input else { return };
    let is_request = is_request & 1 == 1;
    let version = i16::from(*version);
    let frame = Bytes::copy_from_slice(frame);
    // These imports shadow the `kafka-protocol` types of the same name, so that the broker's own message definitions
    // are fuzzed.
    use wire::messages::streams::*;
    use wire::messages::*;
    macro_rules! dispatch {
        ($($request:ident)*) => {$(
            if i16::from(*key) == <$request as Request>::KEY {
                return if is_request { request::<$request>(frame, version) } else { response::<$request>(frame, version) };
            }
        )*};
    }
    every_request!(dispatch);
}

fn request<R: Request>(mut frame: Bytes, version: i16) {
    let Ok(header) = RequestHeader::take(&mut frame) else { return };
    if !(R::VERSIONS.min..=R::VERSIONS.max).contains(&version) {
        return;
    }
    let header = RequestHeader { api_key: R::KEY, api_version: version, ..header };
    assert!(count_elements(&header, &frame) <= frame.len());
    let Ok(encoded) = decode::<R>(frame, version).and_then(|request| encode(&header, &request)) else {
        return;
    };
    let mut again = encoded.slice(4..);
    RequestHeader::take(&mut again).unwrap();
    assert_eq!(encode(&header, &decode::<R>(again, version).unwrap()).unwrap(), encoded);
}

fn response<R: Request>(frame: Bytes, version: i16) {
    if !(R::Response::VERSIONS.min..=R::Response::VERSIONS.max).contains(&version) {
        return;
    }
    let again = |frame| encode_response::<R>(0, version, &decode_response::<R>(frame, version)?);
    if let Ok(encoded) = again(frame) {
        assert_eq!(again(encoded.slice(4..)).unwrap(), encoded);
    }
}
