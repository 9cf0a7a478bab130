//! The records of one partition as one share group reads them (KIP-932): each is with one member at a time,
//! and comes back when that member does not finish it.
//!
//! Which member has which records is known here alone. What has become of records is written down, and true
//! only then: [`Deliveries::take_write`] says what, and [`Deliveries::written`] is told of the outcome.

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::ids::Offset;
use wire::records::share_state::StateBatch;

use super::delivery::{ARCHIVING, DeadLetterCause, Delivery, End, GIVEN_UP, Lock, PROCESSED, RecordState};
use super::ranges::Ranges;
use crate::journal::{Millis, Reply, owned_text};

/// The backoff before a failed write is retried.
const RETRY_MS: Millis = 1_000;

/// The configured delivery limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeliveryLimits {
    /// `share.delivery.count.limit`: a record that was delivered so often is given up.
    pub deliveries_max: i16,
    /// `share.partition.max.record.locks`: how far members may be ahead of the oldest record that is not done
    /// with.
    pub in_flight_max: i64,
    /// `share.record.lock.duration.ms`: how long a member may take.
    pub lock_ms: Millis,
}

impl DeliveryLimits {
    /// How many of `waiting` records a fetch gets at this delivery of theirs, and nothing else; `None` for no limit.
    ///
    /// As in Kafka, the number halves with each delivery in the second half, and the last delivery is of one record.
    /// A record that crashes its consumers so takes no others to the archive.
    fn narrowed(&self, delivery: i16, waiting: i64) -> Option<i64> {
        let last_full = (self.deliveries_max - self.deliveries_max / 2).max(2);
        if self.deliveries_max <= 2 || delivery <= last_full {
            return None;
        }
        let halved = waiting.checked_shr((delivery - last_full).unsigned_abs().into()).unwrap_or(0);
        Some(if delivery >= self.deliveries_max { 1 } else { halved.max(1) })
    }
}

/// The number of records that a member requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcquireSize {
    /// At most, but for the last batch.
    pub records_max: i64,
    /// The last batch is no exception.
    pub is_limit_strict: bool,
    /// About so many are best acknowledged together.
    pub portion: i64,
}

/// Records that a member gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acquired {
    /// The first.
    pub first: Offset,
    /// The last.
    pub last: Offset,
    /// The delivery count, including this delivery.
    pub deliveries: i16,
}

/// A member's acknowledgement of acquired records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    /// The first.
    pub first: Offset,
    /// The last.
    pub last: Offset,
    /// The acknowledge type.
    pub verdict: AcknowledgeType,
}

/// A member's word on a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// Done with.
    Accept,
    /// Someone may try again.
    Release,
    /// Nobody shall try again, or there is no such record.
    Reject,
    /// It needs more time.
    Renew,
}

/// Records that are given up, and wait to be written to the dead-letter queue (KIP-1191).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeadLetters {
    /// The first.
    pub first: Offset,
    /// The last.
    pub last: Offset,
    /// The delivery count.
    pub deliveries: i16,
    /// The reason.
    pub cause: DeadLetterCause,
}

/// A change to persist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeliveryChange {
    /// Everything before is done with.
    pub start: Offset,
    /// The states of later records.
    pub batches: Vec<StateBatch>,
}

type Answer = Reply<Result<(), ResponseError>>;

/// A change on its way.
#[derive(Debug)]
struct Writing {
    start: i64,
    ranges: Vec<(i64, i64)>,
    replies: Vec<Answer>,
}

/// One partition, as one share group reads it.
#[derive(Debug)]
pub struct Deliveries {
    limits: DeliveryLimits,
    /// Everything before is done with.
    start: i64,
    /// Everything from here on was never delivered.
    end: i64,
    /// The in-flight records.
    records: Ranges<Delivery>,
    /// The start that was last written.
    start_written: Option<i64>,
    writing: Option<Writing>,
    replies: Vec<Answer>,
    /// Nothing is written before this.
    quiet_until: Millis,
    /// Whether records that are given up go to a dead-letter queue first.
    has_dead_letter_queue: bool,
}

