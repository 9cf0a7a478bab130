//! The raw consumer, which reads only the headers of the batches that it receives.

use std::collections::BTreeMap;

use anyhow::ensure;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};

use super::batch::whole_batches;
use super::{TIMEOUT, name};
use crate::protocol::{Connection, Endpoint};

const FETCH_VERSION: i16 = 12;
/// The defaults of `max.partition.fetch.bytes` and `fetch.max.bytes`.
const PARTITION_BYTES_MAX: i32 = 1 << 20;
const RESPONSE_BYTES_MAX: i32 = 50 << 20;

/// A minimal consumer that reads a topic from the beginning over one connection. It has one Fetch request in flight,
/// covering all partitions.
pub(in crate::bench) struct Consumer {
    connection: Connection,
    topic: String,
    /// The next offset of each partition.
    pub(in crate::bench) offsets: BTreeMap<i32, i64>,
}

impl Consumer {
    pub(in crate::bench) fn open(broker: &Endpoint, topic: &str, partitions: i32) -> anyhow::Result<Self> {
        let offsets = (0..partitions).map(|partition| (partition, 0)).collect();
        Ok(Self { connection: Connection::open(broker.clone(), TIMEOUT)?, topic: topic.to_owned(), offsets })
    }

    /// Reads to the high watermarks, and returns the size of the batches.
    pub(in crate::bench) fn read_to_end(&mut self) -> anyhow::Result<u64> {
        let mut total = 0;
        loop {
            let (bytes, is_at_end) = self.fetch()?;
            total += bytes;
            if is_at_end {
                return Ok(total);
            }
        }
    }

    /// Fetches once. Returns the size of the whole batches, and whether every partition is read to its end.
    pub(in crate::bench) fn fetch(&mut self) -> anyhow::Result<(u64, bool)> {
        let response = self.connection.call(&self.request(), FETCH_VERSION)?;
        ensure!(response.error_code == 0, "a fetch was refused with code {}", response.error_code);
        let mut total = 0;
        let mut is_at_end = true;
        for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            ensure!(data.error_code == 0, "a fetch was refused with code {}", data.error_code);
            let offset = self.offsets.entry(data.partition_index).or_default();
            if let Some((next, bytes)) = whole_batches(&data.records.unwrap_or_default()) {
                (*offset, total) = (next, total + bytes);
            }
            is_at_end &= *offset >= data.high_watermark;
        }
        Ok((total, is_at_end))
    }

    fn request(&self) -> FetchRequest {
        let partitions = self.offsets.iter().map(|(partition, offset)| {
            FetchPartition::default()
                .with_partition(*partition)
                .with_current_leader_epoch(-1)
                .with_fetch_offset(*offset)
                .with_partition_max_bytes(PARTITION_BYTES_MAX)
        });
        let topic = FetchTopic::default().with_topic(name(&self.topic)).with_partitions(partitions.collect());
        FetchRequest::default()
            .with_max_wait_ms(500)
            .with_min_bytes(1)
            .with_max_bytes(RESPONSE_BYTES_MAX)
            .with_session_epoch(-1)
            .with_topics(vec![topic])
    }
}
