//! The benchmarks that produce or consume as fast as the brokers allow.

use std::time::Duration;

use anyhow::{Context as _, ensure};

use super::client::{self, Transactional};
use super::raw::{self, Consumer, Load, Producer, Shape};
use super::rows::Round;
use super::subject::{Rate, Subject};
use super::{Measured, PARTITIONS, in_parallel, resident_mib};
use crate::clients::operator::NewTopic;
use crate::protocol::Endpoint;
use crate::protocol::batch::Codec;
use crate::wait::{self, Probe, TIMEOUT};

pub(super) const RAW_PRODUCED: [&str; 2] = ["raw: produced, MiB/s", "raw: broker CPU s per GiB produced"];
/// A batch of 640 records of 100 bytes each.
const SMALL_RECORDS: Shape = Shape::new(640, 100);
/// The pause between producing and consuming. Plimsoll may serve a batch that was appended less than this long ago
/// without checking its CRC. Consuming sooner would therefore overstate the rate at which a backlog can be read.
const BACKLOG_AGE: Duration = Duration::from_millis(200);

pub(super) fn raw(subject: &mut Subject, round: &Round<'_>) -> anyhow::Result<Measured> {
    let broker = subject.leader.into();
    let produced = produce(subject, &broker, round, Load::single(round.plan.shape()))?;
    let consumed = consume(subject, round, || raw::consume(&broker, &round.topic))?;
    Ok([
        produced.in_bytes(RAW_PRODUCED),
        consumed.in_bytes(["raw: consumed, MiB/s", "raw: broker CPU s per GiB consumed"]),
        vec![("resident when loaded, MiB", resident_mib(&subject.cluster)?)],
    ]
    .concat())
}

pub(super) fn librdkafka(subject: &mut Subject, round: &Round<'_>) -> anyhow::Result<Measured> {
    let bootstrap = subject.cluster.bootstrap();
    let topic = &round.topic;
    let bytes = round.plan.round_bytes;
    subject.create(&subject.topic(topic))?;
    let produced = subject.timed_rate(|| {
        Ok((bytes, client::produce(&bootstrap, topic, PARTITIONS, bytes, round.plan.record_bytes)?))
    })?;
    wait::pause(BACKLOG_AGE);
    let consumed = subject.timed_rate(|| client::consume(&bootstrap, topic, PARTITIONS))?;
    Ok([
        produced.in_bytes(["produced, MiB/s", "broker CPU s per GiB produced"]),
        consumed.in_bytes(["consumed, MiB/s", "broker CPU s per GiB consumed"]),
    ]
    .concat())
}

pub(super) fn small_records(subject: &mut Subject, round: &Round<'_>) -> anyhow::Result<Measured> {
    let produced = produce(subject, &subject.leader.into(), round, Load::idempotent(SMALL_RECORDS))?;
    Ok(produced.in_bytes(["small-records: produced, MiB/s", "small-records: broker CPU s per GiB"]))
}

pub(super) fn lz4(subject: &mut Subject, round: &Round<'_>) -> anyhow::Result<Measured> {
    let load = Load::idempotent(Shape { codec: Codec::Lz4, ..round.plan.shape() });
    let produced = produce(subject, &subject.leader.into(), round, load)?;
    Ok(produced.in_bytes(["lz4: produced, MiB/s", "lz4: broker CPU s per GiB"]))
}

pub(super) fn zstd(subject: &mut Subject, round: &Round<'_>) -> anyhow::Result<Measured> {
    let load = Load::idempotent(Shape { codec: Codec::Zstd, ..SMALL_RECORDS });
    let produced = produce(subject, &subject.leader.into(), round, load)?;
    Ok(produced.in_bytes(["zstd: produced, MiB/s", "zstd: broker CPU s per GiB"]))
}

pub(super) fn tls(subject: &mut Subject, round: &Round<'_>) -> anyhow::Result<Measured> {
    let broker = subject.tls.as_ref().context("there is no TLS listener")?;
    let produced = produce(subject, broker, round, Load::idempotent(round.plan.shape()))?;
    let consumed = consume(subject, round, || raw::consume(broker, &round.topic))?;
    Ok([
        produced.in_bytes(["tls: produced, MiB/s", "tls: broker CPU s per GiB produced"]),
        consumed.in_bytes(["tls: consumed, MiB/s", "tls: broker CPU s per GiB consumed"]),
    ]
    .concat())
}