impl Deliveries {
    /// Continues from what was written, or from `start` where the group is new to the partition.
    #[must_use]
    pub fn new(limits: DeliveryLimits, start: Offset, is_new: bool, written: &[StateBatch]) -> Self {
        let end = written.iter().map(|batch| batch.last_offset.0.saturating_add(1)).fold(start.0, i64::max);
        let mut records = Ranges::default();
        let delivery = |state, count| Delivery { state, count, is_dirty: false };
        records.set(start.0, end - 1, delivery(RecordState::Waiting, 0));
        for batch in written {
            let state = match batch.delivery_state {
                PROCESSED => RecordState::Over(End::Processed),
                GIVEN_UP => RecordState::Over(End::GivenUp),
                // The cause is not persisted.
                ARCHIVING => {
                    RecordState::Over(End::DeadLetter(if batch.delivery_count < limits.deliveries_max {
                        DeadLetterCause::Rejected
                    } else {
                        DeadLetterCause::DeliveryCountExceeded
                    }))
                }
                _ => RecordState::Waiting,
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
            quiet_until: 0,
            has_dead_letter_queue: false,
        };
        new.advance();
        new
    }

    /// The operator has changed the limits: they hold for what is delivered from now on.
    pub fn set_limits(&mut self, limits: DeliveryLimits) {
        self.limits = limits;
    }

    /// Sets whether records that are given up from now on go to a dead-letter queue.
    pub fn set_dead_letter_queue(&mut self, is_enabled: bool) {
        self.has_dead_letter_queue = is_enabled;
    }

    /// The oldest records that wait for the dead-letter queue. The start offset does not pass them.
    #[must_use]
    pub fn next_dead_letters(&self) -> Option<DeadLetters> {
        self.records.iter().find_map(|(first, last, delivery)| {
            let RecordState::Over(End::DeadLetter(cause)) = delivery.state else { return None };
            Some(DeadLetters { first: Offset(first), last: Offset(last), deliveries: delivery.count, cause })
        })
    }

    /// Completes the dead letters from `first` to `last`.
    pub fn archive(&mut self, first: Offset, last: Offset) {
        self.records.change(first.0, last.0, |delivery| {
            let archived =
                Delivery { state: RecordState::Over(End::GivenUp), count: delivery.count, is_dirty: true };
            matches!(delivery.state, RecordState::Over(End::DeadLetter(_))).then_some(archived)
        });
        self.advance();
    }

    /// The number of records from `start` on that need no further delivery, for the group's lag.
    #[must_use]
    pub fn complete_count(&self, start: Offset) -> i32 {
        let complete = self.records.within(start.0, self.end).filter(|(.., delivery)| delivery.is_complete());
        i32::try_from(complete.map(|(first, last, _)| last - first + 1).sum::<i64>()).unwrap_or(i32::MAX)
    }

    /// Where the next member is to read; `None` while others have as much as they may.
    #[must_use]
    pub fn next(&self) -> Option<Offset> {
        let mut waiting = self.records.iter().filter(|(.., delivery)| delivery.state == RecordState::Waiting);
        let first_new = (self.end - self.start < self.limits.in_flight_max).then_some(self.end);
        waiting.next().map(|(first, ..)| first).or(first_new).map(Offset)
    }

    /// The log begins at `start` now: nobody can read what was before.
    pub fn trim(&mut self, start: Offset) {
        self.give_up(self.start, start.0 - 1);
        self.advance();
    }

    /// Gives a member records that wait. A read from `from` up to `upto` has found `batches`, each from its
    /// first offset to its last; between them there is nothing for members.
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
            let is_full = last.0 >= self.end && self.end - self.start >= self.limits.in_flight_max;
            // After a restart the end offset can be inside a batch. The records before it are in flight already,
            // and must be delivered for the start offset to move.
            if count >= size.records_max || (is_full && first.0 >= self.end) {
                self.advance();
                return acquired;
            }
            self.give_up(next, first.0 - 1);
            next = last.0 + 1;
            if last.0 >= self.end && !is_full {
                let never = Delivery { state: RecordState::Waiting, count: 0, is_dirty: false };
                self.records.set(self.end, last.0, never);
                self.end = next;
            }
            for (first, last, deliveries) in self.waiting(first.0.max(self.start), last.0) {
                let limit = if size.is_limit_strict { first + size.records_max - count - 1 } else { last };
                let narrowed = self.limits.narrowed(deliveries, last - first + 1);
                let last = last.min(limit).min(narrowed.map_or(last, |records| first + records - 1));
                if first > last {
                    break;
                }
                if narrowed.is_some() && count > 0 {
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
                if narrowed.is_some() {
                    self.advance();
                    return acquired;
                }
            }
            if is_full {
                self.advance();
                return acquired;
            }
        }
        self.give_up(next, upto.0 - 1);
        self.advance();
        acquired
    }

