//! Appends batches, and rolls back failed writes.

use std::io::IoSlice;
use std::time::Instant;

use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use smallvec::SmallVec;
use wire::batch::{Batch, BatchError, Batches, HEADER_BYTES, NO_TIMESTAMP, TimestampType};
use wire::ids::{LeaderEpoch, Offset};

use super::incoming::Incoming;
use super::{filler, validate};
use crate::FileError;
use crate::log::io::Unreadable;
use crate::log::read::tail_cache::Append;
use crate::log::segment::records::marker;
use crate::log::segment::tail::fits_index;
use crate::log::segment::transaction_index::AbortedTransaction;
use crate::log::state::origin::Origin;
use crate::log::state::producers::{Changes, Ended, ProducerError};
use crate::log::state::transactions::Transactions;
use crate::log::{EpochGap, Log};

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The offset that the first record got.
    pub first_offset: Offset,
    /// The offset of the last record.
    pub last_offset: Offset,
    /// The log's start.
    pub log_start_offset: Offset,
    /// The append timestamp, where the topic uses `LogAppendTime`; else -1.
    pub append_time_ms: i64,
}

/// Why nothing was appended.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// An I/O error, which may change the state of the log directory.
    #[error(transparent)]
    File(#[from] FileError),
    /// A batch is incomplete or corrupt.
    #[error("corrupt batch: {0}")]
    Corrupt(#[from] BatchError),
    /// A batch is larger than `max.message.bytes`.
    #[error("the batch has {size_bytes} bytes, max.message.bytes allows {max_bytes}")]
    TooLarge {
        /// The actual size.
        size_bytes: usize,
        /// The limit.
        max_bytes: usize,
    },
    /// The batches together are larger than a segment.
    #[error("the batches have {size_bytes} bytes, segment.bytes allows {max_bytes}")]
    MoreThanSegment {
        /// The actual size.
        size_bytes: usize,
        /// The limit.
        max_bytes: u64,
    },
    /// A record's time is too far from now.
    #[error("timestamp {timestamp_ms} is too far from now, {now_ms}")]
    Timestamp {
        /// The record's timestamp.
        timestamp_ms: i64,
        /// The leader's time.
        now_ms: i64,
    },
    /// A batch breaks a rule of the protocol or of the topic.
    #[error("invalid batch: {0}")]
    Invalid(&'static str),
    /// Records without a key were sent to a compacted topic. Holds their indexes within the batch.
    #[error("a compacted topic does not accept records without a key")]
    Keyless(Vec<i32>),
    /// The records cannot be decoded.
    #[error("invalid batch: {0}")]
    Records(#[from] wire::batch::RecordError),
    /// A batch conflicts with the producer state, such as a sequence gap or a fenced epoch.
    #[error(transparent)]
    Producer(#[from] ProducerError),
    /// A follower's batch starts before the log's end.
    #[error("the batch starts at {found}, the log ends at {end_offset}")]
    Offset {
        /// The log's end.
        end_offset: Offset,
        /// The batch's base offset.
        found: Offset,
    },
}

impl AppendError {
    /// The protocol error code.
    #[must_use]
    pub const fn response_error(&self) -> ResponseError {
        match self {
            Self::File(_) => ResponseError::KafkaStorageError,
            Self::Corrupt(_) => ResponseError::CorruptMessage,
            Self::TooLarge { .. } => ResponseError::MessageTooLarge,
            Self::MoreThanSegment { .. } => ResponseError::RecordListTooLarge,
            Self::Timestamp { .. } => ResponseError::InvalidTimestamp,
            Self::Invalid(_) | Self::Keyless(_) | Self::Records(_) => ResponseError::InvalidRecord,
            Self::Producer(ProducerError::OutOfOrderSequence { .. }) => {
                ResponseError::OutOfOrderSequenceNumber
            }
            Self::Producer(ProducerError::OldEpoch { .. }) => ResponseError::InvalidProducerEpoch,
            Self::Producer(ProducerError::OutsideTransaction(_)) => ResponseError::InvalidTxnState,
            Self::Producer(ProducerError::OldCoordinator { .. }) => {
                ResponseError::TransactionCoordinatorFenced
            }
            Self::Offset { .. } => ResponseError::OffsetOutOfRange,
        }
    }
}

/// The producer and transaction state that an append applies once its batches are written.
struct Staged {
    changes: Changes,
    transactions: Transactions,
    aborted: Vec<AbortedTransaction>,
}

impl Log {
    /// Appends a client's or a coordinator's batches: checks them, gives them offsets and stamps `epoch`.
    ///
    /// # Errors
    /// When a batch is rejected or cannot be written. No part of that batch is left in the log.
    pub fn append_leader(
        &mut self,
        incoming: impl Into<Incoming>,
        epoch: LeaderEpoch,
        origin: Origin,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        self.check_writable()?;
        let incoming = incoming.into();
        let mut batches = validate::check(&incoming, &self.config, origin, now_ms)?;

        let (start_offset, end_offset) = {
            let view = self.shared.read();
            (view.start_offset, view.end_offset)
        };
        let append_time_ms = match self.config.message_timestamp_type {
            TimestampType::LogAppendTime => now_ms,
            TimestampType::CreateTime => NO_TIMESTAMP,
        };

        let mut next_offset = end_offset;
        for batch in &mut batches {
            if origin == Origin::Client
                && let Some(original) = self.original_of(batch)?
            {
                return Ok(original);
            }
            if let Some(sequence_max) = incoming.first_sequence_max {
                self.producers.check_first_sequence(&batch.header, sequence_max)?;
            }
            let append_time_ms = (append_time_ms != NO_TIMESTAMP).then_some(append_time_ms);
            batch.stamp(next_offset, epoch, append_time_ms);
            next_offset = batch.header.next_offset();
        }

        self.append(&batches, &[], incoming.held_bytes, origin, now_ms)?;
        Ok(Appended {
            first_offset: end_offset,
            last_offset: next_offset.plus(-1),
            log_start_offset: start_offset,
            append_time_ms,
        })
    }

    /// Appends batches fetched from the leader of `epoch`, as they are. A partial batch at the end is left
    /// out, and so are batches of later epochs: the follower must first check for divergence with the new
    /// leader.
    ///
    /// # Errors
    /// When a batch is corrupt, starts before the log end offset, or cannot be written. Neither that batch nor any
    /// later one is appended.
    pub fn append_follower(
        &mut self,
        batches: Bytes,
        epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        self.append_fetched(batches, &[], epoch, now_ms)
    }

    /// Like [`append_follower`](Self::append_follower), with the leader's epochs in the `gaps` between the batches.
    pub(crate) fn append_fetched(
        &mut self,
        mut batches: Bytes,
        gaps: &[EpochGap],
        epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        self.check_writable()?;
        let (start_offset, mut end_offset, is_empty) = {
            let view = self.shared.read();
            (view.start_offset, view.end_offset, view.older.is_empty() && view.active.size_bytes() == 0)
        };

        if let Ok(first) = Batch::split_from(&mut batches.clone())
            && (first.header.base_offset.plus(1)..first.header.next_offset()).contains(&end_offset)
            && first.header.leader_epoch <= epoch
        {
            // The log end offset is inside the leader's batch. Either this log was restarted at the leader's log
            // start offset, or one of the two replicas has replaced damaged records with an empty batch. Align the
            // two logs: if the leader's batch is empty, trim it to start at the log end offset. Otherwise truncate
            // this log to the start of the batch.
            first.verify_crc()?;
            let base_offset = first.header.base_offset;
            if first.header.record_count == 0 {
                let rest = batches.slice(first.bytes.len()..);
                batches = [filler::rest_of(&first.header, end_offset), rest].concat().into();
            } else if is_empty {
                self.truncate_fully_and_start_at(base_offset, now_ms)?;
                end_offset = base_offset;
            } else {
                end_offset = self.truncate_to(base_offset, now_ms)?;
                if end_offset < base_offset {
                    batches.clear();
                }
            }
        }

        let mut whole = Vec::new();
        let mut next_offset = end_offset;
        for batch in Batches::new(batches) {
            let batch = batch?;
            if batch.header.leader_epoch > epoch {
                break;
            }
            batch.verify_crc()?;
            let found = batch.header.base_offset;
            if found < next_offset || batch.header.last_offset_delta < 0 {
                return Err(AppendError::Offset { end_offset: next_offset, found });
            }
            next_offset = batch.header.next_offset();
            whole.push(batch);
        }

        let first_offset = whole.first().map_or(end_offset, |batch| batch.header.base_offset);
        let mut rest = whole.as_slice();
        while let Some(first) = rest.first() {
            // Append in groups, because compacted batches may span more offsets than one segment's index can
            // represent.
            let base_offset = first.header.base_offset;
            let near = rest.partition_point(|batch| fits_index(base_offset, batch.header.last_offset()));
            let (together, later) = rest.split_at(near.max(1));
            self.append(together, gaps, 0, Origin::Replication, now_ms)?;
            rest = later;
        }

        if is_empty {
            let mut view = self.shared.write();
            view.start_at(start_offset);
            self.epochs_changed |= view.trim_epochs();
        }
        Ok(Appended {
            first_offset,
            last_offset: next_offset.plus(-1),
            log_start_offset: start_offset,
            append_time_ms: NO_TIMESTAMP,
        })
    }

    fn append(
        &mut self,
        batches: &[Batch],
        gaps: &[EpochGap],
        held_bytes: usize,
        origin: Origin,
        now_ms: i64,
    ) -> Result<(), AppendError> {
        let (Some(first), Some(last)) = (batches.first(), batches.last()) else { return Ok(()) };
        let staged = self.stage(batches, origin)?;
        self.try_sync_topic_id()?;
        let size_bytes: usize = batches.iter().map(|batch| batch.bytes.len()).sum();
        // A roll can move the log's end across a gap.
        let (active_offset, end_offset) = {
            let view = self.shared.read();
            (view.active.base_offset, view.end_offset)
        };
        if !fits_index(active_offset, last.header.last_offset()) {
            self.allow_gaps_until(first.header.base_offset)?;
            self.roll_at(first.header.base_offset, now_ms)?;
        } else if self.must_roll(size_bytes as u64, &last.header, now_ms)? {
            self.roll(now_ms)?;
        }
        let budget = if origin == Origin::Replication {
            None
        } else {
            self.shared.read().tail_cache.budget_for(size_bytes)
        };
        self.save_epochs_ahead(batches, end_offset, gaps)?;
        let size_bytes = match self.write(batches, &staged.aborted) {
            Err(error) if Unreadable::of(&error).is_some() => {
                self.leave_unreadable_end(&error, now_ms)?;
                self.write(batches, &staged.aborted)?
            }
            written => written?,
        };
        let tail_cache = budget.and_then(|budget| Append::new(batches, held_bytes, budget));

        self.producers.commit(staged.changes);
        let mut view = self.shared.write();
        debug_assert!(first.header.base_offset >= view.end_offset, "an offset is given twice");
        debug_assert!(size_bytes > view.active.size_bytes(), "an append shrinks its segment");
        if view.recovery_point == view.end_offset {
            self.unsynced_ms = now_ms;
        }
        // Publish the size under the same lock as the end offset, so that no reader gets records past the
        // end.
        view.active.publish(size_bytes);
        view.transactions = staged.transactions;
        self.epochs_changed |= view.epochs.begin_all(batches, end_offset, gaps);
        view.fresh.appended(first.header.base_offset, Instant::now());
        view.end_offset = last.header.next_offset();
        tail_cache.into_iter().for_each(|append| view.tail_cache.push(append));
        Ok(())
    }

    /// Checks the batches against their producers, and finds the transactions that they begin and end.
    fn stage(&self, batches: &[Batch], origin: Origin) -> Result<Staged, AppendError> {
        let mut staged = self.producers.stage();
        for batch in batches {
            staged.add(&batch.header, marker(batch)?, origin)?;
        }
        let (changes, ended) = staged.finish();
        let mut transactions = self.shared.read().transactions.clone();
        changes.open_transactions().for_each(|first_offset| transactions.begin(first_offset));
        // Register all of these transactions as open before ending any. Even one that begins and ends within this
        // append must hold back the last stable offset recorded for an abort in between.
        ended.iter().for_each(|ended| transactions.begin(ended.first_offset));
        let aborted = ended.iter().filter_map(|ended: &Ended| transactions.end(ended)).collect();
        debug_assert!(
            changes.open_transactions().all(|first| transactions.open().any(|open| open == first)),
            "a transaction is open for its producer, but has a marker"
        );
        Ok(Staged { changes, transactions, aborted })
    }

    /// Writes batches and their index entries, and returns the segment's new size. On an error, any partial write is
    /// rolled back.
    fn write(&mut self, batches: &[Batch], aborted: &[AbortedTransaction]) -> Result<u64, FileError> {
        let segment = self.shared.read().active.clone();
        let position = segment.size_bytes();

        let file = segment.log.get_for_append(position)?;
        let mut tail = self.tail;
        let mut offsets = SmallVec::<_, 1>::new();
        let mut times = SmallVec::<_, 1>::new();
        let mut end = position;
        for batch in batches {
            debug_assert!(batch.header.base_offset >= segment.base_offset, "a batch precedes its segment");
            debug_assert!(
                fits_index(segment.base_offset, batch.header.last_offset()),
                "an index entry would overflow"
            );
            let entries = tail.add(segment.base_offset, &batch.header, end, self.config.index_interval_bytes);
            offsets.extend(entries.0);
            times.extend(entries.1);
            end += batch.bytes.len() as u64;
            if batch.header.attributes.is_transactional() {
                segment.note_transactional_append();
            }
        }

        let marks = (segment.offsets.len()?, segment.times.len()?);
        let write = || {
            let headers: SmallVec<_, 1> = batches.iter().map(|batch| batch.header.to_bytes()).collect();
            let bodies = batches.iter().map(|batch| batch.bytes.get(HEADER_BYTES..).unwrap_or_default());
            let mut pieces: SmallVec<_, 2> =
                headers.iter().zip(bodies).flat_map(|(h, b)| [IoSlice::new(h), IoSlice::new(b)]).collect();
            file.append(&mut pieces, position..end)?;
            segment.offsets.append(&offsets)?;
            segment.times.append(&times)?;
            segment.transactions.append_to_active(aborted)
        };
        let written: Result<(), FileError> = write();

        if let Err(error) = written {
            let end_offset = self.shared.read().end_offset;
            let cut = file
                .shorten(position)
                .and_then(|()| segment.offsets.truncate(marks.0))
                .and_then(|()| segment.times.truncate(marks.1))
                .and_then(|()| segment.transactions.truncate(end_offset));
            if let Err(worse) = cut {
                self.poison_after(&worse);
            }
            return Err(error);
        }

        segment.set_latest_time(tail.latest);
        self.tail = tail;
        Ok(end)
    }
}
