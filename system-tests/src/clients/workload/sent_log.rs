//! A compact in-memory log of the records that producers have sent. It uses about ten bytes per record.

use std::collections::BTreeMap;

use super::history::{Outcome, Sent};
use super::packed::{Packed, to_column, to_time};
use super::record::Stamp;

/// The maximum number of records in a verified workload. Verification needs about 300 bytes of memory per record.
pub(crate) const RECORDS_MAX: usize = 5_000_000;
/// The maximum number of records sampled from a workload that is not verified.
const SAMPLE_MAX: usize = 200_000;

/// The outcome code for a record that was acknowledged without an offset. Each send's outcome is stored as one
/// integer: codes above this one are offsets, and codes below it encode an index into `errors`.
const NO_OFFSET: i64 = -1;

/// The error returned when the producers of the named topic have sent more records than can be verified.
#[derive(Debug, thiserror::Error)]
#[error(
    "the history of {0} has reached its limit of {RECORDS_MAX} records\n\
     lower the producer's `rate`, shorten the scenario, or set `check = false`"
)]
pub(crate) struct HistoryFull(pub(crate) String);

#[derive(Default)]
pub(super) struct SentLog {
    rows: Packed<7>,
    /// The distinct error messages. The list is bounded, because librdkafka has a fixed set of errors.
    errors: Vec<String>,
    last_offsets: BTreeMap<i32, i64>,
    limit: usize,
    /// Whether to downsample at the size limit, by dropping every second record.
    is_sampled: bool,
    /// One in every `stride` records is kept.
    stride: usize,
    pushed: usize,
}

impl SentLog {
    pub(super) fn complete() -> Self {
        Self { limit: RECORDS_MAX, stride: 1, ..Self::default() }
    }

    pub(super) fn sampled() -> Self {
        Self { limit: SAMPLE_MAX, is_sampled: true, ..Self::complete() }
    }

    pub(super) fn push(&mut self, sent: &Sent) {
        if let Some(offset) = sent.offset() {
            let last = self.last_offsets.entry(sent.partition).or_insert(offset);
            *last = offset.max(*last);
        }

        if self.pushed.is_multiple_of(self.stride) {
            let [producer, sequence, transaction] = sent.stamp.to_columns();
            let outcome = self.outcome_column(&sent.outcome);
            let [sent_at, done_at] = [sent.sent_at, sent.done_at].map(to_column);
            self.rows.push([
                producer,
                sequence,
                transaction,
                sent.partition.into(),
                outcome,
                sent_at,
                done_at,
            ]);
        }
        self.pushed += 1;

        if self.is_sampled && self.is_full() {
            let all = std::mem::take(&mut self.rows);
            all.iter().step_by(2).for_each(|row| self.rows.push(row));
            self.stride *= 2;
        }
    }

    /// Whether the log has reached its size limit, so that the producers must stop. In-flight records are still
    /// logged.
    pub(super) const fn is_full(&self) -> bool {
        self.rows.len() >= self.limit
    }

    pub(super) const fn stride(&self) -> usize {
        self.stride
    }

    /// The highest acknowledged offset, by partition.
    pub(super) const fn last_offsets(&self) -> &BTreeMap<i32, i64> {
        &self.last_offsets
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Sent> {
        self.rows.iter().filter_map(
            |[producer, sequence, transaction, partition, outcome, sent_at, done_at]| {
                Some(Sent {
                    stamp: Stamp::from_columns([producer, sequence, transaction])?,
                    partition: i32::try_from(partition).ok()?,
                    outcome: self.outcome(outcome),
                    sent_at: to_time(sent_at),
                    done_at: to_time(done_at),
                })
            },
        )
    }

    pub(super) fn to_vec(&self) -> Vec<Sent> {
        let mut all = Vec::with_capacity(self.rows.len());
        all.extend(self.iter());
        all
    }

    fn outcome_column(&mut self, outcome: &Outcome) -> i64 {
        match outcome {
            Outcome::Acknowledged { offset } => offset.unwrap_or(NO_OFFSET),
            Outcome::Unknown { error } => {
                let index = self.errors.iter().position(|known| known == error).unwrap_or_else(|| {
                    self.errors.push(error.clone());
                    self.errors.len() - 1
                });
                NO_OFFSET - 1 - index as i64
            }
        }
    }

    fn outcome(&self, column: i64) -> Outcome {
        match usize::try_from(NO_OFFSET - 1 - column) {
            Ok(index) => Outcome::Unknown { error: self.errors.get(index).cloned().unwrap_or_default() },
            Err(_) => Outcome::Acknowledged { offset: (column != NO_OFFSET).then_some(column) },
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::clients::workload::RecordId;

    fn sent(sequence: u64, outcome: Outcome) -> Sent {
        let stamp =
            Stamp { id: RecordId { producer: 2, sequence }, transaction: (sequence > 1).then_some(0) };
        let sent_at = Duration::from_micros(sequence);
        Sent { stamp, partition: 1, outcome, sent_at, done_at: sent_at * 3 }
    }

    fn push_acknowledged(log: &mut SentLog, records: u32) {
        for index in 0..records {
            log.push(&sent(index.into(), Outcome::Acknowledged { offset: Some(index.into()) }));
        }
    }

    #[test]
    fn every_outcome_is_read_back() {
        let acknowledged = [Some(0), None, Some(9)].map(|offset| Outcome::Acknowledged { offset });
        let unknown = ["a", "b", "a"].map(|error| Outcome::Unknown { error: error.into() });
        let all: Vec<_> = (0..).zip([acknowledged, unknown].concat()).map(|(at, it)| sent(at, it)).collect();
        let mut log = SentLog::complete();
        all.iter().for_each(|sent| log.push(sent));
        assert_eq!(format!("{:?}", log.to_vec()), format!("{all:?}"));
    }

    #[test]
    fn a_complete_log_is_full_at_its_limit_and_drops_nothing() {
        let mut log = SentLog { limit: 8, ..SentLog::complete() };
        push_acknowledged(&mut log, 10);
        assert!(log.is_full());
        assert_eq!(log.to_vec().len(), 10);
    }

    #[test]
    fn a_sampled_log_stays_below_its_limit() {
        let mut log = SentLog { limit: 8, ..SentLog::sampled() };
        push_acknowledged(&mut log, 100);
        assert!(!log.is_full());
        let sequences: Vec<_> = log.iter().map(|sent| sent.stamp.id.sequence).collect();
        assert_eq!(sequences, [0, 16, 32, 48, 64, 80, 96]);
        assert_eq!(log.last_offsets()[&1], 99);
    }
}
