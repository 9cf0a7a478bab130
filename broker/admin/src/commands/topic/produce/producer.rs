//! A minimal idempotent producer. Idempotence keeps retries from writing duplicate records.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest};
use wire::batch::{BatchBuilder, Compression, Record};
use wire::ids::{Offset, ProducerEpoch, ProducerId, TopicPartition};

use crate::client::{Admin, Error, Peer, Results, Route, by_topic, check, topic_name};

/// The last Produce version that identifies topics by name instead of by id.
const PRODUCE_VERSION: i16 = 12;
const ALL_REPLICAS: i16 = -1;

pub(super) struct Producer<'a> {
    admin: &'a Admin,
    id: ProducerId,
    epoch: ProducerEpoch,
    compression: Compression,
    sequences: HashMap<TopicPartition, i32>,
}

impl<'a> Producer<'a> {
    pub(super) async fn start(admin: &'a Admin, compression: Compression) -> Result<Self, Error> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(None)
            .with_transaction_timeout_ms(i32::MAX);
        let response = admin
            .call(Route::Any, request, |response| check(response.error_code, None).map(|()| response))
            .await?;
        Ok(Self {
            admin,
            id: ProducerId(response.producer_id.0),
            epoch: ProducerEpoch(response.producer_epoch),
            compression,
            sequences: HashMap::new(),
        })
    }

    /// Sends one batch to each partition, and returns the number of records written to each. The producer must not be
    /// reused after an error, because the failed partition's next sequence number is unknown.
    pub(super) async fn send(
        &mut self,
        records: BTreeMap<TopicPartition, Vec<Record>>,
    ) -> Results<TopicPartition, usize> {
        let counts: Vec<_> = records.values().map(Vec::len).collect();
        let batches: BTreeMap<_, _> =
            records.into_iter().map(|(name, records)| (name.clone(), self.batch(name, records))).collect();

        let entry = |name: &TopicPartition| {
            PartitionProduceData::default()
                .with_index(name.partition)
                .with_records(batches.get(name).cloned())
        };
        let send = async |peer: &Peer, partitions: &[TopicPartition]| {
            let topics = by_topic(partitions, entry).map(|(name, data)| {
                TopicProduceData::default().with_name(topic_name(name)).with_partition_data(data)
            });
            let request = ProduceRequest::default()
                .with_acks(ALL_REPLICAS)
                .with_timeout_ms(self.admin.broker_timeout_ms())
                .with_topic_data(topics.collect());
            let response = peer.call_up_to(request, PRODUCE_VERSION).await?;

            let results = response.responses.iter().flat_map(|topic| {
                topic.partition_responses.iter().map(|result| {
                    let first_error =
                        result.record_errors.first().and_then(|it| it.batch_index_error_message.as_deref());
                    let checked =
                        match check(result.error_code, first_error.or(result.error_message.as_deref())) {
                            Err(error) if error.code() == Some(ResponseError::DuplicateSequenceNumber) => {
                                Ok(())
                            }
                            checked => checked,
                        };
                    (TopicPartition::new(&*topic.name.0, result.index), checked)
                })
            });
            Ok(results.collect())
        };

        let results =
            self.admin.call_each(batches.keys().cloned(), |name| Route::Leader(name.clone()), send).await;
        results
            .into_iter()
            .zip(counts)
            .map(|((name, result), count)| (name, result.map(|()| count)))
            .collect()
    }

    fn batch(&mut self, partition: TopicPartition, records: Vec<Record>) -> Bytes {
        let sequence = self.sequences.entry(partition).or_default();
        let mut builder = BatchBuilder::new(Offset(0))
            .compression(self.compression)
            .producer(self.id, self.epoch, *sequence);
        for (record, offset) in records.into_iter().zip(0..) {
            builder.append_record(&Record { offset: Offset(offset), ..record });
        }

        // Sequence numbers wrap to 0 after `i32::MAX`.
        *sequence = sequence.wrapping_add(builder.record_count()) & i32::MAX;
        builder.build()
    }
}
