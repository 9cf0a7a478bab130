//! Producer state snapshots (`.snapshot`). Opening a log replays only the batches after the latest one.
//!
//! The format is Kafka's: a list of entries, each with a producer's state and one batch. Kafka writes only the last
//! batch of each producer, and so refuses the retry of an earlier one after a restart. Here a producer has one entry
//! for each batch that it may still retry, oldest first. Kafka loads such a file too, and keeps the last entry.

use std::io::IoSlice;
use std::path::Path;

use bytes::{Buf as _, BufMut as _};
use wire::batch::{NO_SEQUENCE, NO_TIMESTAMP};
use wire::ids::{Offset, ProducerEpoch, ProducerId};

use super::{Producer, Producers, Written};
use crate::FileError;
use crate::log::io::{self, DiskFile};
use crate::log::names::Kind;

const VERSION: i16 = 1;
/// The bytes outside the CRC: the version and the CRC itself.
const PREFIX_BYTES: usize = 6;
const COUNT_BYTES: usize = 4;
const ENTRY_BYTES: usize = 46;
const NO_OFFSET: i64 = -1;
/// What the entry of a producer without a batch has in its place.
const NO_BATCH: Written = Written {
    last_sequence: NO_SEQUENCE,
    last_offset: Offset(NO_OFFSET),
    offset_delta: 0,
    timestamp_ms: NO_TIMESTAMP,
};

impl Producers {
    /// Writes the state at `offset` without syncing. After a crash, a torn snapshot fails its CRC and an
    /// older one is used.
    pub(in crate::log) fn save(&self, dir: &Path, offset: Offset) -> Result<(), FileError> {
        let path = Kind::Snapshot.path(dir, offset);
        let written = DiskFile::create(path.clone())
            .and_then(|file| file.write_at(&mut [IoSlice::new(&self.encode())], 0));
        written.inspect_err(|_| drop(io::remove(&path)))
    }

    /// Writes the state to a new file at `path`, and syncs it. No file is left after an error.
    pub(in crate::log) fn save_synced(&self, path: &Path) -> Result<(), FileError> {
        let written = DiskFile::create(path.to_owned()).and_then(|file| {
            file.write_at(&mut [IoSlice::new(&self.encode())], 0)?;
            file.sync_new()
        });
        written.inspect_err(|_| drop(io::remove(path)))
    }

    /// Reads a snapshot; `None` when it is damaged, so that an older one is taken.
    pub(in crate::log) fn load(dir: &Path, offset: Offset) -> Result<Option<Self>, FileError> {
        Ok(io::read(&Kind::Snapshot.path(dir, offset))?.and_then(|content| Self::decode(&content)))
    }

    fn entry_count(&self) -> usize {
        self.0.values().map(|producer| producer.batches.len().max(1)).sum()
    }

    pub(in crate::log) fn snapshot_bytes(&self) -> u64 {
        (PREFIX_BYTES + COUNT_BYTES + self.entry_count() * ENTRY_BYTES) as u64
    }

    pub(in crate::log) fn encode(&self) -> Vec<u8> {
        let count = self.entry_count();
        let mut entries = Vec::with_capacity(COUNT_BYTES + count * ENTRY_BYTES);
        entries.put_i32(count as i32);
        for (id, producer) in &self.0 {
            let (last, earlier) = producer.batches.split_last().unwrap_or((&NO_BATCH, &[]));
            // The last entry's timestamp decides when the producer expires, and may be that of a marker.
            let last = Written { timestamp_ms: producer.last_timestamp_ms, ..*last };
            for batch in earlier.iter().chain([&last]) {
                entries.put_i64(id.0);
                entries.put_i16(producer.epoch.0);
                entries.put_i32(batch.last_sequence);
                entries.put_i64(batch.last_offset.0);
                entries.put_i32(batch.offset_delta);
                entries.put_i64(batch.timestamp_ms);
                entries.put_i32(producer.coordinator_epoch);
                entries.put_i64(producer.transaction_start.map_or(NO_OFFSET, |offset| offset.0));
            }
        }
        let mut content = Vec::with_capacity(PREFIX_BYTES + entries.len());
        content.put_i16(VERSION);
        content.put_u32(crc_fast::crc32_iscsi(&entries));
        content.put_slice(&entries);
        content
    }

    pub(crate) fn decode(content: &[u8]) -> Option<Self> {
        let (mut prefix, mut entries) = content.split_at_checked(PREFIX_BYTES)?;
        if prefix.get_i16() != VERSION || prefix.get_u32() != crc_fast::crc32_iscsi(entries) {
            return None;
        }

        let count = entries.try_get_i32().ok()?;
        let mut producers = Self::default();
        for _ in 0..count {
            let id = ProducerId(entries.try_get_i64().ok()?);
            let epoch = ProducerEpoch(entries.try_get_i16().ok()?);
            let last_sequence = entries.try_get_i32().ok()?;
            let last_offset = Offset(entries.try_get_i64().ok()?);
            let offset_delta = entries.try_get_i32().ok()?;
            let timestamp_ms = entries.try_get_i64().ok()?;
            let coordinator_epoch = entries.try_get_i32().ok()?;
            let transaction_start = Offset(entries.try_get_i64().ok()?);

            let producer = producers.0.entry(id).or_insert(const { Producer::new() });
            producer.enter_epoch(epoch);
            producer.coordinator_epoch = coordinator_epoch;
            producer.last_timestamp_ms = timestamp_ms;
            producer.transaction_start = (transaction_start.0 != NO_OFFSET).then_some(transaction_start);
            if last_offset.0 != NO_OFFSET {
                producer.remember(Written { last_sequence, last_offset, offset_delta, timestamp_ms });
            }
        }
        Some(producers)
    }
}
