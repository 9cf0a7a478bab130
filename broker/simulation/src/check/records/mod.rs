//! What the clients have sent and seen, and whether a response agrees with it.
//!
//! What may be missing follows from the plan: retention, compaction, trims, and faults beyond what the replication
//! tolerates. It never follows from what a broker says.

mod batches;
mod compaction;

use std::collections::BTreeMap;

use super::{Kind, Validity, report};
use crate::os::clock;
use crate::plan::Topic;
pub(crate) use batches::{Entry, decode, encode, without_batches_below};

/// A topic of the plan, and one of its partitions.
pub(crate) type Partition = (usize, usize);
pub(crate) type RecordId = usize;
pub(crate) type TransactionId = usize;

#[derive(Clone, Debug)]
pub(crate) struct Sent {
    pub(crate) key: u64,
    /// `None` for a tombstone.
    pub(crate) value_bytes: Option<usize>,
    pub(crate) transaction: Option<TransactionId>,
    pub(crate) wall_ms: i64,
    sent_ms: u64,
    offset: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Its producer has not asked to commit, and after an error never will.
    NotAsked,
    Asked,
    Committed,
    /// It was asked to commit, and a consumer has seen it aborted.
    Aborted,
}

struct Transaction {
    decision: Decision,
    began_ms: u64,
    ended_ms: Option<u64>,
    /// Whether a restore may have kept only a part of it.
    is_torn: bool,
}

/// What is known to be at an offset: a record, or with `None` a transaction marker.
#[derive(Clone, Copy, Debug)]
struct Fact {
    record: Option<RecordId>,
    learned_ms: u64,
}

#[derive(Default)]
pub(crate) struct History {
    pub(crate) validity: Validity,
    facts: BTreeMap<i64, Fact>,
    by_key: BTreeMap<u64, Vec<RecordId>>,
    /// Records below this offset may have been trimmed.
    pub(crate) trimmable_below: i64,
    /// Records below this offset have been trimmed.
    pub(crate) trimmed_below: i64,
}

/// What a topic's settings allow.
pub(crate) struct Rules {
    pub(crate) is_compacted: bool,
    retention_ms: Option<i64>,
    /// Whether its oldest records may go at any age.
    pub(crate) has_size_limit: bool,
    /// As in Kafka, a replica that lags by more than `delete.retention.ms` misses tombstones and markers.
    pub(crate) may_miss_deletions: bool,
}

pub(crate) struct Records {
    pub(crate) rules: Vec<Rules>,
    pub(crate) histories: BTreeMap<Partition, History>,
    /// That of the transaction coordinators' logs.
    pub(crate) transaction_validity: Validity,
    /// By how much any clock has been wrong.
    pub(crate) skew_ms_max: i64,
    pub(crate) sent: Vec<Sent>,
    transactions: Vec<Transaction>,
    /// Producers' state may have expired or been lost at this time, so a retry across it may be appended again.
    pub(crate) retries_unsafe_ms: u64,
}

/// A part of a log, as one response or one replica's files have it.
pub(crate) struct Read<'a> {
    pub(crate) partition: Partition,
    pub(crate) source: &'a str,
    pub(crate) asked_ms: u64,
    /// The offsets that it covers.
    pub(crate) range: std::ops::Range<i64>,
    pub(crate) entries: &'a [Entry],
}

impl Records {
    pub(crate) fn new(topics: &[Topic]) -> Self {
        let rules = |topic: &Topic| {
            let deletes = topic.setting("cleanup.policy").contains("delete");
            let limit = |key| topic.setting(key).parse().ok().filter(|limit| deletes && *limit >= 0);
            Rules {
                is_compacted: topic.setting("cleanup.policy").contains("compact"),
                retention_ms: limit("retention.ms"),
                has_size_limit: limit("retention.bytes").is_some(),
                may_miss_deletions: false,
            }
        };
        let partitions = topics
            .iter()
            .enumerate()
            .flat_map(|(index, topic)| (0..topic.partitions.len()).map(move |it| (index, it)));
        Self {
            rules: topics.iter().map(rules).collect(),
            histories: partitions.map(|partition| (partition, History::default())).collect(),
            transaction_validity: Validity::default(),
            skew_ms_max: 0,
            sent: Vec::new(),
            transactions: Vec::new(),
            retries_unsafe_ms: 0,
        }
    }

    pub(crate) fn history(&mut self, partition: Partition) -> &mut History {
        self.histories.get_mut(&partition).expect("the plan has the partition")
    }

