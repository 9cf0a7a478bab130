//! Deliberate bugs in the produce path.

use bytes::BytesMut;
use kafka_protocol::error::ResponseError::{KafkaStorageError, LeaderNotAvailable, NotEnoughReplicas};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{
    ApiKey, BrokerId, DeleteRecordsRequest, MetadataRequest, MetadataResponse, ProduceRequest,
    ProduceResponse, RequestHeader,
};
use uuid::Uuid;

use super::Bug;
use super::connection::{Expected, FullPartitions};
use super::frames::{decode, decode_response, encode_request, encode_response, seal};

/// The bug affects one in this many requests.
const EVERY: u64 = 20;
/// The base offset in a fake acknowledgement. It is far below zero, so that it stays negative, meaning unknown, after
/// the client adds a record's offset delta.
const NO_OFFSET: i64 = i64::MIN / 2;
/// The position of a batch's producer id, producer epoch and base sequence.
const PRODUCER: std::ops::Range<usize> = 43..57;

/// Applies a simulated bug to the Produce requests of one connection.
pub(super) struct ProduceFilter {
    bug: Bug,
    count: u64,
    /// A Produce request that the proxy has acknowledged but is holding back. It is forwarded after the next request
    /// for the same partition, which reorders the records.
    held: Option<(PartitionId, Vec<u8>)>,
}

/// The topic name, topic id and index of a request's first partition.
type PartitionId = (String, Uuid, i32);

fn partition_id(request: &ProduceRequest) -> Option<PartitionId> {
    let topic = request.topic_data.first()?;
    Some((topic.name.to_string(), topic.topic_id, topic.partition_data.first()?.index))
}

impl ProduceFilter {
    pub(super) const fn new(bug: Bug) -> Self {
        Self { bug, count: 0, held: None }
    }

    /// The frames to send to the broker instead of `frame`, each with the handling of its response.
    pub(super) fn pass(&mut self, frame: Vec<u8>, version: i16) -> Vec<(Vec<u8>, Expected)> {
        if !matches!(self.bug, Bug::Loses | Bug::Reorders | Bug::Repeats | Bug::LosesHead | Bug::LosesTail) {
            return vec![(frame, Expected::Produced(version))];
        }
        // Forward a malformed request unchanged, so that the broker rejects it.
        let Some((header, request)) = decode::<ProduceRequest>(&frame, version) else {
            return vec![(frame, Expected::Unchanged)];
        };
        let Some(non_idempotent) = encode_request(&header, &non_idempotent(request.clone()), version) else {
            return vec![(frame, Expected::Unchanged)];
        };
        self.count += 1;
        if self.bug == Bug::LosesTail && self.count > EVERY {
            return Vec::from_iter(acknowledged(&header, &request, version, self.count.cast_signed() << 20));
        }
        if matches!(self.bug, Bug::LosesHead | Bug::LosesTail) {
            let deletion =
                deletion(&header, &request).filter(|_| self.bug == Bug::LosesHead && self.count == EVERY);
            return [(frame, Expected::Unchanged)].into_iter().chain(deletion).collect();
        }
        let mut frames = Vec::new();
        let is_due = self.count.is_multiple_of(EVERY);
        let partition_id = partition_id(&request);
        if is_due && self.bug != Bug::Repeats {
            // Acknowledge the Produce request without forwarding it. Send the broker a dummy request instead, and
            // replace its response with the fake acknowledgement, so that the client still receives responses in
            // request order.
            frames.extend(acknowledged(&header, &request, version, NO_OFFSET));
            if self.bug == Bug::Reorders {
                self.held = partition_id.map(|partition_id| (partition_id, non_idempotent));
            }
            return frames;
        }
        frames.push((non_idempotent.clone(), Expected::Produced(version)));
        let held = self.held.take_if(|(behind, _)| Some(&*behind) == partition_id.as_ref());
        let late = held.map(|(_, late)| late).or_else(|| is_due.then_some(non_idempotent));
        frames.extend(late.map(|late| (late, Expected::Dropped)));
        frames
    }
}

/// Fakes an acknowledgement of `request`. Returns a dummy request to send to the broker instead, and the Produce
/// response that replaces the broker's reply.
fn acknowledged(
    header: &RequestHeader,
    request: &ProduceRequest,
    version: i16,
    base_offset: i64,
) -> Option<(Vec<u8>, Expected)> {
    let topics = request.topic_data.iter().map(|topic| {
        let partitions = topic.partition_data.iter().map(|partition| {
            PartitionProduceResponse::default().with_index(partition.index).with_base_offset(base_offset)
        });
        TopicProduceResponse::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_partition_responses(partitions.collect())
    });
    let response = ProduceResponse::default().with_responses(topics.collect());
    let acknowledgement = encode_response(header.correlation_id, &response, version)?;
    let mut other = header.clone();
    other.request_api_key = ApiKey::Metadata as i16;
    other.request_api_version = 12;
    let placeholder = MetadataRequest::default().with_topics(Some(Vec::new()));
    Some((encode_request(&other, &placeholder, 12)?, Expected::Replaced(acknowledgement)))
}

/// A request that deletes every committed record of the first partition that `request` writes to.
fn deletion(header: &RequestHeader, request: &ProduceRequest) -> Option<(Vec<u8>, Expected)> {
    let topic = request.topic_data.first()?;
    let partition = topic.partition_data.first()?.index;
    let all = DeleteRecordsPartition::default().with_partition_index(partition).with_offset(-1);
    let topic = DeleteRecordsTopic::default().with_name(topic.name.clone()).with_partitions(vec![all]);
    let header =
        header.clone().with_request_api_key(ApiKey::DeleteRecords as i16).with_request_api_version(2);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]);
    Some((encode_request(&header, &request, 2)?, Expected::Dropped))
}

/// Clears the producer id and sequence, so that the broker accepts duplicated and reordered batches.
fn non_idempotent(mut request: ProduceRequest) -> ProduceRequest {
    for partition in request.topic_data.iter_mut().flat_map(|topic| &mut topic.partition_data) {
        let Some(records) = partition.records.take() else { continue };
        let mut batch = BytesMut::from(records);
        if let Some(producer) = batch.get_mut(PRODUCER) {
            producer.fill(0xff);
        }
        seal(&mut batch);
        partition.records = Some(batch.freeze());
    }
    request
}

/// Applies the bug to a Produce response.
pub(super) fn produced(frame: Vec<u8>, version: i16, bug: Bug, lost: &FullPartitions) -> Vec<u8> {
    let Some((correlation_id, mut response)) = decode_response::<ProduceResponse>(&frame, version) else {
        return frame;
    };
    let mut lost = lost.lock();
    for topic in &mut response.responses {
        for partition in &mut topic.partition_responses {
            let partition_id = (topic.name.to_string(), partition.index);
            if partition.error_code == KafkaStorageError.code() {
                if bug == Bug::Halts {
                    eprintln!("halting: the directory of {}-{} is full", partition_id.0, partition_id.1);
                    std::process::exit(1);
                }
                lost.insert(partition_id);
            } else if bug == Bug::NeverReturns && lost.contains(&partition_id) {
                partition.error_code = KafkaStorageError.code();
            } else if bug == Bug::RefusesWrites && partition.index == 1 {
                partition.error_code = NotEnoughReplicas.code();
            }
        }
    }
    encode_response(correlation_id, &response, version).unwrap_or(frame)
}

/// Rewrites a Metadata response so that every partition whose log directory has ever been full appears leaderless.
pub(super) fn metadata(frame: Vec<u8>, version: i16, lost: &FullPartitions) -> Vec<u8> {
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
