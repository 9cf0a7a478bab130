//! `plimsoll topic produce`

mod input;
mod producer;

use std::collections::{BTreeMap, VecDeque};

use anyhow::Context as _;
use clap::Args;
use serde_json::json;
use wire::batch::{Compression, HEADER_BYTES, Record};
use wire::ids::TopicPartition;

use super::partitioner::partition_of;
use crate::client::{Admin, Resource, Topic, only};
use crate::commands::{arguments, position};
use crate::terminal::{Failures, Output, count};
use input::Input;
use producer::Producer;

const LIMIT_KEY: &str = "max.message.bytes";
/// The maximum number of bytes in one round of Produce requests, summed over all partitions. A single record may
/// exceed it.
const ROUND_BYTES_MAX: usize = 512 << 10;
/// An upper bound on the encoding overhead of one record or one header.
const FRAMING_BYTES: usize = 32;

#[derive(Debug, Args)]
pub struct Produce {
    /// The topic. It is not created.
    #[arg(value_parser = arguments::topic)]
    topic: String,
    /// Write to this partition. Otherwise a key decides as in the Java client, and records without one are spread.
    #[arg(short, long, value_name = "N", value_parser = arguments::index)]
    partition: Option<i32>,
    /// The codec: none, gzip, snappy, lz4 or zstd.
    #[arg(short = 'z', long, default_value = "none", value_name = "CODEC", value_parser = codec)]
    compression: Compression,
    #[command(flatten)]
    input: Input,
}

impl Produce {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        let topic = super::find(admin, &self.topic).await?;
        let mut rounds = Rounds::new(&topic, self.partition, self.round_bytes(admin).await)?;
        let mut producer = Producer::start(admin, self.compression).await.context("getting a producer id")?;
        let mut queue = self.input.spawn();

        let mut failures = Failures::default();
        let mut produced = 0;
        let mut next = queue.recv().await;
        while failures.is_empty() && next.is_some() {
            // Batch only the records that are already queued, so that slow input is sent without delay.
            while let Some(item) =
                next.take_if(|item| item.as_ref().map_or(true, |it| rounds.has_room(&it.record)))
            {
                match item {
                    Ok(queued) => rounds.add(queued.record),
                    Err(error) => failures.add("the rest was not sent", format_args!("{error:#}")),
                }
                next = queue.try_recv().ok();
            }

            produced += failures.keep("", producer.send(rounds.take()).await).into_values().sum::<usize>();
            if next.is_none() && failures.is_empty() {
                next = queue.recv().await;
            }
        }

        let text = format!("Produced {} to {}.", count(produced, "record"), self.topic);
        output.result(&json!({"topic": self.topic, "records": produced}), text)?;
        failures.finish()
    }

    /// Returns the maximum number of bytes for one round of Produce requests, so that no batch exceeds the topic's
    /// `max.message.bytes`. Falls back to `ROUND_BYTES_MAX` if that config cannot be read.
    async fn round_bytes(&self, admin: &Admin) -> usize {
        let configs = only(admin.configs([Resource::Topic(self.topic.clone())], &[LIMIT_KEY]).await);
        let limit = configs.ok().and_then(|mut configs| configs.remove(LIMIT_KEY)?.value?.parse().ok());
        limit.unwrap_or(usize::MAX).saturating_sub(HEADER_BYTES).min(ROUND_BYTES_MAX)
    }
}

/// Accumulates records by partition until they are sent in the next round of Produce requests.
struct Rounds {
    /// The partitions that records may go to.
    partitions: Vec<TopicPartition>,
    /// The indexes in `partitions` that take records without a key in turn, the current one first.
    keyless: VecDeque<usize>,
    bytes_max: usize,
    bytes: usize,
    records: BTreeMap<TopicPartition, Vec<Record>>,
}

impl Rounds {
    fn new(topic: &Topic, partition: Option<i32>, bytes_max: usize) -> anyhow::Result<Self> {
        let partitions = position::select(topic, partition.as_slice())?;
        // As the Java client does, avoid the partitions without a leader, unless there are no others.
        let has_leader =
            |name: &TopicPartition| topic.partition(name.partition).is_some_and(|it| it.leader.is_some());
        let is_any_led = partitions.iter().any(has_leader);
        let usable = partitions.iter().enumerate().filter(|(_, name)| has_leader(name) || !is_any_led);
        let mut keyless = VecDeque::from_iter(usable.map(|(index, _)| index));
        keyless.rotate_left(rand::random_range(0..keyless.len()));
        Ok(Self { partitions, keyless, bytes_max, bytes: 0, records: BTreeMap::new() })
    }

    fn has_room(&self, record: &Record) -> bool {
        self.records.is_empty() || self.bytes + size(record) <= self.bytes_max
    }

    fn add(&mut self, record: Record) {
        let index = record.key.as_ref().map(|key| partition_of(key, self.partitions.len()));
        let Some(partition) = index.or(self.keyless.front().copied()).and_then(|it| self.partitions.get(it))
        else {
            unreachable!("indexes are taken modulo the length")
        };
        self.bytes += size(&record);
        self.records.entry(partition.clone()).or_default().push(record);
    }

    fn take(&mut self) -> BTreeMap<TopicPartition, Vec<Record>> {
        self.keyless.rotate_left(1);
        self.bytes = 0;
        std::mem::take(&mut self.records)
    }
}

fn size(record: &Record) -> usize {
    let length = |field: &Option<bytes::Bytes>| field.as_ref().map_or(0, bytes::Bytes::len);
    let headers =
        record.headers.iter().map(|header| FRAMING_BYTES + header.key.len() + length(&header.value));
    FRAMING_BYTES + length(&record.key) + length(&record.value) + headers.sum::<usize>()
}

fn codec(name: &str) -> anyhow::Result<Compression> {
    let codec = if name == "none" { Some(Compression::None) } else { Compression::from_name(name) };
    codec.context("the codecs are none, gzip, snappy, lz4 and zstd")
}
