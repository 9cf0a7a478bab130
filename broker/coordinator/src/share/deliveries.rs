//! The delivery state of one share partition on its leader (KIP-932). A record is acquired by one member at a
//! time, and is redelivered if that member releases it or its lock expires.
//!
//! Acquisition locks exist only in memory. Acknowledgements take effect once they are persisted:
//! [`Deliveries::take_write`] returns the change, and [`Deliveries::written`] handles the outcome.

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::ids::Offset;
use wire::records::share_state::StateBatch;

use super::delivery::{
    ACKNOWLEDGED, ARCHIVED, ARCHIVING, DeadLetterCause, Delivery, FinalState, Lock, RecordState,
};
use super::ranges::Ranges;
use crate::journal::{Millis, Reply, owned_text};

/// The backoff before a failed write is retried.
const RETRY_MS: Millis = 1_000;

/// The configured delivery limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeliveryLimits {
    /// `share.delivery.count.limit`: a record is archived after this many failed deliveries.
    pub deliveries_max: i16,
    /// `share.partition.max.record.locks`: the limit on the distance between the start and end offsets.
    pub in_flight_max: i64,
    /// `share.record.lock.duration.ms`: the acquisition lock timeout.
    pub lock_ms: Millis,
}

impl DeliveryLimits {
    /// Returns how many of the `available` records one fetch may acquire for their delivery attempt number
    /// `delivery`, or `None` if there is no limit. When a limit applies, the fetch acquires only those records.
    ///
    /// As in Kafka, once records have used half of their allowed attempts, each further attempt delivers half as many
    /// at a time, and the last attempt delivers a single record. This isolates a poison record, so that the records
    /// around it are not archived with it.
    fn redelivery_limit(&self, delivery: i16, available: i64) -> Option<i64> {
        let last_full = (self.deliveries_max - self.deliveries_max / 2).max(2);
        if self.deliveries_max <= 2 || delivery <= last_full {
            return None;
        }
        let halved = available.checked_shr((delivery - last_full).unsigned_abs().into()).unwrap_or(0);
        Some(if delivery >= self.deliveries_max { 1 } else { halved.max(1) })
    }
}

/// The number of records that a member requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcquireSize {
    /// The record limit, which may be exceeded to complete a batch.
    pub records_max: i64,
    /// Whether the limit applies even in the middle of a batch.
    pub is_limit_strict: bool,
    /// The preferred number of records in each acquired range (ShareFetch's `BatchSize`).
    pub portion: i64,
}

/// A range of records that a member has acquired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acquired {
    /// The first offset.
    pub first: Offset,
    /// The last offset, inclusive.
    pub last: Offset,
    /// The delivery count, including this delivery.
    pub deliveries: i16,
}

/// A member's acknowledgement of acquired records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    /// The first offset.
    pub first: Offset,
    /// The last offset, inclusive.
    pub last: Offset,
    /// The acknowledge type.
    pub verdict: AcknowledgeType,
}

/// How a member acknowledges a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The record was processed.
    Accept,
    /// Makes the record available for redelivery.
    Release,
    /// The record must not be redelivered, or the offset is a gap.
    Reject,
    /// Extends the acquisition lock.
    Renew,
}

/// Undeliverable records that wait to be written to the dead-letter queue (KIP-1191).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeadLetters {
    /// The first offset.
    pub first: Offset,
    /// The last offset, inclusive.
    pub last: Offset,
    /// The delivery count.
    pub deliveries: i16,
    /// The reason.
    pub cause: DeadLetterCause,
}

/// A change to persist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeliveryChange {
    /// The share-partition start offset.
    pub start: Offset,
    /// The delivery states of records at or after the start offset.
    pub batches: Vec<StateBatch>,
}

type ResultReply = Reply<Result<(), ResponseError>>;

/// A write in flight.
#[derive(Debug)]
struct Writing {
    start: i64,
    ranges: Vec<(i64, i64)>,
    replies: Vec<ResultReply>,
}

/// The in-memory state of one share partition.
#[derive(Debug)]
pub struct Deliveries {
    limits: DeliveryLimits,
    /// The share-partition start offset. Earlier records are acknowledged or archived.
    start: i64,
    /// The share-partition end offset. Records from here on were never delivered.
    end: i64,
    /// The in-flight records.
    records: Ranges<Delivery>,
    /// The last persisted start offset.
    start_written: Option<i64>,
    writing: Option<Writing>,
    replies: Vec<ResultReply>,
    /// The end of the backoff after a failed write.
    retry_at: Millis,
    /// Whether records go to a dead-letter queue before they are archived.
    has_dead_letter_queue: bool,
}

