//! Queries partition offsets, and reads the committed records of an individual replica.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use crc_fast::CrcAlgorithm::Crc64Nvme;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest};

use super::committed::{Committed, READ_COMMITTED};
use super::topics::name;
use super::{Connection, Operator, OperatorError, REQUEST_TIMEOUT, check_error_code};
use crate::protocol::batch::Record;

const LIST_OFFSETS_VERSION: i16 = 8;

const CONSUMER: BrokerId = BrokerId(-1);
/// Kafka's debugging replica ID. A ListOffsets request with this ID is served by followers as well as by the leader.
const DEBUGGING_CLIENT: BrokerId = BrokerId(-2);

/// A position in a log.
#[derive(Clone, Copy, Debug)]
enum Position {
    Start,
    /// The local log start offset. Earlier records are only in remote storage.
    LocalStart,
    LastStable,
    HighWatermark,
    End,
}

/// A partition's offsets on its leader.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PartitionOffsets {
    pub(crate) leader: i32,
    pub(crate) start: i64,
    pub(crate) last_stable: i64,
    pub(crate) high_watermark: i64,
    pub(crate) end: i64,
}

/// A committed record, with checksums in place of its key and value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoredRecord {
    pub(crate) offset: i64,
    pub(crate) key: Option<u64>,
    pub(crate) value: Option<u64>,
}

impl StoredRecord {
    fn of(record: &Record<'_>) -> Self {
        let checksum = |bytes| crc_fast::checksum(Crc64Nvme, bytes);
        Self { offset: record.offset, key: record.key.map(checksum), value: record.value.map(checksum) }
    }
}

/// The committed records of one replica.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplicaContents {
    pub(crate) node: i32,
    pub(crate) start: i64,
    /// The local log start offset, where reading began. Remote segments are skipped because all replicas share
    /// them.
    pub(crate) local_start: i64,
    /// The size of the batches that were read.
    pub(crate) bytes: u64,
    /// The records, in offset order.
    pub(crate) records: Vec<StoredRecord>,
}

impl Operator {
    /// The offsets of every partition of `topic`.
    pub(crate) fn partition_offsets(&self, topic: &str) -> anyhow::Result<BTreeMap<i32, PartitionOffsets>> {
        let mut by_leader: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
        for view in self.partitions(topic)?.with_context(|| format!("there is no topic {topic}"))? {
            let leader = view.leader.with_context(|| format!("{topic}-{} has no leader", view.partition))?;
            by_leader.entry(leader).or_default().push(view.partition);
        }

        let mut all = BTreeMap::new();
        for (leader, partitions) in by_leader {
            let mut reader = self.replica_reader(leader)?;
            // Query the log end offset first, so that a concurrent write cannot make the high watermark or last
            // stable offset appear to lag.
            let ends = reader.offsets(topic, &partitions, Position::End)?;
            let high_watermarks = reader.offsets(topic, &partitions, Position::HighWatermark)?;
            let last_stable = reader.offsets(topic, &partitions, Position::LastStable)?;
            let starts = reader.offsets(topic, &partitions, Position::Start)?;
            for partition in partitions {
                let of = |offsets: &BTreeMap<i32, i64>| offset_of(offsets, partition);
                let offsets = PartitionOffsets {
                    leader,
                    start: of(&starts)?,
                    last_stable: of(&last_stable)?,
                    high_watermark: of(&high_watermarks)?,
                    end: of(&ends)?,
                };
                all.insert(partition, offsets);
            }
        }
        Ok(all)
    }

    pub(crate) fn replica_reader(&self, node: i32) -> Result<ReplicaReader, OperatorError> {
        Ok(ReplicaReader { node, connection: Connection::open(self.address(node)?, REQUEST_TIMEOUT)? })
    }
}

/// Reads committed records from one broker's replicas, including followers, using follower fetching (KIP-392). It
/// sends Fetch requests directly, because librdkafka cannot be told which replica to read.
pub(crate) struct ReplicaReader {
    node: i32,
    connection: Connection,
}

