//! A client that costs next to nothing, so that the broker is what is measured: it sends one ready-made batch
//! over and over, and looks at no record that it reads.

use std::collections::BTreeMap;
use std::io::{self, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::mpsc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, ensure};
use bytes::{Buf as _, Bytes, BytesMut};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{FetchRequest, ProduceRequest, RequestHeader, ResponseHeader, TopicName};
use kafka_protocol::protocol::{
    Decodable, HeaderVersion, Request, StrBytes, encode_request_header_into_buffer,
};
use kafka_protocol::records::{
    Compression, NO_PARTITION_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, Record,
    RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};

use crate::wait::{self, Probe};

/// Versions that name topics, for both brokers have them.
pub(super) const PRODUCE_VERSION: i16 = 12;
const FETCH_VERSION: i16 = 12;
/// Requests that are sent before the first of them is answered.
const IN_FLIGHT: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(60);
const TIMEOUT_MS: i32 = 30_000;
/// The consumers' default `max.partition.fetch.bytes`.
const PARTITION_BYTES_MAX: i32 = 1 << 20;
const RESPONSE_BYTES_MAX: i32 = 50 << 20;
/// A batch header's bytes up to the last offset's distance from the first.
const BATCH_LENGTH_AT: usize = 8;
const LAST_OFFSET_DELTA_AT: usize = 23;

/// Writes `bytes` bytes as requests of one batch of `batch_records` records, [`IN_FLIGHT`] at a time; how
/// long it took.
pub(super) fn produce(
    broker: SocketAddr,
    topic: &str,
    partitions: i32,
    bytes: u64,
    (batch_records, record_bytes): (usize, usize),
) -> anyhow::Result<Duration> {
    let batch = batch(batch_records, record_bytes)?;
    let requests = (bytes / batch.len() as u64) as usize;
    let frames = produce_frames(topic, partitions, &batch)?;
    let mut connection = Connection::open(broker)?;
    connection.write_first(&frames)?;
    let started = Instant::now();
    for (number, frame) in frames.iter().cycle().take(requests).enumerate() {
        if number >= IN_FLIGHT {
            connection.acknowledged()?;
        }
        connection.send(frame)?;
    }
    for _ in 0..requests.min(IN_FLIGHT) {
        connection.acknowledged()?;
    }
    Ok(started.elapsed())
}

/// Sends single records at a steady pace, whatever the broker does; the time to each acknowledgement.
pub(super) fn paced(
    broker: SocketAddr,
    topic: &str,
    partitions: i32,
    (records, interval): (u32, Duration),
    record_bytes: usize,
) -> anyhow::Result<Vec<Duration>> {
    let frames = produce_frames(topic, partitions, &batch(1, record_bytes)?)?;
    let mut connection = Connection::open(broker)?;
    connection.write_first(&frames)?;
    let mut writer = connection.stream.get_ref().try_clone()?;
    let (sent, sent_at) = mpsc::channel();
    std::thread::scope(|scope| {
        let sending = scope.spawn(move || -> io::Result<()> {
            let started = Instant::now();
            for (number, frame) in (0..records).zip(frames.iter().cycle()) {
                std::thread::sleep((interval * number).saturating_sub(started.elapsed()));
                let _ = sent.send(Instant::now());
                writer.write_all(frame)?;
            }
            Ok(())
        });
        let mut latencies = Vec::with_capacity(records as usize);
        for sent_at in sent_at {
            connection.acknowledged()?;
            latencies.push(sent_at.elapsed());
        }
        sending.join().ok().context("a sender panicked")??;
        Ok(latencies)
    })
}

/// Reads a topic to its end, one fetch of all partitions after the other; the bytes of its batches, and how
/// long it took.
pub(super) fn consume(broker: SocketAddr, topic: &str, partitions: i32) -> anyhow::Result<(u64, Duration)> {
    let mut connection = Connection::open(broker)?;
    let mut next_offsets: BTreeMap<i32, i64> = (0..partitions).map(|partition| (partition, 0)).collect();
    let started = Instant::now();
    let mut bytes = 0;
    while !next_offsets.is_empty() {
        connection.send(&frame(&fetch(topic, &next_offsets), FETCH_VERSION)?)?;
        let response = connection.answer::<FetchRequest>(FETCH_VERSION)?;
        for answer in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            ensure!(answer.error_code == 0, "a fetch was refused with code {}", answer.error_code);
            let records = answer.records.unwrap_or_default();
            bytes += records.len() as u64;
            let next_offset = next_offsets.entry(answer.partition_index).or_default();
            *next_offset = offset_after(&records).unwrap_or(*next_offset);
            if *next_offset >= answer.high_watermark {
                next_offsets.remove(&answer.partition_index);
            }
        }
    }
    Ok((bytes, started.elapsed()))
}

/// The time until `broker` responds to a metadata request.
pub(super) fn first_answer(broker: SocketAddr) -> anyhow::Result<Duration> {
    use kafka_protocol::messages::MetadataRequest;
    const VERSION: i16 = 12;
    let request = frame(&MetadataRequest::default().with_topics(Some(Vec::new())), VERSION)?;
    let started = Instant::now();
    loop {
        let answer = Connection::open(broker).and_then(|mut connection| {
            connection.send(&request)?;
            connection.answer::<MetadataRequest>(VERSION)
        });
        match answer {
            Ok(response) if !response.brokers.is_empty() => return Ok(started.elapsed()),
            Err(error) if started.elapsed() > TIMEOUT => return Err(error),
            _ => std::thread::sleep(Duration::from_millis(1)),
        }
    }
}

