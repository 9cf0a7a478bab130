//! Determines which records may legitimately be missing from a topic, based on the scenario's own requests and
//! never on what a broker reports.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::settings::{
    CLEANUP_POLICY, DELETE_RETENTION_MS, NodeSettings, PRESSURE_RETENTION_MS, Period, Property,
    RETENTION_BYTES, RETENTION_MS,
};
use crate::clients::operator::{Change, Effect, Entry};
use crate::clients::workload::Clock;

/// The time allowed for a confirmed metadata change to reach the brokers.
const PROPAGATION: Duration = Duration::from_secs(2);

/// A retention limit, and the time until which it applied.
#[derive(Clone, Copy, Debug)]
struct Limit {
    value: u64,
    until: Duration,
}

/// The facts about a record that decide whether it may have been removed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    pub(super) partition: i32,
    /// The record's offset, or a lower bound if the exact offset is unknown.
    pub(super) offset: i64,
    pub(super) sent_at: Duration,
    /// An upper bound for the size of the log from this record on.
    pub(super) bytes_from: u64,
}

/// The ways in which the records of one topic may have been removed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Removals {
    /// The offsets of DeleteRecords requests, by partition.
    deleted_below: BTreeMap<i32, i64>,
    /// For each partition, the time of the last `DeleteRecords` request that asked to delete everything up to the
    /// high watermark. Any record sent before that time may be missing.
    emptied_at: BTreeMap<i32, Duration>,
    retention_ms: Vec<Limit>,
    retention_bytes: Vec<Limit>,
    /// The lowest `delete.retention.ms` that the topic has had.
    tombstone_ms: Option<u64>,
    clock_skew: Duration,
    /// Whether the topic has ever been compacted.
    pub(crate) is_compacted: bool,
    /// The time up to which the scenario allows data loss. Records sent before then may be missing, and their offsets
    /// may have been reused.
    pub(crate) lost_until: Option<Duration>,
}

impl Removals {
    /// Allows the removal of only the records below each partition's offset in `starts`.
    pub(crate) fn below(starts: BTreeMap<i32, i64>) -> Self {
        Self { deleted_below: starts, ..Self::default() }
    }

    /// The removals allowed in a topic that a coordinator or an application has created. It may be compacted, and its
    /// owner may delete old records.
    pub(crate) fn internal(partitions: impl Iterator<Item = i32>) -> Self {
        let starts = partitions.map(|partition| (partition, i64::MAX)).collect();
        Self { is_compacted: true, tombstone_ms: Some(0), ..Self::below(starts) }
    }

    pub(crate) fn of(topic: &str, journal: &[Entry], nodes: &[NodeSettings<'_>], clock: Clock) -> Self {
        let periods = |property: &Property| property.periods(topic, journal, nodes);
        let known_at = |at: Instant| clock.time_of(at) + PROPAGATION;
        let end = |period: &Period| period.until.map_or(Duration::MAX, known_at);

        let policies = periods(&CLEANUP_POLICY);
        let deletes_until = policies.iter().filter(|policy| policy.value.contains("delete")).map(end).max();
        let limits = |property: &Property| -> Vec<Limit> {
            let limit = |period: &Period| {
                Some(Limit { value: number(period)?, until: end(period).min(deletes_until?) })
            };
            periods(property).iter().filter_map(limit).collect()
        };
        let mut removals = Self {
            retention_ms: [limits(&RETENTION_MS), limits(&PRESSURE_RETENTION_MS)].concat(),
            retention_bytes: limits(&RETENTION_BYTES),
            tombstone_ms: periods(&DELETE_RETENTION_MS).iter().filter_map(number).min(),
            is_compacted: policies.iter().any(|policy| policy.value.contains("compact")),
            ..Self::default()
        };

        for entry in journal {
            let is_pending = entry.effect == Effect::Pending;
            match &entry.change {
                Change::DeleteRecords { topic: name, partition, offset } if name == topic => {
                    let at = if is_pending { Duration::MAX } else { clock.time_of(entry.at) };
                    removals.add_deletion(*partition, *offset, at);
                }
                Change::DeleteTopic(name) if name == topic => removals.lost_until = Some(known_at(entry.at)),
                Change::DeclareLoss(name) if name == topic => {
                    removals.lost_until = removals.lost_until.max(Some(clock.time_of(entry.at)));
                }
                Change::DeclareClockSkew(skew) => removals.clock_skew = removals.clock_skew.max(*skew),
                _ => {}
            }
        }
        removals
    }

    fn add_deletion(&mut self, partition: i32, offset: i64, at: Duration) {
        if offset < 0 {
            let emptied_at = self.emptied_at.entry(partition).or_default();
            *emptied_at = at.max(*emptied_at);
        } else {
            let below = self.deleted_below.entry(partition).or_default();
            *below = offset.max(*below);
        }
    }

    /// Whether retention or DeleteRecords may have removed a record by `now`.
    pub(super) fn permit(&self, record: Candidate, now: Duration) -> bool {
        let Candidate { partition, offset, sent_at, bytes_from } = record;
        // Check the record's current age and size against earlier retention limits as well as the current ones,
        // because a broker that is cut off from the controller may still enforce an old limit.
        let exceeds = |limits: &[Limit], value: u64| {
            limits.iter().any(|limit| sent_at <= limit.until && value >= limit.value)
        };
        self.deleted_below.get(&partition).is_some_and(|below| offset < *below)
            || self.emptied_at.get(&partition).is_some_and(|at| sent_at <= *at)
            || exceeds(&self.retention_ms, self.age_ms(sent_at, now))
            || exceeds(&self.retention_bytes, bytes_from)
    }

    /// Whether retention, `DeleteRecords` or a data loss that the scenario allows can explain why a replica's log
    /// starts at offset `start`. `bytes` is the log's size, which is compared with `retention.bytes`.
    pub(crate) fn permit_start(&self, partition: i32, start: i64, bytes: u64, now: Duration) -> bool {
        let last = Candidate { partition, offset: start - 1, sent_at: Duration::ZERO, bytes_from: bytes };
        start <= 0 || self.lost_until.is_some() || self.permit(last, now)
    }

    /// Whether compaction may have removed a tombstone by `now`.
    pub(crate) fn permit_expiry(&self, sent_at: Duration, now: Duration) -> bool {
        self.tombstone_ms.is_some_and(|lifetime_ms| self.age_ms(sent_at, now) >= lifetime_ms)
    }

    fn age_ms(&self, sent_at: Duration, now: Duration) -> u64 {
        now.saturating_sub(sent_at).saturating_add(self.clock_skew).as_millis().try_into().unwrap_or(u64::MAX)
    }
}

/// Parses a limit. Returns `None` for a negative value, which means unlimited.
fn number(period: &Period) -> Option<u64> {
    period.value.trim().parse().ok()
}

#[cfg(test)]
mod tests;
