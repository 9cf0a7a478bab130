//! A partition's log, and the model of what a share group must do with each of its records.

use coordinator::journal::Millis;
use coordinator::share::{Acquired, DeliveryLimits};
use kafka_protocol::protocol::StrBytes;
use wire::ids::Offset;

use crate::generated::fault::Faults;

/// The number of batches that one read returns.
const READ_BATCHES: usize = 5;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Progress {
    /// The record must be delivered.
    #[default]
    Due,
    /// The record must still be delivered, but its last allowed attempt was in the same fetch as a poison record that
    /// crashed the consumer. A correct broker avoids this state by delivering records one at a time on their last
    /// attempt, as Kafka does.
    DueAfterPoison,
    /// Redelivery is optional: the record was processed, or has reached the delivery count limit.
    Optional,
    /// The record must not be delivered: it was acknowledged, or is below the group's start offset.
    Done,
}

#[derive(Clone, Debug, Default)]
struct Record {
    is_poison: bool,
    progress: Progress,
    lock: Option<(StrBytes, Millis)>,
}

#[derive(Debug, Default)]
pub(in crate::generated) struct Records {
    /// The records, indexed by offset. An entry is `None` if compaction has removed the record.
    records: Vec<Option<Record>>,
    /// The first and last offset of each batch.
    batches: Vec<(Offset, Offset)>,
    pub(super) log_start: i64,
    /// Whether an admin request has reset the group's offsets.
    was_restarted: bool,
    /// Whether the last offset reset has an unknown outcome. If so, the group's progress is not checked.
    is_uncertain: bool,
}

impl Records {
    pub(in crate::generated) fn end(&self) -> i64 {
        self.records.len() as i64
    }

    pub(in crate::generated) fn append(&mut self, count: i64, gap: i64, poison: Option<i64>) {
        self.records.extend((0..gap).map(|_| None));
        self.batches.push((Offset(self.end()), Offset(self.end() + count - 1)));
        self.records
            .extend((0..count).map(|at| Some(Record { is_poison: poison == Some(at), ..Record::default() })));
    }

    pub(in crate::generated) fn delete_oldest(&mut self, count: i64) {
        self.log_start = (self.log_start + count).min(self.end());
    }

    pub(super) fn read(&self, from: Offset) -> Vec<(Offset, Offset)> {
        self.batches.iter().filter(|(_, last)| *last >= from).take(READ_BATCHES).copied().collect()
    }

    /// Resets the group to `start`. `None` means that the reset's outcome is unknown.
    pub(super) fn restart(&mut self, start: Option<i64>) {
        self.was_restarted = true;
        self.is_uncertain = start.is_none();
        for (offset, record) in (0..).zip(&mut self.records) {
            let Some(record) = record else { continue };
            record.lock = None;
            record.progress = if Some(offset) < start { Progress::Done } else { Progress::Due };
        }
    }

    /// Checks that the records of one fetch were allowed to be delivered, and updates the model. Returns whether they
    /// include a poison record, which crashes the consumer.
    pub(super) fn delivered(
        &mut self,
        acquired: &[Acquired],
        member_id: &StrBytes,
        limits: &DeliveryLimits,
        now: Millis,
        faults: &mut Faults,
    ) -> bool {
        let is_poisoned = acquired.iter().any(|range| self.range(*range).any(|record| record.is_poison));
        for range in acquired {
            if range.deliveries > limits.deliveries_max {
                faults.report("share-delivery-limit-exceeded", format!("{range:?}"));
            }
            for offset in range.first.0..=range.last.0 {
                let is_deleted = offset < self.log_start;
                let Some(record) = self.records[offset as usize].as_mut().filter(|_| !is_deleted) else {
                    faults.report("share-delivers-missing-record", format!("offset {offset}"));
                    continue;
                };
                if record.progress == Progress::Done && !self.is_uncertain {
                    let name =
                        if self.was_restarted { "share-restart-ignored" } else { "share-record-returns" };
                    faults.report(name, format!("offset {offset} is delivered, and needs no delivery"));
                }
                let former = record.lock.replace((member_id.clone(), now + limits.lock_ms));
                if let Some((holder, _)) = former.filter(|(_, until)| *until > now) {
                    faults.report(
                        "share-record-locked-twice",
                        format!("{holder} and {member_id} have {offset}"),
                    );
                }
                if range.deliveries >= limits.deliveries_max && record.progress == Progress::Due {
                    let is_victim = is_poisoned && !record.is_poison;
                    record.progress = if is_victim { Progress::DueAfterPoison } else { Progress::Optional };
                }
            }
        }
        is_poisoned
    }

    /// Records that a consumer has accepted or rejected the range. Redelivery is still allowed until the
    /// acknowledgement succeeds.
    pub(super) fn processed(&mut self, range: Acquired) {
        for record in self.range(range).filter(|record| record.progress != Progress::Done) {
            record.progress = Progress::Optional;
        }
    }

    /// Records that the acknowledgement of the range has succeeded, so its records must never be delivered again.
    pub(super) fn acknowledged(&mut self, range: Acquired) {
        self.range(range).for_each(|record| record.progress = Progress::Done);
    }

    pub(super) fn unlock(&mut self, range: Acquired, member_id: &StrBytes) {
        self.range(range).for_each(|record| record.unlock(member_id));
    }

    pub(super) fn unlock_member(&mut self, member_id: &StrBytes) {
        self.records.iter_mut().flatten().for_each(|record| record.unlock(member_id));
    }

    pub(super) fn unlock_all(&mut self) {
        self.records.iter_mut().flatten().for_each(|record| record.lock = None);
    }

    /// Checks that no record is still due. Called once the leader has nothing more to deliver.
    pub(super) fn check_all_processed(&self, faults: &mut Faults) {
        if self.is_uncertain {
            return;
        }
        for (offset, record) in self.records.iter().enumerate().skip(self.log_start as usize) {
            let name = match record.as_ref().map(|record| record.progress) {
                Some(Progress::Due) if self.was_restarted => "share-restart-ignored",
                Some(Progress::Due) => "share-record-skipped",
                Some(Progress::DueAfterPoison) => "share-poison-takes-neighbours",
                Some(Progress::Optional | Progress::Done) | None => continue,
            };
            faults.report(name, format!("offset {offset} of {} was never processed", self.end()));
        }
    }

    fn range(&mut self, range: Acquired) -> impl Iterator<Item = &mut Record> {
        self.records[range.first.0 as usize..=range.last.0 as usize].iter_mut().flatten()
    }
}

impl Record {
    fn unlock(&mut self, member_id: &StrBytes) {
        self.lock.take_if(|(holder, _)| holder == member_id);
    }
}