impl Deliveries {
    /// Restores the persisted state. `is_new` means that `start` has not been persisted yet.
    #[must_use]
    pub fn new(limits: DeliveryLimits, start: Offset, is_new: bool, written: &[StateBatch]) -> Self {
        let end = written.iter().map(|batch| batch.last_offset.0.saturating_add(1)).fold(start.0, i64::max);
        let mut records = Ranges::default();
        let delivery = |state, count| Delivery { state, count, is_dirty: false };
        records.set(start.0, end - 1, delivery(RecordState::Available, 0));

        for batch in written {
            let state = match batch.delivery_state {
                ACKNOWLEDGED => RecordState::Final(FinalState::Acknowledged),
                ARCHIVED => RecordState::Final(FinalState::Archived),
                // The dead-letter cause is not persisted, so infer it from the delivery count.
                ARCHIVING => RecordState::Final(FinalState::DeadLetter(
                    if batch.delivery_count < limits.deliveries_max {
                        DeadLetterCause::Rejected
                    } else {
                        DeadLetterCause::DeliveryCountExceeded
                    },
                )),
                _ => RecordState::Available,
            };
            let first = batch.first_offset.0.max(start.0);
            records.set(first, batch.last_offset.0, delivery(state, batch.delivery_count));
        }

        let start_written = (!is_new).then_some(start.0);
        let start = start.0;
        let writing = None;
        let replies = Vec::new();
        let mut new = Self {
            limits,
            start,
            end,
            records,
            start_written,
            writing,
            replies,
            retry_at: 0,
            has_dead_letter_queue: false,
        };
        new.advance();
        new
    }

    /// Sets the limits for future deliveries.
    pub fn set_limits(&mut self, limits: DeliveryLimits) {
        self.limits = limits;
    }

    /// Sets whether records go to a dead-letter queue before they are archived.
    pub fn set_dead_letter_queue(&mut self, is_enabled: bool) {
        self.has_dead_letter_queue = is_enabled;
    }

    /// Returns the oldest range of records waiting to be written to the dead-letter queue. The start offset cannot
    /// advance past them until they are archived.
    #[must_use]
    pub fn next_dead_letters(&self) -> Option<DeadLetters> {
        self.records.iter().find_map(|(first, last, delivery)| {
            let RecordState::Final(FinalState::DeadLetter(cause)) = delivery.state else { return None };
            Some(DeadLetters { first: Offset(first), last: Offset(last), deliveries: delivery.count, cause })
        })
    }

    /// Archives the records from `first` to `last` that were waiting for the dead-letter queue.
    pub fn archive(&mut self, first: Offset, last: Offset) {
        self.records.change(first.0, last.0, |delivery| {
            let archived = Delivery {
                state: RecordState::Final(FinalState::Archived),
                count: delivery.count,
                is_dirty: true,
            };
            matches!(delivery.state, RecordState::Final(FinalState::DeadLetter(_))).then_some(archived)
        });
        self.advance();
    }

    /// Counts the acknowledged or archived records at or after `start`. The count is used to compute the group's lag.
    #[must_use]
    pub fn complete_count(&self, start: Offset) -> i32 {
        let complete = self.records.within(start.0, self.end).filter(|(.., delivery)| delivery.is_complete());
        i32::try_from(complete.map(|(first, last, _)| last - first + 1).sum::<i64>()).unwrap_or(i32::MAX)
    }

    /// The next fetch offset; `None` if no record is available and the in-flight limit is reached.
    #[must_use]
    pub fn next(&self) -> Option<Offset> {
        let mut available =
            self.records.iter().filter(|(.., delivery)| delivery.state == RecordState::Available);
        let first_new = (self.end - self.start < self.limits.in_flight_max).then_some(self.end);
        available.next().map(|(first, ..)| first).or(first_new).map(Offset)
    }

    /// Archives the available records below a new log start offset.
    pub fn trim(&mut self, start: Offset) {
        self.archive_gap(self.start, start.0 - 1);
        self.advance();
    }