    pub(crate) fn new_record(
        &mut self,
        partition: Partition,
        key: u64,
        value_bytes: Option<usize>,
        transaction: Option<TransactionId>,
    ) -> RecordId {
        let id = self.sent.len();
        self.sent.push(Sent {
            key,
            value_bytes,
            transaction,
            wall_ms: clock::wall_ms(),
            sent_ms: clock::now_ms(),
            offset: None,
        });
        self.history(partition).by_key.entry(key).or_default().push(id);
        id
    }

    pub(crate) fn begin_transaction(&mut self) -> TransactionId {
        self.transactions.push(Transaction {
            decision: Decision::NotAsked,
            began_ms: clock::now_ms(),
            ended_ms: None,
            is_torn: false,
        });
        self.transactions.len() - 1
    }

    pub(crate) fn decide(&mut self, transaction: TransactionId, decision: Decision) {
        self.transactions[transaction].decision = decision;
    }

    pub(crate) fn on_transaction_ended(&mut self, transaction: TransactionId) {
        self.transactions[transaction].ended_ms = Some(clock::now_ms());
    }

    /// Whether the plan has allowed no loss in the coordinators' logs since the transaction began.
    pub(crate) fn is_whole(&self, transaction: TransactionId) -> bool {
        self.transaction_validity.covers(self.transactions[transaction].began_ms)
    }

    /// Allows the loss of anything in a partition, until its validity resumes.
    pub(crate) fn allow_loss(&mut self, partition: Partition) {
        let history = self.history(partition);
        history.validity.suspend();
        history.facts.clear();
        history.trimmed_below = 0;
    }

    /// Forgets what a disaster may have undone in a partition: everything from `offset` on, or learned from `time_ms` on.
    pub(crate) fn forget(&mut self, partition: Partition, offset: i64, time_ms: u64) {
        self.history(partition).facts.retain(|at, fact| *at < offset && fact.learned_ms < time_ms);
        let kept = &self.histories[&partition];
        for id in kept.by_key.values().flatten() {
            self.sent[*id].offset.take_if(|offset| !kept.facts.contains_key(offset));
        }
    }

    /// A disaster may have kept only a part of each transaction that had not ended before `time_ms`.
    pub(crate) fn tear_transactions(&mut self, time_ms: u64) {
        for transaction in &mut self.transactions {
            transaction.is_torn |= transaction.ended_ms.is_none_or(|ended_ms| ended_ms >= time_ms);
        }
    }

    pub(crate) fn note_skew(&mut self, skew_ms: i64) {
        self.skew_ms_max = self.skew_ms_max.max(skew_ms.abs());
    }

    pub(crate) fn allow_trim(&mut self, partition: Partition, offset: i64) {
        let history = self.history(partition);
        history.trimmable_below = history.trimmable_below.max(offset);
    }

    pub(crate) fn on_trimmed(&mut self, partition: Partition, asked_ms: u64, offset: i64) {
        let history = self.history(partition);
        if history.validity.covers(asked_ms) {
            history.trimmed_below = history.trimmed_below.max(offset);
        }
    }

    pub(crate) fn known_end(&self, partition: Partition) -> i64 {
        self.histories[&partition].facts.last_key_value().map_or(0, |(offset, _)| offset + 1)
    }

    /// Notes that `offset` holds `record`, according to a request that was sent at `asked_ms`.
    pub(crate) fn on_seen(
        &mut self,
        partition: Partition,
        source: &str,
        asked_ms: u64,
        offset: i64,
        record: Option<RecordId>,
    ) {
        let history = self.history(partition);
        let validity = history.validity;
        if !validity.covers(asked_ms) {
            return;
        }
        let name = name(partition, offset);
        let fact = *history.facts.entry(offset).or_insert(Fact { record, learned_ms: clock::now_ms() });
        if fact.record != record {
            return report(
                Kind::RecordChanged,
                format!("{} has {record:?} according to {source}, after {fact:?}", name()),
            );
        }
        let Some(sent) = record.map(|record| &mut self.sent[record]) else { return };
        let earlier = *sent.offset.get_or_insert(offset);
        if earlier != offset && validity.covers(sent.sent_ms) && sent.sent_ms > self.retries_unsafe_ms {
            report(
                Kind::RecordRepeated,
                format!("{} has {record:?} according to {source}, as has offset {earlier}", name()),
            );
        }
        sent.offset = Some(earlier.max(offset));
    }

