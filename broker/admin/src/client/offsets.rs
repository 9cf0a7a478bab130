//! Looks up the start and end offsets of partitions, and offsets by timestamp.

use std::collections::BTreeMap;
use std::ops::Range;

use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{DeleteRecordsRequest, FetchRequest};
use wire::batch::Batches;
use wire::ids::{BrokerId, TopicPartition};
use wire::messages::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};

use super::{Admin, Error, Peer, Results, Route, by_topic, check, topic_name};

/// The last Fetch version that identifies topics by name instead of by id.
pub(crate) const FETCH_VERSION: i16 = 12;

/// The replica id of a request that sees a replica's whole log.
const DEBUGGING_REPLICA: BrokerId = BrokerId(-2);

/// The isolation level, which decides whether records of open and aborted transactions are visible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Isolation {
    ReadUncommitted = 0,
    ReadCommitted = 1,
}

/// Selects which offset a `ListOffsets` request looks up.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Lookup {
    Start,
    /// The first offset on the leader's disk. Earlier records are in remote storage.
    LocalStart,
    End(Isolation),
    /// The end of the leader's log. It is beyond the high watermark while records are not yet replicated.
    LogEnd,
    /// The first record at or after this timestamp, in milliseconds. The offset is -1 if there is no such record.
    Time(i64),
}

impl Admin {
    pub(crate) async fn list_offsets(
        &self,
        partitions: impl IntoIterator<Item = TopicPartition>,
        lookup: Lookup,
    ) -> Results<TopicPartition, i64> {
        let (timestamp, isolation) = match lookup {
            Lookup::Start => (-2, Isolation::ReadUncommitted),
            Lookup::LocalStart => (-4, Isolation::ReadUncommitted),
            Lookup::End(isolation) => (-1, isolation),
            Lookup::LogEnd => (-1, Isolation::ReadUncommitted),
            // Clamp to 0, because ListOffsets treats negative timestamps as sentinels such as earliest and latest.
            Lookup::Time(time_ms) => (time_ms.max(0), Isolation::ReadUncommitted),
        };
        let entry = |name: &TopicPartition| ListOffsetsPartition {
            partition_index: name.partition,
            timestamp,
            ..ListOffsetsPartition::default()
        };
        let send = async |peer: &Peer, partitions: &[TopicPartition]| {
            let topics = by_topic(partitions, entry)
                .map(|(name, partitions)| ListOffsetsTopic { name: name.into(), partitions });
            let request = ListOffsetsRequest {
                replica_id: if matches!(lookup, Lookup::LogEnd) { DEBUGGING_REPLICA } else { BrokerId::NONE },
                isolation_level: isolation as i8,
                topics: topics.collect(),
                timeout_ms: self.broker_timeout_ms(),
            };
            let response = peer.call(request).await?;

            let results = response.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|found| {
                    let name = TopicPartition { topic: topic.name.clone(), partition: found.partition_index };
                    (name, check(found.error_code, None).map(|()| found.offset.0))
                })
            });
            Ok(results.collect())
        };
        self.call_each(partitions, |name| Route::Leader(name.clone()), send).await
    }

    /// Fetches each partition's readable offset range: from the log start offset to the end offset for
    /// `isolation`.
    pub(crate) async fn bounds(
        &self,
        partitions: impl IntoIterator<Item = TopicPartition>,
        isolation: Isolation,
    ) -> Results<TopicPartition, Range<i64>> {
        let starts = self.list_offsets(partitions, Lookup::Start).await;
        let found = starts.iter().filter(|(_, start)| start.is_ok()).map(|(name, _)| name.clone());
        let mut ends = self.list_offsets(found, Lookup::End(isolation)).await;

        let bounds = starts.into_iter().map(|(name, start)| {
            let end = ends.remove(&name).unwrap_or(Err(Error::Omitted));
            (name, start.and_then(|start| Ok(start..end?.max(start))))
        });
        bounds.collect()
    }

    /// Whether the batch that has each offset, or else the next batch, has timestamps.
    pub(crate) async fn have_timestamps(
        &self,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Results<TopicPartition, bool> {
        // One partition at a time, because only a response's first partition may exceed the size limit.
        let send = async |peer: &Peer, partitions: &[TopicPartition]| {
            let mut results = Vec::new();
            for (name, offset) in partitions.iter().filter_map(|name| offsets.get_key_value(name)) {
                let partition =
                    FetchPartition::default().with_partition(name.partition).with_fetch_offset(*offset);
                let topic = FetchTopic::default()
                    .with_topic(topic_name(name.topic.as_str()))
                    .with_partitions(vec![partition.with_partition_max_bytes(1)]);
                let request = FetchRequest::default().with_max_bytes(1).with_topics(vec![topic]);
                let response = peer.call_up_to(request, FETCH_VERSION).await?;
                check(response.error_code, None)?;
                for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
                    let first = Batches::new(data.records.unwrap_or_default()).next().and_then(Result::ok);
                    let has_timestamps = first.is_none_or(|batch| batch.header.max_timestamp_ms >= 0);
                    results.push((name.clone(), check(data.error_code, None).map(|()| has_timestamps)));
                }
            }
            Ok(results)
        };
        self.call_each(offsets.keys().cloned(), |name| Route::Leader(name.clone()), send).await
    }

    /// Deletes the records before each offset, and returns the new start offsets.
    pub(crate) async fn delete_records(
        &self,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Results<TopicPartition, i64> {
        assert!(
            offsets.values().all(|offset| *offset >= 0),
            "-1 would delete records that no preview showed"
        );
        let entry = |name: &TopicPartition| {
            DeleteRecordsPartition::default()
                .with_partition_index(name.partition)
                .with_offset(offsets.get(name).copied().unwrap_or_default())
        };
        let send = async |peer: &Peer, partitions: &[TopicPartition]| {
            let topics = by_topic(partitions, entry).map(|(name, partitions)| {
                DeleteRecordsTopic::default().with_name(topic_name(name)).with_partitions(partitions)
            });
            let request = DeleteRecordsRequest::default()
                .with_topics(topics.collect())
                .with_timeout_ms(self.broker_timeout_ms());
            let response = peer.call(request).await?;

            let results = response.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|result| {
                    let name = TopicPartition::new(&*topic.name.0, result.partition_index);
                    (name, check(result.error_code, None).map(|()| result.low_watermark))
                })
            });
            Ok(results.collect())
        };
        self.call_each(offsets.keys().cloned(), |name| Route::Leader(name.clone()), send).await
    }
}
