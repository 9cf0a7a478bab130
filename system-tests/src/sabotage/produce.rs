//! Deliberate bugs in the produce path.

use bytes::{Buf as _, Bytes, BytesMut};
use crc_fast::CrcAlgorithm::Crc32Iscsi;
use kafka_protocol::error::ResponseError::{KafkaStorageError, LeaderNotAvailable};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{
    ApiKey, BrokerId, MetadataRequest, MetadataResponse, ProduceRequest, ProduceResponse, RequestHeader,
    ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, encode_request_header_into_buffer};
use uuid::Uuid;

use super::Sabotage;
use super::connection::{Expected, Lost};

/// One request of so many meets the fault.
const EVERY: u64 = 20;
/// Far below zero, so that none of a batch's records seems to have an offset.
const NO_OFFSET: i64 = i64::MIN / 2;
/// Where a batch's checksum, and what it is of, begin.
const CHECKSUM_AT: usize = 17;
const CHECKED_FROM: usize = 21;
/// Where a batch names its producer, the producer's epoch and its first sequence.
const PRODUCER: std::ops::Range<usize> = 43..57;

/// The produce requests of one connection.
pub(super) struct Producing {
    sabotage: Sabotage,
    count: u64,
    /// A request that was answered and is still to be written, behind the next one for the same partition.
    held: Option<(Place, Vec<u8>)>,
}

/// The topic, by name or id, and the partition that a request begins with.
type Place = (String, Uuid, i32);

fn place(request: &ProduceRequest) -> Option<Place> {
    let topic = request.topic_data.first()?;
    Some((topic.name.to_string(), topic.topic_id, topic.partition_data.first()?.index))
}

impl Producing {
    pub(super) const fn new(sabotage: Sabotage) -> Self {
        Self { sabotage, count: 0, held: None }
    }

    /// The frames to send to the broker in place of `frame`, each with what becomes of its response.
    pub(super) fn pass(&mut self, frame: Vec<u8>, version: i16) -> Vec<(Vec<u8>, Expected)> {
        if !matches!(self.sabotage, Sabotage::Loses | Sabotage::Reorders | Sabotage::Repeats) {
            return vec![(frame, Expected::Produced(version))];
        }
        // A request that cannot be read is the broker's to refuse.
        let Some((header, request)) = decode::<ProduceRequest>(&frame, version) else {
            return vec![(frame, Expected::AsItIs)];
        };
        let Some(anonymous) = encode_request(&header, &anonymous(request.clone()), version) else {
            return vec![(frame, Expected::AsItIs)];
        };
        self.count += 1;
        let mut frames = Vec::new();
        let (is_due, place) = (self.count.is_multiple_of(EVERY), place(&request));
        if is_due && self.sabotage != Sabotage::Repeats {
            // The broker is asked something else, so that responses stay in order.
            frames.extend(acknowledged(&header, &request, version));
            if self.sabotage == Sabotage::Reorders {
                self.held = place.map(|place| (place, anonymous));
            }
            return frames;
        }
        frames.push((anonymous.clone(), Expected::Produced(version)));
        let held = self.held.take_if(|(behind, _)| Some(&*behind) == place.as_ref());
        let late = held.map(|(_, late)| late).or_else(|| is_due.then_some(anonymous));
        frames.extend(late.map(|late| (late, Expected::Unasked)));
        frames
    }
}

/// A harmless request, and a response that acknowledges `request` in place of its own.
fn acknowledged(
    header: &RequestHeader,
    request: &ProduceRequest,
    version: i16,
) -> Option<(Vec<u8>, Expected)> {
    let topics = request.topic_data.iter().map(|topic| {
        let partitions = topic.partition_data.iter().map(|partition| {
            PartitionProduceResponse::default().with_index(partition.index).with_base_offset(NO_OFFSET)
        });
        TopicProduceResponse::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_partition_responses(partitions.collect())
    });
    let response = ProduceResponse::default().with_responses(topics.collect());
    let answer = encode_response(header.correlation_id, &response, version)?;
    let mut other = header.clone();
    (other.request_api_key, other.request_api_version) = (ApiKey::Metadata as i16, 12);
    let question = MetadataRequest::default().with_topics(Some(Vec::new()));
    Some((encode_request(&other, &question, 12)?, Expected::Replaced(answer)))
}

