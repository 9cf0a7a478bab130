//! The raw client: a minimal Kafka client that uses almost no CPU, so that the broker is the bottleneck. It sends the
//! same pre-encoded batches repeatedly, and does not decode the records that it fetches.

mod batch;
mod consumer;
mod producer;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{ListOffsetsRequest, MetadataRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

pub(super) use batch::Shape;
pub(super) use consumer::Consumer;
pub(super) use producer::Producer;

use super::{PARTITIONS, in_parallel};
use crate::protocol::{Connection, Endpoint};

const TIMEOUT: Duration = Duration::from_secs(60);

/// A Produce version that both Kafka and Plimsoll support, and that identifies topics by name.
pub(super) const PRODUCE_VERSION: i16 = 12;

/// The settings for a set of benchmark producers, each of which writes to its own share of a topic's partitions.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub(super) shape: Shape,
    pub(super) connections: usize,
    /// The maximum number of in-flight requests per connection.
    pub(super) in_flight: usize,
    pub(super) is_idempotent: bool,
}

impl Load {
    /// One connection with 8 requests in flight.
    pub(super) const fn single(shape: Shape) -> Self {
        Self { shape, connections: 1, in_flight: 8, is_idempotent: false }
    }

    /// Three idempotent producers with 5 requests in flight, as Java's producer has by default.
    pub(super) const fn idempotent(shape: Shape) -> Self {
        Self { shape, connections: 3, in_flight: 5, is_idempotent: true }
    }

    pub(super) fn open(&self, broker: &Endpoint, topic: &str) -> anyhow::Result<Vec<Producer>> {
        let open = |first| {
            let partitions = (first..PARTITIONS).step_by(self.connections);
            Producer::open(broker, topic, partitions.map(|index| (index, self.shape)), self.is_idempotent)
        };
        (0..).take(self.connections).map(open).collect()
    }

    /// Produces about `bytes` bytes of record values, and returns the exact byte count.
    pub(super) fn write(&self, producers: Vec<Producer>, bytes: u64) -> anyhow::Result<u64> {
        let round_bytes = self.shape.value_bytes() * self.connections as u64;
        let requests = bytes.div_ceil(round_bytes.max(1));
        in_parallel(producers, |mut producer| producer.run(requests, self.in_flight))?;
        Ok(requests * round_bytes)
    }

    /// Connects the producers and writes about `bytes` of record values to `topic`. Returns the exact byte count.
    pub(super) fn fill(&self, broker: SocketAddr, topic: &str, bytes: u64) -> anyhow::Result<u64> {
        self.write(self.open(&broker.into(), topic)?, bytes)
    }
}

/// Consumes a topic to its end. Returns the total size of the batches and the elapsed time.
pub(super) fn consume(broker: &Endpoint, topic: &str) -> anyhow::Result<(u64, Duration)> {
    let mut consumer = Consumer::open(broker, topic, PARTITIONS)?;
    let started = Instant::now();
    Ok((consumer.read_to_end()?, started.elapsed()))
}

/// A partition's high watermark, from its leader.
pub(super) fn end_offset(leader: SocketAddr, topic: &str, partition: i32) -> anyhow::Result<i64> {
    let latest = ListOffsetsPartition::default().with_partition_index(partition).with_timestamp(-1);
    let topic = ListOffsetsTopic::default().with_name(name(topic)).with_partitions(vec![latest]);
    let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
    let response = Connection::open(leader, TIMEOUT)?.call(&request, 7)?;
    let found = response.topics.iter().flat_map(|topic| &topic.partitions).next().context("no partition")?;
    ensure!(found.error_code == 0, "ListOffsets was refused with code {}", found.error_code);
    Ok(found.offset)
}

/// The time until `broker` responds to a metadata request.
pub(super) fn time_to_first_response(broker: SocketAddr) -> anyhow::Result<Duration> {
    let request = MetadataRequest::default().with_topics(Some(Vec::new()));
    let started = Instant::now();
    loop {
        match Connection::open(broker, TIMEOUT).and_then(|mut connection| connection.call(&request, 12)) {
            Ok(response) if !response.brokers.is_empty() => return Ok(started.elapsed()),
            Err(error) if started.elapsed() > TIMEOUT => return Err(error.into()),
            Ok(_) if started.elapsed() > TIMEOUT => anyhow::bail!("Metadata lists no broker"),
            _ => std::thread::sleep(Duration::from_millis(1)),
        }
    }
}

fn name(topic: &str) -> TopicName {
    TopicName(StrBytes::from_string(topic.to_owned()))
}