    /// The records from `first` to `last` that wait, with how often each will have been delivered with the
    /// next time.
    fn waiting(&self, first: i64, last: i64) -> Vec<(i64, i64, i16)> {
        let waits = |delivery: &Delivery| delivery.state == RecordState::Waiting;
        let waiting = self.records.within(first, last).filter(|(.., delivery)| waits(delivery));
        waiting.map(|(first, last, delivery)| (first, last, delivery.count.saturating_add(1))).collect()
    }

    /// Takes a member's word, for all records or, where one is not with it, for none. The response comes once
    /// it is written.
    pub fn acknowledge(
        &mut self,
        member: &StrBytes,
        acknowledgements: &[Acknowledgement],
        reply: Answer,
        now: Millis,
    ) {
        if self.start < self.end && acknowledgements.iter().any(|given| given.last.0 >= self.end) {
            return reply.send(Err(ResponseError::InvalidRequest));
        }
        if !acknowledgements.iter().all(|given| self.is_with(member, given.first.0, given.last.0)) {
            return reply.send(Err(ResponseError::InvalidRecordState));
        }
        for Acknowledgement { first, last, verdict } in acknowledgements {
            self.records.change(first.0, last.0, |delivery| match verdict {
                AcknowledgeType::Accept => delivery.decide(End::Processed),
                AcknowledgeType::Reject => {
                    delivery.decide(End::given_up(DeadLetterCause::Rejected, self.has_dead_letter_queue))
                }
                AcknowledgeType::Release => {
                    delivery.release(&self.limits, self.has_dead_letter_queue).map(Delivery::await_write)
                }
                AcknowledgeType::Renew => delivery.renew(now + self.limits.lock_ms),
            });
        }
        self.replies.push(reply);
    }

    /// Whether a member has all these records. What is done with needs no word any more.
    fn is_with(&self, member: &StrBytes, first: i64, last: i64) -> bool {
        let is_with = |delivery: &Delivery| matches!(&delivery.state, RecordState::Acquired(lock) if lock.member == *member);
        last < self.end
            && self.records.within(first.max(self.start), last).all(|(.., delivery)| is_with(delivery))
    }

    /// A member is gone, and its records are released. The delivery counts: a record may be what has made the
    /// member crash.
    pub fn abandon(&mut self, member: &StrBytes) {
        self.records.change(self.start, self.end, |delivery| match &delivery.state {
            RecordState::Acquired(lock) if lock.member == *member => {
                delivery.release(&self.limits, self.has_dead_letter_queue)
            }
            _ => None,
        });
    }

