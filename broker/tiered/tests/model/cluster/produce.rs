//! Simulated producers. Their sequence numbers and open transactions are derived from the leader's expected log.

use std::rc::Rc;

use bytes::Bytes;
use storage::simulation::Environment as _;
use storage::{AppendError, Origin, PartitionError};
use wire::batch::{BatchBuilder, Marker};
use wire::ids::{Offset, ProducerEpoch, ProducerId};

use super::Cluster;
use super::node::Replica;
use crate::model::failure::{Checked, fail, require};
use crate::model::machine::ready;
use crate::model::oracle::{Content, Entry, SentBatch, Transaction};
use crate::model::sequence::Batch;

pub(super) const PRODUCERS: usize = 4;
const FIRST_TRANSACTIONAL: usize = 2;

/// A batch on its way to the leader.
struct Request {
    producer: usize,
    transaction: Option<Transaction>,
    contents: Vec<Content>,
    bytes: Bytes,
    next_sequence: i32,
    origin: Origin,
}

/// Reads a record as [`Cluster::produce`] writes it.
pub(super) fn content_of(record: &wire::batch::Record) -> Content {
    let value = record.value.as_ref().map(|value| u64::from_be_bytes(*value.first_chunk().unwrap()));
    Content::Record { key: record.key.as_ref().unwrap()[0], value }
}

