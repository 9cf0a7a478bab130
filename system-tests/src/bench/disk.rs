//! The benchmarks that depend on a real disk.

use std::fs::{self, File};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use anyhow::{Context as _, ensure};
use rustix::fs::{Advice, fadvise};

use super::latency::{self, percentile_ms};
use super::raw::{self, Consumer, Load, Producer, Shape};
use super::rows::Round;
use super::subject::{Subject, first_node, replica_directories};
use super::{Measured, PARTITIONS};
use crate::cluster::{MIB, Node};
use crate::wait::{self, Probe, TIMEOUT};

/// Measures produce throughput with `flush.messages=1`. Each partition has one producer with one batch of 16
/// records in flight.
pub(super) fn flush(subject: &mut Subject, round: &Round<'_>) -> anyhow::Result<Measured> {
    subject.create(&subject.topic(&round.topic).config("flush.messages", 1))?;
    let shape = Shape::new(16, round.plan.record_bytes);
    let load = Load { connections: PARTITIONS as usize, in_flight: 1, ..Load::idempotent(shape) };
    let producers = load.open(&subject.leader.into(), &round.topic)?;
    let produced = subject.rate(|| load.write(producers, round.plan.round_bytes / 8))?;
    Ok(produced.in_bytes(["flush: produced, MiB/s", "flush: broker CPU s per GiB"]))
}

/// Measures a topic's latency twice: with no other load, and while a consumer reads another, uncached topic from
/// disk at full speed.
pub(super) fn cold_reads(subject: &mut Subject, round: &Round<'_>) -> anyhow::Result<Measured> {
    let live = &round.topic;
    let backlog = &format!("backlog-{}", round.topic);
    [live, backlog].into_iter().try_for_each(|topic| subject.create(&subject.topic(topic)))?;
    Load::idempotent(round.plan.shape()).fill(subject.leader, backlog, round.plan.round_bytes)?;
    evict(&segments(subject.cluster.nodes(), backlog)?)?;
    let files = segments(subject.cluster.nodes().get(..1).unwrap_or_default(), backlog)?;

    let leader = subject.leader;
    let is_over = AtomicBool::new(false);
    let mut alone = latency::steady(leader, live, round)?;
    let (mut beside, cold_mib_per_s) = std::thread::scope(|scope| {
        let reader = scope.spawn(|| {
            let mut consumer = Consumer::open(&leader.into(), backlog, PARTITIONS)?;
            let started = Instant::now();
            let mut total = 0;
            while !is_over.load(Ordering::Relaxed) {
                let (bytes, is_at_end) = consumer.fetch()?;
                total += bytes;
                if is_at_end {
                    evict(&files)?;
                    consumer.offsets.values_mut().for_each(|offset| *offset = 0);
                }
            }
            anyhow::Ok(total as f64 / MIB as f64 / started.elapsed().as_secs_f64())
        });
        let beside = latency::steady(leader, live, round);
        is_over.store(true, Ordering::Relaxed);
        anyhow::Ok((beside?, reader.join().ok().context("the reader panicked")??))
    })?;

    subject.delete_topic(backlog)?;
    Ok(vec![
        ("cold-reads: consumed, MiB/s", cold_mib_per_s),
        ("cold-reads: produce p99 without them, ms", percentile_ms(&mut alone.acknowledged, 99)),
        ("cold-reads: produce p99 beside them, ms", percentile_ms(&mut beside.acknowledged, 99)),
        ("cold-reads: end-to-end p99 without them, ms", percentile_ms(&mut alone.consumed, 99)),
        ("cold-reads: end-to-end p99 beside them, ms", percentile_ms(&mut beside.consumed, 99)),
    ])
}