pub(super) fn transactions(subject: &mut Subject, round: &Round<'_>) -> anyhow::Result<Measured> {
    const PRODUCERS: u64 = 4;
    const RECORDS: usize = 100;
    let bootstrap = subject.cluster.bootstrap();
    let topic = &round.topic;
    let value = vec![b'v'; round.plan.record_bytes];
    subject.create(&subject.topic(topic))?;
    let producers = in_parallel(0..PRODUCERS, |number| {
        let producer = Transactional::open(&bootstrap, topic, &format!("{topic}-{number}"))?;
        // Commit one transaction before measuring, so that connection setup is not timed.
        producer.commit(topic, PARTITIONS, RECORDS, &value).map(|()| producer)
    })?;
    let each = (round.plan.round_bytes / 16).div_ceil(PRODUCERS * (RECORDS * value.len().max(1)) as u64);
    let committed = subject.rate(|| {
        in_parallel(&producers, |producer| {
            (0..each).try_for_each(|_| producer.commit(topic, PARTITIONS, RECORDS, &value))
        })?;
        Ok(each * PRODUCERS)
    })?;
    Ok(committed.in_operations(["transactions: committed/s", "transactions: broker CPU µs for each"]))
}

/// Measures five consumer groups reading one topic. Each group has one consumer, which reads the whole topic and
/// then commits its offsets.
pub(super) fn five_groups(subject: &mut Subject, round: &Round<'_>) -> anyhow::Result<Measured> {
    let topic = &round.topic;
    let broker = subject.leader.into();
    let operator = subject.cluster.operator();
    subject.create(&subject.topic(topic))?;
    Load::idempotent(round.plan.shape()).fill(subject.leader, topic, round.plan.round_bytes)?;

    let groups = [1, 2, 3, 4, 5].map(|number| format!("group-{number}"));
    for group in &groups {
        // Commit once before measuring, retrying until `__consumer_offsets` is available.
        wait::until(TIMEOUT, || {
            Ok(Probe::Ready(operator.commit_offsets(group, (topic, PARTITIONS), 0, "")?))
        })?;
    }

    wait::pause(BACKLOG_AGE);
    let consumed = subject.rate(|| {
        let read = in_parallel(&groups, |group| {
            let mut consumer = Consumer::open(&broker, topic, PARTITIONS)?;
            let bytes = consumer.read_to_end()?;
            let offset = consumer.offsets.into_values().min().unwrap_or_default();
            operator.commit_offsets(group, (topic, PARTITIONS), offset, "")?;
            check_complete(bytes, round)
        })?;
        Ok(read.into_iter().sum())
    })?;
    Ok(consumed.in_bytes(["five-groups: consumed, MiB/s", "five-groups: broker CPU s per GiB"]))
}

/// Benchmarks many connections. Each alternates between two partitions, with one request in flight. Leaders are
/// spread over all nodes.
pub(super) fn connections(subject: &mut Subject, round: &Round<'_>) -> anyhow::Result<Measured> {
    const CONNECTIONS: i32 = 500;
    const BATCH: Shape = Shape::new(10, 100);
    let topic = &round.topic;
    let nodes = subject.cluster.nodes();
    if subject.cluster.operator().partitions(topic)?.is_none() {
        let half = NewTopic::spread(topic, CONNECTIONS, round.plan.nodes.into()).replicas;
        subject.create(&NewTopic::new(topic, [half.clone(), half].concat()))?;
    }

    let producers = (0..CONNECTIONS).zip(nodes.iter().cycle()).map(|(first, leader)| {
        Producer::open(&leader.address.into(), topic, [(first, BATCH), (first + CONNECTIONS, BATCH)], false)
    });
    let mut producers = producers.collect::<anyhow::Result<Vec<_>>>()?;

    let each = (round.plan.round_bytes / 16).div_ceil(BATCH.value_bytes() * producers.len() as u64);
    let produced = subject.rate(|| {
        for _ in 0..each {
            producers
                .iter_mut()
                .try_for_each(|producer| producer.drain_to(0).and_then(|()| producer.send()))?;
        }
        producers.iter_mut().try_for_each(|producer| producer.drain_to(0))?;
        Ok(each * producers.len() as u64)
    })?;
    Ok(produced.in_operations(["connections: batches/s", "connections: broker CPU µs per batch"]))
}

fn produce(subject: &Subject, broker: &Endpoint, round: &Round<'_>, load: Load) -> anyhow::Result<Rate> {
    subject.create(&subject.topic(&round.topic))?;
    let producers = load.open(broker, &round.topic)?;
    subject.rate(|| load.write(producers, round.plan.round_bytes))
}

fn consume(
    subject: &Subject,
    round: &Round<'_>,
    read: impl FnOnce() -> anyhow::Result<(u64, Duration)>,
) -> anyhow::Result<Rate> {
    wait::pause(BACKLOG_AGE);
    subject.timed_rate(|| read().and_then(|(bytes, took)| Ok((check_complete(bytes, round)?, took))))
}

fn check_complete(bytes: u64, round: &Round<'_>) -> anyhow::Result<u64> {
    ensure!(bytes >= round.plan.round_bytes, "read {bytes} of {} bytes", round.plan.round_bytes);
    Ok(bytes)
}