    /// Acquires available records for a member. `batches` holds the first and last offset of each batch read from the
    /// log range `from..upto`. Offsets in the gaps between batches have no deliverable records, so they are archived.
    pub fn acquire(
        &mut self,
        member: &StrBytes,
        (from, upto): (Offset, Offset),
        batches: &[(Offset, Offset)],
        size: AcquireSize,
        now: Millis,
    ) -> Vec<Acquired> {
        let lock = Lock { member: owned_text(member), until: now + self.limits.lock_ms };
        let mut acquired = Vec::new();
        let mut count = 0;
        let mut next = from.0;

        for (first, last) in batches {
            // Compaction may have removed every record in flight. They must not keep the window full.
            self.archive_gap(next, (first.0 - 1).min(self.end - 1));
            self.advance();
            let is_full = last.0 >= self.end && self.end - self.start >= self.limits.in_flight_max;
            // Stop when the fetch has enough records, or when the in-flight limit is reached and this batch has only
            // undelivered records. After a restart, a batch can straddle the share partition's end offset. Its
            // records below that offset are already in flight and must still be offered, or the start offset could
            // never advance.
            if count >= size.records_max || (is_full && first.0 >= self.end) {
                self.advance();
                return acquired;
            }

            self.archive_gap(next, first.0 - 1);
            next = last.0 + 1;
            if last.0 >= self.end && !is_full {
                let undelivered = Delivery { state: RecordState::Available, count: 0, is_dirty: false };
                self.records.set(self.end, last.0, undelivered);
                self.end = next;
            }

            for (first, last, deliveries) in self.available(first.0.max(self.start), last.0) {
                let limit = if size.is_limit_strict { first + size.records_max - count - 1 } else { last };
                let redelivery_limit = self.limits.redelivery_limit(deliveries, last - first + 1);
                let last = last.min(limit).min(redelivery_limit.map_or(last, |records| first + records - 1));
                if first > last {
                    break;
                }
                if redelivery_limit.is_some() && count > 0 {
                    self.advance();
                    return acquired;
                }
                let state = RecordState::Acquired(lock.clone());
                self.records.set(first, last, Delivery { state, count: deliveries, is_dirty: false });
                count += last - first + 1;
                debug_assert!(!size.is_limit_strict || count <= size.records_max, "the record limit is kept");
                debug_assert!(self.start <= first && last < self.end, "only in-flight records are acquired");
                let got = Acquired { first: Offset(first), last: Offset(last), deliveries };
                push(&mut acquired, got, size.portion);
                if redelivery_limit.is_some() {
                    self.advance();
                    return acquired;
                }
            }
            if is_full {
                self.advance();
                return acquired;
            }
        }

        self.archive_gap(next, upto.0 - 1);
        self.advance();
        acquired
    }

    /// The available ranges in `first..=last`, each with its next delivery count.
    fn available(&self, first: i64, last: i64) -> Vec<(i64, i64, i16)> {
        let is_available = |delivery: &Delivery| delivery.state == RecordState::Available;
        let available = self.records.within(first, last).filter(|(.., delivery)| is_available(delivery));
        available.map(|(first, last, delivery)| (first, last, delivery.count.saturating_add(1))).collect()
    }

    /// Applies all acknowledgements, or none if the member does not hold one of the records. Responds once
    /// they are persisted.
    pub fn acknowledge(
        &mut self,
        member: &StrBytes,
        acknowledgements: &[Acknowledgement],
        reply: ResultReply,
        now: Millis,
    ) {
        if self.start < self.end && acknowledgements.iter().any(|given| given.last.0 >= self.end) {
            return reply.send(Err(ResponseError::InvalidRequest));
        }
        if !acknowledgements.iter().all(|given| self.is_held_by(member, given.first.0, given.last.0)) {
            return reply.send(Err(ResponseError::InvalidRecordState));
        }
        for Acknowledgement { first, last, verdict } in acknowledgements {
            self.records.change(first.0, last.0, |delivery| match verdict {
                AcknowledgeType::Accept => delivery.decide(FinalState::Acknowledged),
                AcknowledgeType::Reject => delivery
                    .decide(FinalState::undeliverable(DeadLetterCause::Rejected, self.has_dead_letter_queue)),
                AcknowledgeType::Release => {
                    delivery.release(&self.limits, self.has_dead_letter_queue).map(Delivery::await_write)
                }
                AcknowledgeType::Renew => delivery.renew(now + self.limits.lock_ms),
            });
        }
        self.replies.push(reply);
    }

    /// Whether the member holds the lock on all these records. Those below the start offset are ignored.
    fn is_held_by(&self, member: &StrBytes, first: i64, last: i64) -> bool {
        let is_held_by = |delivery: &Delivery| matches!(&delivery.state, RecordState::Acquired(lock) if lock.member == *member);
        last < self.end
            && self.records.within(first.max(self.start), last).all(|(.., delivery)| is_held_by(delivery))
    }

    /// Releases the records held by a member that has left or disconnected. The delivery still counts towards the
    /// delivery limit, because one of the records may have crashed the member.
    pub fn abandon(&mut self, member: &StrBytes) {
        self.records.change(self.start, self.end, |delivery| match &delivery.state {
            RecordState::Acquired(lock) if lock.member == *member => {
                delivery.release(&self.limits, self.has_dead_letter_queue)
            }
            RecordState::Decided { lock, .. } if lock.member == *member => delivery.expire_decided(),
            _ => None,
        });
    }

