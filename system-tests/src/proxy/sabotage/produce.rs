//! Deliberate bugs in the produce path.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::BytesMut;
use kafka_protocol::error::ResponseError::{KafkaStorageError, LeaderNotAvailable, NotEnoughReplicas};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{
    ApiKey, BrokerId, DeleteRecordsRequest, MetadataResponse, ProduceRequest, ProduceResponse, RequestHeader,
};
use parking_lot::Mutex;

use super::{Bug, Exchange, Handling, altered};
use crate::protocol::batch::{batches, reverse, set_producer};
use crate::protocol::typed::{decode_request, encode_request, encode_response};

/// The bug affects one in this many requests.
const EVERY: u64 = 20;
/// The base offset in a fake acknowledgement. It is far below zero, so that it stays negative, meaning unknown, after
/// the client adds a record's offset delta.
const NO_OFFSET: i64 = i64::MIN / 2;

/// The partitions whose log directory has been full at some point, as `(topic, partition index)` pairs.
pub(super) type FullPartitions = Arc<Mutex<HashSet<(String, i32)>>>;

/// Applies a simulated bug to the Produce requests of one connection.
pub(super) struct ProduceFilter {
    bug: Bug,
    full: FullPartitions,
    count: u64,
}

impl ProduceFilter {
    pub(super) const fn new(bug: Bug, full: FullPartitions) -> Self {
        Self { bug, full, count: 0 }
    }

    /// The exchanges that take the place of a Produce request.
    pub(super) fn pass(&mut self, frame: Vec<u8>, version: i16) -> Vec<Exchange> {
        // Forward a malformed request unchanged, so that the broker rejects it.
        let Ok((header, request)) = decode_request::<ProduceRequest>(&frame, version) else {
            return vec![Handling::Forward.of(frame)];
        };
        if request.acks == 0 {
            return vec![Handling::ForwardOneWay.of(frame)];
        }
        self.count += 1;
        let changed = match self.bug {
            Bug::Loses | Bug::Repeats => self.disorder(&header, request),
            Bug::Reorders => reversed(&header, request).map(|reversed| vec![reversed]),
            Bug::LosesTail if self.count > EVERY => {
                acknowledged(&header, &request, self.count.cast_signed() << 20).map(|fake| vec![fake])
            }
            Bug::LosesHead if self.count == EVERY => deletion(&header, &request)
                .map(|deletion| vec![Handling::Forward.of(frame.clone()), deletion]),
            _ => None,
        };
        changed.unwrap_or_else(|| vec![produced(version, self.bug, self.full.clone()).of(frame)])
    }

    /// Drops or repeats one in [`EVERY`] requests.
    fn disorder(&self, header: &RequestHeader, request: ProduceRequest) -> Option<Vec<Exchange>> {
        let request = non_idempotent(request);
        let frame = encode_request(header, &request).ok()?;
        let is_due = self.count.is_multiple_of(EVERY);
        if is_due && self.bug == Bug::Loses {
            return Some(vec![acknowledged(header, &request, NO_OFFSET)?]);
        }

        let mut exchanges = vec![Handling::Forward.of(frame.clone())];
        if is_due {
            exchanges.push(Handling::DropResponse.of(frame));
        }
        Some(exchanges)
    }
}

/// Reverses the records of each batch. The client learns no offsets, so that only the order is wrong.
fn reversed(header: &RequestHeader, mut request: ProduceRequest) -> Option<Exchange> {
    for partition in request.topic_data.iter_mut().flat_map(|topic| &mut topic.partition_data) {
        let batch = batches(partition.records.as_ref()?).next()?.ok()?;
        partition.records = Some(reverse(&batch).ok()?.into());
    }
    let without_offsets = altered(header.request_api_version, |response: &mut ProduceResponse| {
        for partition in response.responses.iter_mut().flat_map(|topic| &mut topic.partition_responses) {
            partition.base_offset = NO_OFFSET;
        }
    });
    Some(without_offsets.of(encode_request(header, &request).ok()?))
}

/// Acknowledges `request` without forwarding it.
fn acknowledged(header: &RequestHeader, request: &ProduceRequest, base_offset: i64) -> Option<Exchange> {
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
    let acknowledgement =
        encode_response(header.correlation_id, &response, header.request_api_version).ok()?;
    Some(Handling::Respond(acknowledgement).of(Vec::new()))
}

/// A request that deletes every committed record of the first partition that `request` writes to.
fn deletion(header: &RequestHeader, request: &ProduceRequest) -> Option<Exchange> {
    let topic = request.topic_data.first()?;
    let partition = topic.partition_data.first()?.index;
    let all = DeleteRecordsPartition::default().with_partition_index(partition).with_offset(-1);
    let topic = DeleteRecordsTopic::default().with_name(topic.name.clone()).with_partitions(vec![all]);
    let header =
        header.clone().with_request_api_key(ApiKey::DeleteRecords as i16).with_request_api_version(2);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]);
    Some(Handling::DropResponse.of(encode_request(&header, &request).ok()?))
}

/// Clears the producer id and sequence, so that the broker accepts gaps and duplicated batches.
fn non_idempotent(mut request: ProduceRequest) -> ProduceRequest {
    for partition in request.topic_data.iter_mut().flat_map(|topic| &mut topic.partition_data) {
        let Some(records) = partition.records.take() else { continue };
        let mut batch = BytesMut::from(records);
        set_producer(&mut batch, -1, -1, -1);
        partition.records = Some(batch.freeze());
    }
    request
}

/// Applies the bug to a Produce response.
fn produced(version: i16, bug: Bug, full: FullPartitions) -> Handling {
    altered(version, move |response: &mut ProduceResponse| {
        let mut full = full.lock();
        for topic in &mut response.responses {
            for partition in &mut topic.partition_responses {
                let partition_id = (topic.name.to_string(), partition.index);
                if partition.error_code == KafkaStorageError.code() {
                    if bug == Bug::Halts {
                        eprintln!("halting: the directory of {}-{} is full", partition_id.0, partition_id.1);
                        std::process::exit(1);
                    }
                    full.insert(partition_id);
                } else if bug == Bug::NeverReturns && full.contains(&partition_id) {
                    partition.error_code = KafkaStorageError.code();
                } else if bug == Bug::RefusesWrites && partition.index == 1 {
                    partition.error_code = NotEnoughReplicas.code();
                }
            }
        }
    })
}

/// Rewrites a Metadata response so that every partition whose log directory has ever been full appears leaderless.
pub(super) fn without_leaders(version: i16, full: FullPartitions) -> Handling {
    altered(version, move |response: &mut MetadataResponse| {
        let full = full.lock();
        for topic in &mut response.topics {
            let name = topic.name.clone().unwrap_or_default().to_string();
            let partitions = topic.partitions.iter_mut();
            for partition in partitions.filter(|found| full.contains(&(name.clone(), found.partition_index)))
            {
                partition.error_code = LeaderNotAvailable.code();
                partition.leader_id = BrokerId(-1);
                partition.isr_nodes.clear();
            }
        }
    })
}