impl ReplicaReader {
    /// Returns this replica's last stable offset. It is read with a Fetch request, because a follower reports it in
    /// no other response.
    pub(crate) fn last_stable(&mut self, topic: &str, partition: i32) -> anyhow::Result<i64> {
        let end = offset_of(&self.offsets(topic, &[partition], Position::End)?, partition)?;
        Ok(self.fetch(topic, partition, end)?.last_stable_offset)
    }

    /// Reads the replica up to its last stable offset.
    pub(crate) fn contents(&mut self, topic: &str, partition: i32) -> anyhow::Result<ReplicaContents> {
        let start = offset_of(&self.offsets(topic, &[partition], Position::Start)?, partition)?;
        let local_start = offset_of(&self.offsets(topic, &[partition], Position::LocalStart)?, partition)?;
        Ok(ReplicaContents { start, ..self.read_from(topic, partition, local_start.max(start))? })
    }

    /// Whether the replica has a committed record at `offset` or later.
    pub(crate) fn has_records_from(
        &mut self,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> anyhow::Result<bool> {
        let start = offset_of(&self.offsets(topic, &[partition], Position::Start)?, partition)?;
        Ok(!self.read_from(topic, partition, offset.max(start))?.records.is_empty())
    }

    fn read_from(&mut self, topic: &str, partition: i32, from: i64) -> anyhow::Result<ReplicaContents> {
        let mut contents = ReplicaContents { node: self.node, local_start: from, ..Default::default() };
        let mut next = from;
        loop {
            let fetched = self.fetch(topic, partition, next)?;
            let committed = Committed::read(&fetched, next, |record| Ok(StoredRecord::of(record)))?;
            contents.records.extend(committed.records);
            contents.bytes += committed.bytes;

            let reached = committed.next_offset;
            if reached >= fetched.last_stable_offset {
                return Ok(contents);
            }
            ensure!(
                reached > next,
                "node {} returns nothing of {topic}-{partition} at offset {next}",
                self.node
            );
            next = reached;
        }
    }

    fn fetch(&mut self, topic: &str, partition: i32, offset: i64) -> anyhow::Result<PartitionData> {
        let response = self.connection.fetch_committed(topic, partition, offset)?;

        let operation = || format!("fetching {topic}-{partition} at offset {offset} from node {}", self.node);
        check_error_code(operation, response.error_code, None)?;
        let fetched = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let fetched = fetched.with_context(|| format!("{} returned no partition", operation()))?;
        check_error_code(operation, fetched.error_code, None)?;
        Ok(fetched)
    }

    fn offsets(
        &mut self,
        topic: &str,
        partitions: &[i32],
        position: Position,
    ) -> Result<BTreeMap<i32, i64>, OperatorError> {
        let (client, isolation_level, timestamp) = match position {
            Position::Start => (DEBUGGING_CLIENT, 0, -2),
            Position::LocalStart => (DEBUGGING_CLIENT, 0, -4),
            Position::LastStable => (CONSUMER, READ_COMMITTED, -1),
            Position::HighWatermark => (CONSUMER, 0, -1),
            Position::End => (DEBUGGING_CLIENT, 0, -1),
        };
        let wanted = partitions.iter().map(|index| {
            ListOffsetsPartition::default().with_partition_index(*index).with_timestamp(timestamp)
        });
        let wanted = ListOffsetsTopic::default().with_name(name(topic)).with_partitions(wanted.collect());
        let request = ListOffsetsRequest::default()
            .with_replica_id(client)
            .with_isolation_level(isolation_level)
            .with_topics(vec![wanted]);
        let response = self.connection.call(&request, LIST_OFFSETS_VERSION)?;

        let mut offsets = BTreeMap::new();
        for found in response.topics.into_iter().flat_map(|topic| topic.partitions) {
            let index = found.partition_index;
            let operation = || format!("listing the offsets of {topic}-{index} on node {}", self.node);
            check_error_code(operation, found.error_code, None)?;
            offsets.insert(index, found.offset);
        }
        Ok(offsets)
    }
}

fn offset_of(offsets: &BTreeMap<i32, i64>, partition: i32) -> anyhow::Result<i64> {
    offsets
        .get(&partition)
        .copied()
        .with_context(|| format!("no offset of partition {partition} was returned"))
}