    pub(crate) fn on_read(&mut self, read: &Read<'_>) {
        let Read { partition, source, asked_ms, .. } = *read;
        for entry in read.entries {
            self.on_seen(partition, source, asked_ms, entry.offset, entry.record);
            if let (Some(record), Some(is_shown)) = (entry.record, entry.is_shown) {
                self.on_decided(read, entry.offset, record, is_shown);
            }
        }
        if !self.histories[&partition].validity.covers(asked_ms) || read.range.is_empty() {
            return;
        }
        for (offset, fact) in self.histories[&partition].facts.range(read.range.clone()) {
            let is_present = read.entries.binary_search_by_key(offset, |entry| entry.offset).is_ok();
            if !is_present
                && !self.may_be_compacted(partition, *offset, fact.record)
                && !self.may_be_deleted(partition, *offset, *fact)
            {
                report(
                    Kind::RecordLost,
                    format!("{source} lacks {}, after {fact:?}", name(partition, *offset)()),
                );
            }
        }
    }

    /// Checks that nothing is missing below a log's start.
    pub(crate) fn on_start(&self, partition: Partition, source: &str, start: i64) {
        let is_needed = |(offset, fact): &(&i64, &Fact)| {
            !self.may_be_deleted(partition, **offset, **fact)
                && !self.may_be_compacted(partition, **offset, fact.record)
        };
        let facts = self.histories[&partition].facts.range(..start);
        if let Some((offset, fact)) = facts.rev().take(50).find(is_needed) {
            report(
                Kind::RecordLost,
                format!("{source} starts at {start}, without {}, after {fact:?}", name(partition, *offset)()),
            );
        }
    }

    /// Checks a log's start and end, once nothing is being written.
    pub(crate) fn on_final_range(&self, partition: Partition, source: &str, range: std::ops::Range<i64>) {
        self.on_start(partition, source, range.start);
        let history = &self.histories[&partition];
        if let Some((offset, fact)) = history.facts.range(range.end..).next() {
            report(
                Kind::RecordLost,
                format!("{source} ends before {}, after {fact:?}", name(partition, *offset)()),
            );
        }
        if range.start < history.trimmed_below {
            let detail = format!(
                "{source} starts at {}, after a trim to {}",
                name(partition, range.start)(),
                history.trimmed_below
            );
            report(Kind::DeletedReturned, detail);
        }
    }

    fn may_be_deleted(&self, partition: Partition, offset: i64, fact: Fact) -> bool {
        let rules = &self.rules[partition.0];
        let Some(record) = fact.record else { return true };
        let age_ms = clock::wall_ms() + 2 * self.skew_ms_max - self.sent[record].wall_ms;
        let has_expired = rules.retention_ms.is_some_and(|retention_ms| age_ms >= retention_ms);
        rules.has_size_limit || has_expired || offset < self.histories[&partition].trimmable_below
    }

    /// The decision on the record's transaction, unless a loss leaves it open. Other records count as committed.
    fn decision(&self, partition: Partition, record: RecordId) -> Option<Decision> {
        let Some(id) = self.sent[record].transaction else { return Some(Decision::Committed) };
        let Transaction { decision, began_ms, is_torn, .. } = self.transactions[id];
        let is_whole = self.transaction_validity.covers(began_ms)
            && self.histories[&partition].validity.covers(began_ms);
        if is_whole && !is_torn && !self.rules[partition.0].may_miss_deletions {
            Some(decision)
        } else {
            None
        }
    }

    fn on_decided(&mut self, read: &Read<'_>, offset: i64, record: RecordId, is_shown: bool) {
        let transaction = self.sent[record].transaction;
        let describe = || format!("{} of transaction {transaction:?}", name(read.partition, offset)());
        match (self.decision(read.partition, record), transaction) {
            (Some(Decision::NotAsked), _) if is_shown => {
                report(Kind::UncommittedShown, format!("{} shows {}", read.source, describe()))
            }
            (Some(Decision::Aborted), _) if is_shown => report(
                Kind::NotAtomic,
                format!("{} shows {}, which has hidden records", read.source, describe()),
            ),
            (Some(Decision::Committed), _) if !is_shown => {
                report(Kind::NotAtomic, format!("{} hides {}, which is committed", read.source, describe()))
            }
            (Some(Decision::Asked), Some(id)) => {
                self.decide(id, if is_shown { Decision::Committed } else { Decision::Aborted })
            }
            _ => {}
        }
    }
}

/// Formats a place in a log when it is called.
fn name((topic, partition): Partition, offset: i64) -> impl Fn() -> String {
    move || format!("topic{topic}-{partition}@{offset}")
}
