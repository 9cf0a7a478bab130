//! Builds the response that refuses a request with an error code.

use bytes::BufMut as _;
use kafka_protocol::ResponseError;

use super::fault::ErrorCode;
use super::message::Value;
use super::request::Request;
use crate::protocol::schema::{Field, Kind};

/// Describes how to build an API's error response from its request. Each pair names a response array and the request
/// array whose elements it must repeat, outermost first: for example topics, then partitions. The error code goes in
/// the innermost array, or at the top level if there are no pairs.
type Mirrors = &'static [(&'static str, &'static str)];

const BY_PARTITION: Mirrors = &[("Topics", "Topics"), ("Partitions", "Partitions")];

const APIS: &[(&str, Mirrors)] = &[
    ("Produce", &[("Responses", "TopicData"), ("PartitionResponses", "PartitionData")]),
    ("Fetch", &[("Responses", "Topics"), ("Partitions", "Partitions")]),
    ("ListOffsets", BY_PARTITION),
    ("OffsetCommit", BY_PARTITION),
    ("OffsetFetch", &[("Groups", "Groups")]),
    ("FindCoordinator", &[("Coordinators", "CoordinatorKeys")]),
    ("JoinGroup", &[]),
    ("SyncGroup", &[]),
    ("Heartbeat", &[]),
    ("LeaveGroup", &[]),
    ("ConsumerGroupHeartbeat", &[]),
    ("StreamsGroupHeartbeat", &[]),
    ("ShareGroupHeartbeat", &[]),
    ("ShareFetch", &[]),
    ("ShareAcknowledge", &[]),
    ("InitProducerId", &[]),
    (
        "AddPartitionsToTxn",
        &[("ResultsByTopicV3AndBelow", "V3AndBelowTopics"), ("ResultsByPartition", "Partitions")],
    ),
    ("AddOffsetsToTxn", &[]),
    ("TxnOffsetCommit", BY_PARTITION),
    ("EndTxn", &[]),
    ("CreateTopics", &[("Topics", "Topics")]),
];

/// The names of the APIs for which an error can be injected.
pub(crate) fn refusable_apis() -> impl Iterator<Item = &'static str> {
    APIS.iter().map(|(name, _)| *name)
}

/// Encodes an error response to `request`. Returns `None` if the response would contain no error code field.
pub(super) fn refuse(request: &Request<'_>, error: ErrorCode) -> Option<Vec<u8>> {
    let (_, mirrors) = APIS.iter().find(|(name, _)| *name == request.api.name)?;
    encode(request, error, mirrors)
}

/// Encodes a `FETCH_SESSION_ID_NOT_FOUND` response, which makes the consumer send a full Fetch request next.
pub(super) fn end_fetch_session(request: &Request<'_>) -> Option<Vec<u8>> {
    encode(request, ResponseError::FetchSessionIdNotFound.into(), &[])
}

fn encode(request: &Request<'_>, error: ErrorCode, mirrors: Mirrors) -> Option<Vec<u8>> {
    let mut encoder = Encoder {
        frame: request.correlation_id.to_vec(),
        version: request.version,
        is_flexible: request.api.response.is_flexible(request.version),
        error,
        has_error: false,
    };
    encoder.no_tagged_fields();
    encoder.structure(request.api.response, &request.body, mirrors);
    encoder.has_error.then_some(encoder.frame)
}

struct Encoder {
    frame: Vec<u8>,
    version: i16,
    is_flexible: bool,
    error: ErrorCode,
    has_error: bool,
}

impl Encoder {
    fn structure(&mut self, parent: &Field, request: &Value<'_>, mirrors: Mirrors) {
        let mirror = mirrors
            .split_first()
            .and_then(|((name, source), inner)| Some((*name, request.get(source)?, inner)));
        for field in parent.children(self.version).filter(|field| field.tag().is_none()) {
            match mirror {
                Some((name, source, inner)) if name == field.name => {
                    self.length(Some(source.items().len()), 4);
                    source.items().iter().for_each(|item| self.structure(field, item, inner));
                }
                None if field.name.ends_with("ErrorCode") => {
                    self.frame.put_i16(self.error.0);
                    self.has_error = true;
                }
                _ => match echoed(field, request) {
                    Some(bytes) => self.scalar(field, bytes),
                    None => self.default(field),
                },
            }
        }
        self.no_tagged_fields();
    }

    fn scalar(&mut self, field: &Field, bytes: &[u8]) {
        if field.kind == Kind::String {
            self.length(Some(bytes.len()), 2);
        }
        self.frame.put_slice(bytes);
    }

    fn default(&mut self, field: &Field) {
        let is_null = field.default().is_null() && field.is_nullable(self.version);
        let length = (!is_null).then_some(0);
        match field.kind {
            _ if field.is_array => self.length(length, 4),
            // Write -1 for these fields, as a broker does in an error response, although their schema default is
            // 0.
            Kind::Int(width) if matches!(field.name, "BaseOffset" | "HighWatermark" | "NodeId") => {
                self.frame.put_int(-1, width);
            }
            Kind::Int(width) => self.frame.put_int(field.default().as_i64().unwrap_or(0), width),
            Kind::Bool => self.frame.put_u8(0),
            Kind::Uint16 => self.frame.put_u16(0),
            Kind::Uuid => self.frame.put_u128(0),
            Kind::String => self.length(length, 2),
            Kind::Bytes | Kind::Records => self.length(length, 4),
            Kind::Struct if field.is_nullable(self.version) => self.frame.put_i8(-1),
            Kind::Struct => self.structure(field, &Value::Struct(Vec::new()), &[]),
        }
    }

    fn length(&mut self, length: Option<usize>, width: usize) {
        if !self.is_flexible {
            return self.frame.put_int(length.map_or(-1, |length| length as i64), width);
        }
        let mut rest = length.map_or(0, |length| length + 1);
        while rest >= 0x80 {
            self.frame.put_u8(rest as u8 | 0x80);
            rest >>= 7;
        }
        self.frame.put_u8(rest as u8);
    }

    fn no_tagged_fields(&mut self) {
        if self.is_flexible {
            self.frame.put_u8(0);
        }
    }
}

/// Returns the request's value for a response field that must echo it, such as a topic name or partition index.
/// Returns `None` for other fields.
fn echoed<'a>(field: &Field, request: &Value<'a>) -> Option<&'a [u8]> {
    match field.name {
        "Name" | "Topic" | "TopicId" | "Index" | "GroupId" => request.scalar(field.name),
        "PartitionIndex" => request.scalar(field.name).or(request.scalar("Partition")).or(request.bytes()),
        "Key" => request.bytes(),
        _ => None,
    }
}
