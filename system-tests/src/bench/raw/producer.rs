//! A minimal producer for benchmarks, which cycles through a set of pre-encoded Produce requests.

use std::io::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest};

use super::{PRODUCE_VERSION, Shape, TIMEOUT, name};
use crate::protocol::batch::set_producer;
use crate::protocol::{Connection, Endpoint, typed};
use crate::wait::{self, Probe};

const TIMEOUT_MS: i32 = 30_000;
/// The number of bytes that follow the batch in a Produce request: one empty tagged field list each for the
/// partition, the topic and the request.
const TRAILER_BYTES: usize = 3;

/// One connection that writes to some partitions with `acks=all`, one batch in each request.
pub(in crate::bench) struct Producer {
    connection: Connection,
    requests: Vec<Prepared>,
    producer_id: Option<i64>,
    sent: usize,
    in_flight: usize,
}

struct Prepared {
    frame: Vec<u8>,
    batch_bytes: usize,
    records: i32,
    sequence: i32,
}

impl Producer {
    /// Connects, encodes a Produce request for each entry of `batches`, and sends each request once to check that
    /// its leader is ready.
    pub(in crate::bench) fn open(
        broker: &Endpoint,
        topic: &str,
        batches: impl IntoIterator<Item = (i32, Shape)>,
        is_idempotent: bool,
    ) -> anyhow::Result<Self> {
        let requests = batches.into_iter().map(|(partition, shape)| prepare(topic, partition, shape));
        let requests = requests.collect::<anyhow::Result<Vec<_>>>()?;
        let mut connection = Connection::open(broker.clone(), TIMEOUT)?;
        let producer_id = if is_idempotent { Some(producer_id(&mut connection)?) } else { None };
        let mut producer = Self { connection, requests, producer_id, sent: 0, in_flight: 0 };
        for index in 0..producer.requests.len() {
            // Retry, because a new topic's leaders may not have received its metadata yet.
            wait::until(TIMEOUT, || {
                producer.requests.iter_mut().skip(index).for_each(|request| request.sequence = 0);
                (producer.sent, producer.in_flight) = (index, 0);
                producer.send()?;
                producer.drain_to(0).map(Probe::Ready)
            })?;
        }
        Ok(producer)
    }

    /// Sends the next request.
    pub(in crate::bench) fn send(&mut self) -> anyhow::Result<()> {
        let index = self.sent.checked_rem(self.requests.len());
        let request =
            index.and_then(|index| self.requests.get_mut(index)).context("no partition to write to")?;
        if let Some(producer_id) = self.producer_id {
            let end = request.frame.len() - TRAILER_BYTES;
            let batch = request.frame.get_mut(end - request.batch_bytes..end).unwrap_or_default();
            set_producer(batch, producer_id, 0, request.sequence);
            request.sequence += request.records;
        }
        (self.sent, self.in_flight) = (self.sent + 1, self.in_flight + 1);
        Ok(self.connection.send_encoded(&request.frame)?)
    }

    /// Reads responses until at most `in_flight` requests are outstanding.
    pub(in crate::bench) fn drain_to(&mut self, in_flight: usize) -> anyhow::Result<()> {
        while self.in_flight > in_flight {
            await_acknowledgement(&mut self.connection)?;
            self.in_flight -= 1;
        }
        Ok(())
    }

    /// Sends `requests` requests, `in_flight` at a time, and waits for all of them.
    pub(in crate::bench) fn run(&mut self, requests: u64, in_flight: usize) -> anyhow::Result<()> {
        for _ in 0..requests {
            self.drain_to(in_flight - 1)?;
            self.send()?;
        }
        self.drain_to(0)
    }

    /// Sends one request per `interval` without waiting for responses. Returns the time from each send to its
    /// acknowledgement.
    pub(in crate::bench) fn paced(
        mut self,
        requests: u32,
        interval: Duration,
    ) -> anyhow::Result<Vec<Duration>> {
        let mut writer = self.connection.writer()?;
        let prepared = &self.requests;
        let (sent, sent_at) = std::sync::mpsc::channel();
        std::thread::scope(|scope| {
            let sending = scope.spawn(move || -> std::io::Result<()> {
                let started = Instant::now();
                for (number, request) in (0..requests).zip(prepared.iter().cycle()) {
                    std::thread::sleep((interval * number).saturating_sub(started.elapsed()));
                    let _ = sent.send(Instant::now());
                    writer.write_all(&request.frame)?;
                }
                Ok(())
            });
            let mut latencies = Vec::with_capacity(requests as usize);
            for sent_at in sent_at {
                await_acknowledgement(&mut self.connection)?;
                latencies.push(sent_at.elapsed());
            }
            sending.join().ok().context("a sender panicked")??;
            Ok(latencies)
        })
    }
}

fn prepare(topic: &str, partition: i32, shape: Shape) -> anyhow::Result<Prepared> {
    let batch = shape.encode()?;
    let batch_bytes = batch.len();
    let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch.into()));
    let topic = TopicProduceData::default().with_name(name(topic)).with_partition_data(vec![data]);
    let request =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(TIMEOUT_MS).with_topic_data(vec![topic]);
    Ok(Prepared {
        frame: typed::encode(&request, PRODUCE_VERSION)?,
        batch_bytes,
        records: shape.records.try_into()?,
        sequence: 0,
    })
}

fn await_acknowledgement(connection: &mut Connection) -> anyhow::Result<()> {
    let response = connection.receive::<ProduceRequest>(PRODUCE_VERSION)?;
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    let code = partitions.next().context("a response without a partition")?.error_code;
    ensure!(code == 0, "a batch was refused with code {code}");
    Ok(())
}

fn producer_id(connection: &mut Connection) -> anyhow::Result<i64> {
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    Ok(wait::until(TIMEOUT, || {
        let response = connection.call(&request, 4)?;
        ensure!(response.error_code == 0, "InitProducerId was refused with code {}", response.error_code);
        Ok(Probe::Ready(response.producer_id.0))
    })?)
}