    /// Takes back what members did not finish in time.
    pub fn tick(&mut self, now: Millis) {
        let limits = self.limits;
        self.records.change(self.start, self.end, |delivery| match &delivery.state {
            RecordState::Acquired(lock) if lock.until <= now => {
                delivery.release(&limits, self.has_dead_letter_queue)
            }
            _ => None,
        });
    }

    /// When something is to be done although nobody asks.
    #[must_use]
    pub fn deadline(&self) -> Option<Millis> {
        let until = |(.., delivery): (i64, i64, &Delivery)| match &delivery.state {
            RecordState::Acquired(lock) => Some(lock.until),
            _ => None,
        };
        let retry = (self.writing.is_none() && self.has_news()).then_some(self.quiet_until);
        self.records.iter().filter_map(until).chain(retry).min()
    }

    /// Whether nothing is lost when this is forgotten and made again from what was written.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        let is_locked = |delivery: &Delivery| matches!(delivery.state, RecordState::Acquired(_));
        self.writing.is_none()
            && !self.has_news()
            && self.next_dead_letters().is_none()
            && !self.records.iter().any(|(.., delivery)| is_locked(delivery))
    }

    fn has_news(&self) -> bool {
        !self.replies.is_empty()
            || self.start_written != Some(self.start)
            || self.records.iter().any(|(.., delivery)| delivery.is_dirty)
    }

    /// The next change to persist, if there is one and no write is pending.
    pub fn take_write(&mut self, now: Millis) -> Option<DeliveryChange> {
        if self.writing.is_some() || now < self.quiet_until || !self.has_news() {
            return None;
        }
        let open = self.records.iter().find(|(.., delivery)| !delivery.is_complete());
        let start = open.map_or(self.end, |(first, ..)| first);
        debug_assert!(start >= self.start, "the persisted start offset never goes back");
        let news = self.records.iter().filter(|(.., delivery)| delivery.is_dirty);
        let news: Vec<_> =
            news.map(|(first, last, delivery)| (first, last, delivery.batch(first, last))).collect();
        for (first, last, _) in &news {
            self.records.change(*first, *last, |delivery| Some(delivery.on_its_way()));
        }
        let ranges = news.iter().map(|(first, last, _)| (*first, *last)).collect();
        self.writing = Some(Writing { start, ranges, replies: std::mem::take(&mut self.replies) });
        let batches = news.into_iter().map(|(.., batch)| batch).filter(|batch| batch.last_offset.0 >= start);
        Some(DeliveryChange { start: Offset(start), batches: batches.collect() })
    }

    /// Completes the write from [`take_write`](Self::take_write). After a failure, members own their records
    /// again.
    pub fn written(&mut self, outcome: Result<(), ResponseError>, now: Millis) {
        let Some(Writing { start, ranges, replies }) = self.writing.take() else { return };
        for (first, last) in ranges {
            self.records.change(first, last, |delivery| delivery.arrived(outcome.is_ok()));
        }
        match outcome {
            Ok(()) => self.start_written = Some(start),
            Err(_) => self.quiet_until = now + RETRY_MS,
        }
        self.advance();
        replies.into_iter().for_each(|reply| reply.send(outcome));
    }

    /// There is nothing for members from `first` to `last`.
    fn give_up(&mut self, first: i64, last: i64) {
        let over = |count| Delivery { state: RecordState::Over(End::GivenUp), count, is_dirty: false };
        self.records.change(first, last, |delivery| {
            (delivery.state == RecordState::Waiting).then(|| over(delivery.count))
        });
        if last >= self.end {
            self.records.set(self.end, last, over(0));
            self.end = last + 1;
        }
    }

    /// Forgets what is done with at the front.
    fn advance(&mut self) {
        let is_over =
            |delivery: &Delivery| matches!(delivery.state, RecordState::Over(_)) && delivery.is_complete();
        let open = self.records.iter().find(|(.., delivery)| !is_over(delivery));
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

/// Adds records to the last portion where they fit, or begins another.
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