/// Measures log compaction: overwrites a set of keys many times, turns compaction on, and waits until the closed
/// segments of every replica have about one record per key.
pub(super) fn compaction(subject: &mut Subject, round: &Round<'_>) -> anyhow::Result<Measured> {
    const BATCH: Shape = Shape::new(500, 100);
    let topic = &round.topic;
    let bytes = (round.plan.round_bytes / 4).max(4 * MIB);
    let mut new = subject.topic(topic).config("segment.bytes", (bytes / 16).max(MIB));
    new.replicas.truncate(1);
    subject.create(&new)?;

    let distinct = (bytes / 32).div_ceil(BATCH.value_bytes());
    let batches = (0..distinct).map(|number| (0, Shape { first_key: Some(number * 500), ..BATCH }));
    Producer::open(&subject.leader.into(), topic, batches, false)?.run(bytes / BATCH.value_bytes(), 8)?;

    let nodes = subject.cluster.nodes();
    segments(nodes, topic)?.iter().try_for_each(|path| File::open(path)?.sync_all())?;
    let dirty_bytes = closed_bytes(nodes.first().context("a cluster without nodes")?, topic)?;
    let clean_bytes = distinct * BATCH.value_bytes() * 3 / 2;
    ensure!(dirty_bytes > clean_bytes, "there is nothing to compact");

    let compacted = subject.rate(|| {
        subject.cluster.operator().configure_topic(topic, &[("cleanup.policy", "compact")])?;
        for node in nodes {
            wait::until(TIMEOUT, || {
                let left = closed_bytes(node, topic)?;
                Ok(Probe::holds(left <= clean_bytes, || format!("node {} has {left} bytes", node.id)))
            })?;
        }
        Ok(dirty_bytes)
    })?;
    Ok(compacted.in_bytes(["compaction: compacted, MiB/s", "compaction: broker CPU s per GiB"]))
}

/// Measures crash recovery: kills the leader while its log is unflushed, and restarts it at once.
pub(super) fn recovery(subject: &mut Subject, round: &Round<'_>) -> anyhow::Result<Measured> {
    let topic = &round.topic;
    subject.create(&subject.topic(topic))?;
    Load::idempotent(round.plan.shape()).fill(subject.leader, topic, round.plan.round_bytes)?;
    let written = served_records(subject, topic)?;
    let node = first_node(&mut subject.cluster)?;
    node.kill();
    let started = Instant::now();
    node.start()?;
    raw::time_to_first_response(node.address)?;
    wait::until(TIMEOUT, || {
        let served = served_records(subject, topic)?;
        Ok(Probe::holds(served == written, || format!("{served} of {written} records are served")))
    })?;
    Ok(vec![("recovery: kill -9 to all records served, s", started.elapsed().as_secs_f64())])
}

/// The sum of the high watermarks. It fails unless every replica is in sync.
fn served_records(subject: &Subject, topic: &str) -> anyhow::Result<i64> {
    let partitions = subject.cluster.operator().partitions(topic)?.context("the topic is unknown")?;
    let end_offsets = partitions.iter().map(|view| {
        let leader = view.leader.filter(|_| view.is_whole()).context("a replica is not in sync")?;
        raw::end_offset(subject.cluster.find(leader)?.address, topic, view.partition)
    });
    end_offsets.sum()
}

/// The `.log` files of a topic, in the order of their names.
fn segments(nodes: &[Node], topic: &str) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for directory in replica_directories(nodes, topic)? {
        for entry in fs::read_dir(directory)? {
            files.push(entry?.path());
        }
    }
    files.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    files.sort();
    Ok(files)
}

/// The size of a single partition's segments, without the active one.
fn closed_bytes(node: &Node, topic: &str) -> anyhow::Result<u64> {
    let files = segments(std::slice::from_ref(node), topic)?;
    files.iter().rev().skip(1).map(|path| Ok(fs::metadata(path)?.len())).sum()
}

/// Evicts files from the page cache. They are synced first, because dirty pages cannot be evicted.
fn evict(files: &[PathBuf]) -> anyhow::Result<()> {
    for path in files {
        let file = File::open(path)?;
        file.sync_data()?;
        fadvise(&file, 0, None, Advice::DontNeed)?;
    }
    Ok(())
}