impl Cluster<'_> {
    pub(super) fn produce(&mut self, batch: Batch) -> Checked<bool> {
        let Batch { producer, key, count, value_bytes, commits, acks_all } = batch;
        let history = self.oracle.current();
        let sequence = history.last_batch(producer).map_or(0, |last| last.next_sequence);
        let begun = Transaction { first_offset: history.end(), commits };
        let transaction =
            (producer >= FIRST_TRANSACTIONAL).then(|| history.open_transaction(producer).unwrap_or(begun));

        let mut builder = BatchBuilder::new(Offset(0));
        if producer > 0 {
            builder = builder.producer(ProducerId(producer as i64), ProducerEpoch(0), sequence);
        }
        if transaction.is_some() {
            builder = builder.transactional();
        }
        let mut contents = Vec::new();
        for key in key..key + count {
            self.next_value += 1;
            let value =
                value_bytes.map(|size| [&self.next_value.to_be_bytes(), &*vec![b'v'; size - 8]].concat());
            builder.append(self.machine.now_ms(), Some(&[key]), value.as_deref());
            contents.push(Content::Record { key, value: value.map(|_| self.next_value) });
        }

        let next_sequence = sequence + i32::from(count);
        let bytes = builder.build();
        let request =
            Request { producer, transaction, contents, bytes, next_sequence, origin: Origin::Client };
        let is_appended = self.append(request)?;
        if is_appended && acks_all {
            self.replicate_to(&self.isr.clone())?;
        }
        Ok(is_appended)
    }

    pub(super) fn end_transaction(&mut self, producer: usize) -> Checked<bool> {
        let open = self.oracle.current().open_transaction(producer);
        let Some((transaction, (leader, replica))) = open.zip(self.leading()) else { return Ok(false) };
        let marker = Marker { committed: transaction.commits, coordinator_epoch: 0 };
        let id = ProducerId(producer as i64);
        let must_fit = self.has_reserve(leader, &replica) && !self.machine.disks(leader).lacks_inodes();

        let is_appended = self.append(Request {
            producer,
            transaction: Some(transaction),
            contents: vec![Content::Marker],
            bytes: BatchBuilder::marker(id, ProducerEpoch(0), marker, self.machine.now_ms()),
            next_sequence: 0,
            origin: Origin::Coordinator,
        })?;
        let is_explained = is_appended || !must_fit || self.machine.disks(leader).has_died();
        self.require_reserve(leader, is_explained, "a transaction marker")?;
        self.replicate_to(&self.isr.clone())?;
        Ok(is_appended)
    }

    /// Tells the oracle about a transaction marker that recovery appended after a truncation. Recovery may abort a
    /// transaction that the producer meant to commit, if it cannot know the outcome. It must never commit one that
    /// the producer meant to abort.
    pub(super) fn record_recovered_marker(&mut self, producer: usize, commits: bool) -> Checked {
        let end = self.oracle.current().end();
        let transaction = self.oracle.current().open_transaction(producer);
        if let Some(transaction) = transaction {
            require!(
                !commits || transaction.commits,
                AbortedVisible,
                "offset {end} commits an aborted transaction"
            );
            self.oracle.allowed.lost.extend((commits != transaction.commits).then_some(end));
        }
        let contents = vec![Content::Marker];
        let bytes = vec![0; 78].into();
        self.record(
            Request { producer, transaction, contents, bytes, next_sequence: 0, origin: Origin::Coordinator },
            end,
        );
        Ok(())
    }

    fn append(&mut self, request: Request) -> Checked<bool> {
        let Some((leader, replica)) = self.leading() else { return Ok(false) };
        let end = self.oracle.current().end();
        let result =
            ready(replica.log.append_leader(request.bytes.clone(), self.oracle.epoch, request.origin));
        let appended = match result {
            Err(PartitionError::Append(AppendError::Producer(_)))
                if self.may_not_know(request.producer, &replica) =>
            {
                return Ok(false);
            }
            result => self.unless_impaired(leader, result)?,
        };
        if let Some(appended) = appended {
            let first = appended.first_offset.0;
            require!(first == end, WrongEnd, "node {leader} appends at {first}, not at {end}");
        }

        // Also record a batch whose append was interrupted by a crash, because it may have reached the log.
        if appended.is_some() || self.machine.disks(leader).has_died() {
            self.record(request, end);
        }
        self.advance_high_watermark();
        Ok(appended.is_some())
    }

    fn record(&mut self, request: Request, first_offset: i64) {
        let Request { producer, transaction, contents, bytes, next_sequence, .. } = request;
        let offsets = first_offset..first_offset + contents.len() as i64;
        let batch = Rc::new(SentBatch { bytes, offsets, next_sequence });
        let epoch = self.oracle.epoch;
        let timestamp_ms = self.machine.now_ms();
        let entry =
            |content| Entry { epoch, timestamp_ms, producer, transaction, content, batch: Rc::clone(&batch) };
        self.oracle.append(contents.into_iter().map(entry).collect());
        self.allow_retention();
    }

    /// Whether the replica may have no state for the producer, because the producer's last batch may have been
    /// deleted or destroyed by a fault.
    fn may_not_know(&self, producer: usize, replica: &Replica) -> bool {
        let last = self.oracle.current().last_batch(producer);
        last.is_some_and(|last| last.offsets.start < self.oracle.allowed.deletable)
            || self.oracle.may_have_forgotten(producer)
            || replica.log.has_holes()
    }

    pub(super) fn retry(&mut self, producer: usize) -> Checked<bool> {
        let last = self.oracle.current().last_batch(producer).cloned();
        let Some((last, (leader, replica))) = last.zip(self.leading()) else { return Ok(false) };
        if self.may_not_know(producer, &replica) {
            return Ok(false);
        }

        let retried = match replica.log.is_saturated() {
            true => ready(replica.log.find_duplicate(last.bytes.clone().into())),
            false => {
                ready(replica.log.append_leader(last.bytes.clone(), self.oracle.epoch, Origin::Client)).ok()
            }
        };
        match retried.map(|appended| appended.first_offset.0..appended.last_offset.0 + 1) {
            Some(offsets) if offsets == last.offsets => Ok(true),
            None if self.machine.disks(leader).has_died() => Ok(false),
            offsets => fail!(RetryNotRecognized, "node {leader} answers {offsets:?} for {:?}", last.offsets),
        }
    }
}