/// A connection whose answers come in the order of its requests.
struct Connection {
    /// Buffered, so that a small answer takes one call.
    stream: BufReader<TcpStream>,
    /// Used again for each response.
    answer: BytesMut,
}

impl Connection {
    fn open(broker: SocketAddr) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(broker)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(Self { stream: BufReader::new(stream), answer: BytesMut::new() })
    }

    fn send(&mut self, frame: &[u8]) -> io::Result<()> {
        self.stream.get_mut().write_all(frame)
    }

    fn answer<R: Request<Response: Decodable + HeaderVersion>>(
        &mut self,
        version: i16,
    ) -> anyhow::Result<R::Response> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        self.answer.resize(u32::from_be_bytes(length) as usize, 0);
        self.stream.read_exact(&mut self.answer)?;
        let mut answer = self.answer.split().freeze();
        ResponseHeader::decode(&mut answer, R::Response::header_version(version))?;
        R::Response::decode(&mut answer, version)
    }

    /// Sends each request once, again until it is taken: a new topic's leaders may not know yet that they
    /// lead.
    fn write_first(&mut self, frames: &[Bytes]) -> anyhow::Result<()> {
        for frame in frames {
            wait::until(TIMEOUT, || {
                self.send(frame)?;
                self.acknowledged()?;
                Ok(Probe::Ready(()))
            })?;
        }
        Ok(())
    }

    fn acknowledged(&mut self) -> anyhow::Result<()> {
        let response = self.answer::<ProduceRequest>(PRODUCE_VERSION)?;
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        let code = partitions.next().context("a response without a partition")?.error_code;
        ensure!(code == 0, "a batch was refused with code {code}");
        Ok(())
    }
}

fn frame<R: Request>(request: &R, version: i16) -> anyhow::Result<Bytes> {
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_client_id(Some(StrBytes::from_static_str("bench")));
    let mut frame = BytesMut::zeroed(4);
    encode_request_header_into_buffer(&mut frame, &header)?;
    request.encode(&mut frame, version)?;
    let length = u32::try_from(frame.len() - 4)?;
    frame.iter_mut().zip(length.to_be_bytes()).for_each(|(byte, of_length)| *byte = of_length);
    Ok(frame.freeze())
}

/// A request for each partition, with the same batch.
fn produce_frames(topic: &str, partitions: i32, batch: &Bytes) -> anyhow::Result<Vec<Bytes>> {
    let frame_for = |partition| {
        let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch.clone()));
        let topic = TopicProduceData::default().with_name(name(topic)).with_partition_data(vec![data]);
        let request =
            ProduceRequest::default().with_acks(-1).with_timeout_ms(TIMEOUT_MS).with_topic_data(vec![topic]);
        frame(&request, PRODUCE_VERSION)
    };
    (0..partitions).map(frame_for).collect()
}

fn fetch(topic: &str, next_offsets: &BTreeMap<i32, i64>) -> FetchRequest {
    let partitions = next_offsets.iter().map(|(partition, offset)| {
        FetchPartition::default()
            .with_partition(*partition)
            .with_current_leader_epoch(-1)
            .with_fetch_offset(*offset)
            .with_partition_max_bytes(PARTITION_BYTES_MAX)
    });
    let topic = FetchTopic::default().with_topic(name(topic)).with_partitions(partitions.collect());
    FetchRequest::default()
        .with_max_wait_ms(500)
        .with_min_bytes(1)
        .with_max_bytes(RESPONSE_BYTES_MAX)
        .with_session_epoch(-1)
        .with_topics(vec![topic])
}

fn name(topic: &str) -> TopicName {
    TopicName(StrBytes::from_string(topic.to_owned()))
}

fn batch(records: usize, record_bytes: usize) -> anyhow::Result<Bytes> {
    let value = Bytes::from(vec![b'v'; record_bytes]);
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis().try_into()?;
    let record = |offset: i32| Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: NO_PARTITION_LEADER_EPOCH,
        producer_id: NO_PRODUCER_ID,
        producer_epoch: NO_PRODUCER_EPOCH,
        timestamp_type: TimestampType::Creation,
        offset: offset.into(),
        // The encoder makes the batch's own of the distance between the two.
        sequence: NO_SEQUENCE + offset,
        timestamp: now_ms,
        key: None,
        value: Some(value.clone()),
        headers: kafka_protocol::indexmap::IndexMap::new(),
    };
    let records: Vec<_> = (0..).take(records).map(record).collect();
    let options = RecordEncodeOptions { version: 2, compression: Compression::None };
    let mut batch = BytesMut::new();
    RecordBatchEncoder::encode(&mut batch, &records, &options)?;
    Ok(batch.freeze())
}

/// The offset after the last whole batch.
fn offset_after(mut batches: &[u8]) -> Option<i64> {
    let mut next_offset = None;
    loop {
        let length =
            batches.get(BATCH_LENGTH_AT..).filter(|rest| rest.len() >= 4).map(|mut rest| rest.get_u32());
        let Some((batch, rest)) =
            length.and_then(|length| batches.split_at_checked(BATCH_LENGTH_AT + 4 + length as usize))
        else {
            return next_offset;
        };
        let last_offset_delta = batch.get(LAST_OFFSET_DELTA_AT..)?.get(..4)?.get_i32();
        next_offset = Some(batch.get(..8)?.get_i64() + i64::from(last_offset_delta) + 1);
        batches = rest;
    }
}