/// The same records of no producer that the broker would know, so that it takes them in any order and number.
fn anonymous(mut request: ProduceRequest) -> ProduceRequest {
    for partition in request.topic_data.iter_mut().flat_map(|topic| &mut topic.partition_data) {
        let Some(records) = partition.records.take() else { continue };
        let mut batch = BytesMut::from(records);
        if let Some(producer) = batch.get_mut(PRODUCER) {
            producer.fill(0xff);
        }
        let sum = crc_fast::checksum(Crc32Iscsi, batch.get(CHECKED_FROM..).unwrap_or_default());
        if let Some(place) = batch.get_mut(CHECKSUM_AT..CHECKED_FROM) {
            place.copy_from_slice(&u32::try_from(sum).unwrap_or(0).to_be_bytes());
        }
        partition.records = Some(batch.freeze());
    }
    request
}

/// The broker's answer to a produce request, as the fault wants it.
pub(super) fn produced(frame: Vec<u8>, version: i16, sabotage: Sabotage, lost: &Lost) -> Vec<u8> {
    let Some((correlation_id, mut response)) = decode_response::<ProduceResponse>(&frame, version) else {
        return frame;
    };
    let mut lost = lost.lock();
    for topic in &mut response.responses {
        for partition in &mut topic.partition_responses {
            let place = (topic.name.to_string(), partition.index);
            if partition.error_code == KafkaStorageError.code() {
                if sabotage == Sabotage::Halts {
                    eprintln!("halting: the directory of {}-{} is full", place.0, place.1);
                    std::process::exit(1);
                }
                lost.insert(place);
            } else if sabotage == Sabotage::NeverReturns && lost.contains(&place) {
                partition.error_code = KafkaStorageError.code();
            }
        }
    }
    encode_response(correlation_id, &response, version).unwrap_or(frame)
}

/// The broker's metadata, without leaders for what was once lost.
pub(super) fn metadata(frame: Vec<u8>, version: i16, lost: &Lost) -> Vec<u8> {
    let Some((correlation_id, mut response)) = decode_response::<MetadataResponse>(&frame, version) else {
        return frame;
    };
    let lost = lost.lock();
    for topic in &mut response.topics {
        let name = topic.name.clone().unwrap_or_default().to_string();
        let partitions = topic.partitions.iter_mut();
        for partition in partitions.filter(|found| lost.contains(&(name.clone(), found.partition_index))) {
            partition.error_code = LeaderNotAvailable.code();
            partition.leader_id = BrokerId(-1);
            partition.isr_nodes.clear();
        }
    }
    encode_response(correlation_id, &response, version).unwrap_or(frame)
}

fn decode<R: Decodable + HeaderVersion>(frame: &[u8], version: i16) -> Option<(RequestHeader, R)> {
    let mut bytes = Bytes::copy_from_slice(frame);
    let header = RequestHeader::decode(&mut bytes, R::header_version(version)).ok()?;
    let request = R::decode(&mut bytes, version).ok()?;
    (!bytes.has_remaining()).then_some((header, request))
}

fn decode_response<R: Decodable + HeaderVersion>(frame: &[u8], version: i16) -> Option<(i32, R)> {
    let mut bytes = Bytes::copy_from_slice(frame);
    let header = ResponseHeader::decode(&mut bytes, R::header_version(version)).ok()?;
    Some((header.correlation_id, R::decode(&mut bytes, version).ok()?))
}

fn encode_request<R: Encodable>(header: &RequestHeader, request: &R, version: i16) -> Option<Vec<u8>> {
    let mut frame = BytesMut::new();
    encode_request_header_into_buffer(&mut frame, header).ok()?;
    request.encode(&mut frame, version).ok()?;
    Some(frame.to_vec())
}

fn encode_response<R: Encodable + HeaderVersion>(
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
