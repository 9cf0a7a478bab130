//! The benchmarks that send single records at a steady rate.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};

use super::raw::{Consumer, Load, Shape};
use super::rows::Round;
use super::subject::Subject;
use super::{Measured, PARTITIONS, Plan, in_parallel};
use crate::wait::TIMEOUT;

/// The interval between records. It gives 500 records a second, a rate that Apache Kafka can sustain on three nodes
/// that share two CPUs.
const INTERVAL: Duration = Duration::from_millis(2);
const SINGLE_RECORDS_INTERVAL: Duration = Duration::from_micros(500);

/// Latencies measured from each record's scheduled send time, to avoid coordinated omission.
pub(super) struct Latencies {
    pub(super) acknowledged: Vec<Duration>,
    pub(super) consumed: Vec<Duration>,
}

pub(super) fn end_to_end(subject: &mut Subject, round: &Round<'_>) -> anyhow::Result<Measured> {
    subject.create(&subject.topic(&round.topic))?;
    let mut consumed = steady(subject.leader, &round.topic, round)?.consumed;
    Ok(vec![
        ("latency: p50, ms", percentile_ms(&mut consumed, 50)),
        ("latency: p99, ms", percentile_ms(&mut consumed, 99)),
    ])
}

/// Measures produce and end-to-end latency at 500 records a second.
pub(super) fn steady(leader: SocketAddr, topic: &str, round: &Round<'_>) -> anyhow::Result<Latencies> {
    measure(leader, topic, round.plan, (INTERVAL, round.latency_time.div_duration_f64(INTERVAL) as u32))
}

/// Runs one consumer and a producer for each partition, which together send a record every `interval`.
pub(super) fn measure(
    leader: SocketAddr,
    topic: &str,
    plan: Plan,
    (interval, records): (Duration, u32),
) -> anyhow::Result<Latencies> {
    let partitions = PARTITIONS.unsigned_abs();
    let load = Load { connections: partitions as usize, ..Load::single(Shape::new(1, plan.record_bytes)) };
    let producers = load.open(&leader.into(), topic)?;
    let mut consumer = Consumer::open(&leader.into(), topic, PARTITIONS)?;
    consumer.read_to_end()?;

    let each = records.div_ceil(partitions);
    let start = Instant::now() + 10 * INTERVAL;
    let scheduled = |partition: u32, number: u32| start + interval * (number * partitions + partition);

    std::thread::scope(|scope| {
        let consumed = scope.spawn(|| {
            let first_offsets = consumer.offsets.clone();
            let mut latencies = Vec::new();
            while latencies.len() < (each * partitions) as usize {
                ensure!(start.elapsed() < interval * records + 3 * TIMEOUT, "not every record was consumed");
                let before = consumer.offsets.clone();
                consumer.fetch()?;
                let now = Instant::now();
                let ranges = before.values().zip(consumer.offsets.values()).zip(first_offsets.values());
                for (partition, ((from, to), first)) in (0..).zip(ranges) {
                    latencies.extend(
                        (from - first..to - first).map(|number| now - scheduled(partition, number as u32)),
                    );
                }
            }
            Ok(latencies)
        });
        let acknowledged = in_parallel((0..).zip(producers), |(partition, mut producer)| {
            let send = |due: Instant| {
                std::thread::sleep(due.saturating_duration_since(Instant::now()));
                producer.run(1, 1).map(|()| due.elapsed())
            };
            (0..each).map(|number| scheduled(partition, number)).map(send).collect::<anyhow::Result<Vec<_>>>()
        })?;
        let consumed = consumed.join().ok().context("the consumer panicked")??;
        Ok(Latencies { acknowledged: acknowledged.concat(), consumed })
    })
}

pub(super) fn single_records(subject: &mut Subject, round: &Round<'_>) -> anyhow::Result<Measured> {
    subject.create(&subject.topic(&round.topic))?;
    pipelined(subject.leader, round)
}

/// Runs the [`single_records`] benchmark against a stub server that only acknowledges requests, as a baseline.
pub(super) fn echo(round: &Round<'_>) -> anyhow::Result<Measured> {
    super::echo::serve(|address| pipelined(address, round))
}

fn pipelined(leader: SocketAddr, round: &Round<'_>) -> anyhow::Result<Measured> {
    let load = Load::single(Shape::new(1, round.plan.record_bytes));
    let producer = load.open(&leader.into(), &round.topic)?.pop().context("no producer")?;
    let records = round.latency_time.div_duration_f64(SINGLE_RECORDS_INTERVAL) as u32;
    let mut latencies = producer.paced(records, SINGLE_RECORDS_INTERVAL)?;
    // Discard the first tenth as connection warm-up.
    latencies.drain(..latencies.len() / 10);
    Ok(vec![
        ("single records: p50, ms", percentile_ms(&mut latencies, 50)),
        ("single records: p99, ms", percentile_ms(&mut latencies, 99)),
    ])
}

pub(super) fn percentile_ms(latencies: &mut [Duration], percent: usize) -> f64 {
    latencies.sort_unstable();
    latencies.get(latencies.len() * percent / 100).map_or(f64::NAN, |latency| latency.as_secs_f64() * 1e3)
}
