//! Tests of a whole log. The [`faults`] module injects an error into each system call in turn.

mod backups;
mod basics;
mod cached_reads;
mod compaction;
mod concurrency;
mod damage;
mod descriptors;
mod duplicates;
mod faults;
mod memory;
mod model;
mod offload;
mod reclamation;
mod records;
mod repair;
mod restore;
mod rewritten;
mod shared_reads;
mod upgrade;
mod validation;

use bytes::Bytes;
use tempfile::TempDir;
use wire::batch::{BatchBuilder, Batches};
use wire::ids::{LeaderEpoch, Offset, TopicId};

use super::io::DiskFile;
use super::names::Kind;
use super::*;

const EPOCH: LeaderEpoch = LeaderEpoch(1);
const NOW_MS: i64 = 1_700_000_000_000;
const TOPIC: TopicId = TopicId(uuid::Uuid::from_u128(0x1234_5678_9abc));

/// Derives a test record's key from its value, by taking the last byte.
fn key(value: &str) -> Option<&[u8]> {
    value.as_bytes().last().map(std::slice::from_ref)
}

/// A batch of records, as a producer sends it.
fn batch(values: &[&str]) -> Bytes {
    let mut builder = BatchBuilder::new(Offset(0));
    values.iter().for_each(|value| builder.append(NOW_MS, key(value), Some(value.as_bytes())));
    builder.build()
}

/// A directory where a sync takes no time, so that tests can take many steps.
fn in_memory() -> TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}

fn create(dir: &TempDir, config: LogConfig) -> Log {
    Log::create(&dir.path().join("t-0"), TOPIC, Offset(0), config, NOW_MS).unwrap()
}

fn reopen(log: Log, clean: bool) -> Log {
    let dir = log.folder().to_owned();
    let config = log.config().clone();
    let last_stop = LastStop { clean, offsets: log.reader().offsets() };
    if clean {
        log.close().unwrap();
    } else {
        drop(log);
    }
    Log::open(&dir, config, last_stop, NOW_MS).unwrap()
}

fn append(log: &mut Log, values: &[&str]) -> Appended {
    log.append_leader(batch(values), EPOCH, Origin::Client, NOW_MS).unwrap()
}

/// Every record from `from` on, as `offset=value`.
fn records(log: &Log, from: i64) -> Vec<String> {
    let reader = log.reader();
    let mut from = Offset(from);
    let mut found = Vec::new();
    while from < reader.end_offset() {
        let bytes = reader.read(from, 1 << 20, reader.end_offset()).unwrap().read().unwrap();
        let batches: Vec<_> = Batches::new(bytes).map(Result::unwrap).collect();
        let Some(last) = batches.last() else { break };
        for batch in &batches {
            batch.verify_crc().unwrap();
            for record in batch.records(1 << 20).unwrap() {
                let value = String::from_utf8_lossy(&record.value.unwrap_or_default()).into_owned();
                found.push(format!("{}={value}", record.offset));
            }
        }
        from = last.header.next_offset();
    }
    found
}
