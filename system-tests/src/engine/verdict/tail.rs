//! Follows the committed records of a topic, as a `read_committed` consumer does.
//!
//! This module sends Fetch requests directly instead of using a consumer library, because the checks need to know
//! exactly how far each partition has been read.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_response::PartitionData;

use crate::clients::operator::{Committed, Connection, Operator, PartitionView};
use crate::clients::{Offsets, Record};
use crate::cluster::Cluster;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Tail {
    topic: String,
    operator: Operator,
    brokers: Vec<(i32, SocketAddr)>,
    /// The next offset to read. A partition that is not listed starts at 0.
    positions: Offsets,
    /// Where the log of each partition started when records had been removed from it before they were read.
    pub(super) skipped_to: Offsets,
    /// The number of offsets that were removed before they were read.
    pub(super) skipped: u64,
    /// The number of offsets within the log that had no record when they were read, as after compaction.
    pub(super) gaps: u64,
}

impl Tail {
    pub(crate) fn new(cluster: &Cluster, topic: &str, positions: Offsets) -> Self {
        let brokers = cluster.nodes().iter().map(|node| (node.id, node.address)).collect();
        Self {
            topic: topic.into(),
            operator: cluster.operator(),
            brokers,
            positions,
            skipped_to: Offsets::new(),
            skipped: 0,
            gaps: 0,
        }
    }

    /// Passes each new record to `consume` once, up to the last stable offsets. If a fetch from one leader fails, the
    /// partitions on other leaders are still read.
    pub(crate) fn read(&mut self, mut consume: impl FnMut(Record)) -> anyhow::Result<()> {
        let mut partitions = self
            .operator
            .partitions(&self.topic)?
            .with_context(|| format!("there is no topic {}", self.topic))?;
        partitions.sort_by_key(|view| view.leader);

        let mut result = Ok(());
        for partitions in partitions.chunk_by(|first, second| first.leader == second.leader) {
            result = result.and(self.read_leader(partitions, &mut consume));
        }
        result.with_context(|| format!("reading {}", self.topic))
    }

    /// Fails unless every record before these offsets has been read.
    pub(crate) fn check_reached(&self, ends: &Offsets) -> anyhow::Result<()> {
        for (partition, end) in ends {
            let position = self.position(*partition);
            ensure!(
                position >= *end,
                "{}-{partition} is committed only up to offset {position} of {end}; a transaction may be open",
                self.topic
            );
        }
        Ok(())
    }

    pub(super) fn position(&self, partition: i32) -> i64 {
        self.positions.get(&partition).copied().unwrap_or(0)
    }

    fn read_leader(
        &mut self,
        partitions: &[PartitionView],
        consume: &mut impl FnMut(Record),
    ) -> anyhow::Result<()> {
        let leader = partitions.first().and_then(|view| view.leader);
        let (_, address) =
            self.brokers.iter().find(|(id, _)| Some(*id) == leader).context("a partition has no leader")?;
        let mut connection = Connection::open(*address, REQUEST_TIMEOUT)?;
        partitions.iter().try_for_each(|view| {
            self.read_partition(&mut connection, view.partition, consume)
                .with_context(|| format!("partition {}", view.partition))
        })
    }

    fn read_partition(
        &mut self,
        connection: &mut Connection,
        partition: i32,
        consume: &mut impl FnMut(Record),
    ) -> anyhow::Result<()> {
        // Read only up to the end offset in the first Fetch response, so that a fast producer cannot keep this loop
        // running forever.
        let mut end = None;
        loop {
            let from = self.position(partition);
            let Some(fetched) = self.fetch(connection, partition, from)? else {
                return self.move_into_range(partition);
            };
            let committed = Committed::read(&fetched, from, |record| {
                Ok(Record {
                    partition: fetched.partition_index,
                    offset: record.offset,
                    timestamp_ms: record.timestamp_ms,
                    key: record.key.map(Vec::from),
                    value: record.value.map(Vec::from),
                    headers: record.headers()?,
                })
            })?;
            let next = committed.next_offset;
            self.gaps += committed.gaps;
            committed.records.into_iter().for_each(&mut *consume);
            self.positions.insert(partition, next);

            if next >= *end.get_or_insert(fetched.last_stable_offset) {
                return Ok(());
            }
            ensure!(next > from, "the leader returns nothing at offset {from}");
        }
    }

    /// Continues at the log's start or end, after records were deleted or lost. It fails, so that the read is repeated.
    fn move_into_range(&mut self, partition: i32) -> anyhow::Result<()> {
        let from = self.position(partition);
        let all = self.operator.partition_offsets(&self.topic)?;
        let offsets = all.get(&partition).context("it has no offsets")?;
        if from < offsets.start {
            self.skipped += offsets.start.abs_diff(from);
            self.skipped_to.insert(partition, offsets.start);
        }
        self.positions.insert(partition, from.min(offsets.end).max(offsets.start));
        bail!("offset {from} is out of range")
    }

    /// `None` if the offset is out of range.
    fn fetch(
        &self,
        connection: &mut Connection,
        partition: i32,
        offset: i64,
    ) -> anyhow::Result<Option<PartitionData>> {
        let response = connection.fetch_committed(&self.topic, partition, offset)?;

        let mut partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
        let fetched = partitions.next().context("the response has no partition")?;
        match ResponseError::try_from_code(fetched.error_code) {
            None => Ok(Some(fetched)),
            Some(ResponseError::OffsetOutOfRange) => Ok(None),
            Some(error) => bail!("the leader responds with {error}"),
        }
    }
}