    /// Releases the records whose acquisition locks have expired.
    pub fn tick(&mut self, now: Millis) {
        let limits = self.limits;
        self.records.change(self.start, self.end, |delivery| match &delivery.state {
            RecordState::Acquired(lock) if lock.until <= now => {
                delivery.release(&limits, self.has_dead_letter_queue)
            }
            _ => None,
        });
    }

    /// The time of the next lock expiry or write attempt.
    #[must_use]
    pub fn deadline(&self) -> Option<Millis> {
        let until = |(.., delivery): (i64, i64, &Delivery)| match &delivery.state {
            RecordState::Acquired(lock) => Some(lock.until),
            _ => None,
        };
        let retry = (self.writing.is_none() && self.has_changes()).then_some(self.retry_at);
        self.records.iter().filter_map(until).chain(retry).min()
    }

    /// Whether this can be dropped and later rebuilt from the persisted state without loss.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        let is_locked = |delivery: &Delivery| matches!(delivery.state, RecordState::Acquired(_));
        self.writing.is_none()
            && !self.has_changes()
            && self.next_dead_letters().is_none()
            && !self.records.iter().any(|(.., delivery)| is_locked(delivery))
    }

    fn has_changes(&self) -> bool {
        !self.replies.is_empty()
            || self.start_written != Some(self.start)
            || self.records.iter().any(|(.., delivery)| delivery.is_dirty)
    }

    /// The next change to persist, if there is one and no write is pending.
    pub fn take_write(&mut self, now: Millis) -> Option<DeliveryChange> {
        if self.writing.is_some() || now < self.retry_at || !self.has_changes() {
            return None;
        }
        let open = self.records.iter().find(|(.., delivery)| !delivery.is_complete());
        let start = open.map_or(self.end, |(first, ..)| first);
        debug_assert!(start >= self.start, "the persisted start offset never goes back");
        let dirty = self.records.iter().filter(|(.., delivery)| delivery.is_dirty);
        let dirty: Vec<_> =
            dirty.map(|(first, last, delivery)| (first, last, delivery.batch(first, last))).collect();
        for (first, last, _) in &dirty {
            self.records.change(*first, *last, |delivery| Some(delivery.begin_write()));
        }
        let ranges = dirty.iter().map(|(first, last, _)| (*first, *last)).collect();
        self.writing = Some(Writing { start, ranges, replies: std::mem::take(&mut self.replies) });
        let batches = dirty.into_iter().map(|(.., batch)| batch).filter(|batch| batch.last_offset.0 >= start);
        Some(DeliveryChange { start: Offset(start), batches: batches.collect() })
    }

    /// Handles the outcome of the write from [`take_write`](Self::take_write). If it failed, records that a member
    /// had accepted or rejected go back to being acquired by that member.
    pub fn written(&mut self, outcome: Result<(), ResponseError>, now: Millis) {
        let Some(Writing { start, ranges, replies }) = self.writing.take() else { return };
        for (first, last) in ranges {
            self.records.change(first, last, |delivery| delivery.finish_write(outcome.is_ok()));
        }
        match outcome {
            Ok(()) => self.start_written = Some(start),
            Err(_) => self.retry_at = now + RETRY_MS,
        }
        self.advance();
        replies.into_iter().for_each(|reply| reply.send(outcome));
    }

    /// Archives the available and undelivered offsets in `first..=last`, which hold no deliverable records.
    fn archive_gap(&mut self, first: i64, last: i64) {
        let archived =
            |count| Delivery { state: RecordState::Final(FinalState::Archived), count, is_dirty: false };
        self.records.change(first, last, |delivery| {
            (delivery.state == RecordState::Available).then(|| archived(delivery.count))
        });
        if last >= self.end {
            self.records.set(self.end, last, archived(0));
            self.end = last + 1;
        }
    }

    /// Moves the start offset past completed records.
    fn advance(&mut self) {
        let is_final =
            |delivery: &Delivery| matches!(delivery.state, RecordState::Final(_)) && delivery.is_complete();
        let open = self.records.iter().find(|(.., delivery)| !is_final(delivery));
        let start = open.map_or(self.end, |(first, ..)| first);
        debug_assert!(
            (self.start..=self.end).contains(&start),
            "the start offset moves from {} to {start}, and the end offset is {}",
            self.start,
            self.end
        );
        self.start = start;
        self.records.remove_before(self.start);
    }
}

/// Adds the acquired range `next` to `portions`. It is merged into the last range if the two are adjacent, have the
/// same delivery count, and together span at most `portion` offsets.
fn push(portions: &mut Vec<Acquired>, next: Acquired, portion: i64) {
    match portions.last_mut() {
        Some(last)
            if last.last.0 + 1 == next.first.0
                && last.deliveries == next.deliveries
                && next.last.0 - last.first.0 < portion =>
        {
            last.last = next.last;
        }
        _ => portions.push(next),
    }
}
