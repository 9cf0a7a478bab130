//! Checks that every replica of a partition holds the same committed records.

use std::collections::HashMap;
use std::time::Duration;

use super::{Finding, Removals};
use crate::clients::operator::{ReplicaContents, StoredRecord};

/// Compares the replicas' records below offset `end`. Replicas run retention and compaction independently, so a
/// replica may lack records that are eligible for removal.
pub(crate) fn differences(
    partition: i32,
    replicas: &[ReplicaContents],
    end: i64,
    removals: &Removals,
    now: Duration,
) -> Vec<Finding> {
    let mut last_offsets = HashMap::new();
    for record in replicas.iter().flat_map(|replica| &replica.records).filter(|_| removals.is_compacted) {
        let last = last_offsets.entry(record.key).or_insert(record.offset);
        *last = record.offset.max(*last);
    }
    let is_compactable = |record: &StoredRecord| {
        let Some(last) = last_offsets.get(&record.key) else { return false };
        record.offset < *last || (record.value.is_none() && removals.permit_expiry(Duration::ZERO, now))
    };

    let mut findings = Vec::new();
    for replica in replicas {
        let ReplicaContents { node, start, local_start, .. } = *replica;
        // The log's size determines whether `retention.bytes` can explain its start offset. If part of the log is
        // only in remote storage, the size is unknown, so assume that it exceeds any limit.
        let bytes = if local_start > start { u64::MAX } else { replica.bytes };
        let may_start = removals.permit_start(partition, start, bytes, now);

        for other in replicas.iter().filter(|other| other.node != node) {
            let holder = other.node;
            if !may_start && !removals.is_compacted && other.start < start {
                findings.push(Finding::ReplicaLacks { partition, offset: other.start, node, holder });
            }
            let is_compared = |record: &&StoredRecord| {
                let is_lost_head = record.offset < start && !may_start && removals.is_compacted;
                record.offset < end && (record.offset >= local_start || is_lost_head)
            };
            for record in other.records.iter().filter(is_compared) {
                let offset = record.offset;
                match find(replica, offset) {
                    Some(own) if own != record && node < holder => {
                        findings.push(Finding::ReplicasDiffer { partition, offset, nodes: [node, holder] });
                    }
                    None if !is_compactable(record) => {
                        findings.push(Finding::ReplicaLacks { partition, offset, node, holder });
                    }
                    _ => {}
                }
            }
        }
    }
    findings
}

fn find(replica: &ReplicaContents, offset: i64) -> Option<&StoredRecord> {
    replica.records.get(replica.records.binary_search_by_key(&offset, |record| record.offset).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Offset, key and value.
    type Row = (i64, u64, Option<u64>);

    const ALL: [Row; 4] = [(0, 1, Some(10)), (1, 2, Some(20)), (2, 1, Some(11)), (3, 2, None)];

    fn replica(node: i32, start: i64, rows: &[Row]) -> ReplicaContents {
        let records = rows.iter().map(|&(offset, key, value)| StoredRecord { offset, key: Some(key), value });
        ReplicaContents { node, start, local_start: start, bytes: 0, records: records.collect() }
    }

    fn compare(first: &[Row], second: ReplicaContents, removals: &Removals) -> Vec<Finding> {
        differences(0, &[replica(1, 0, first), second], 4, removals, Duration::ZERO)
    }

    const fn lacks(offset: i64) -> Finding {
        Finding::ReplicaLacks { partition: 0, offset, node: 2, holder: 1 }
    }

    #[test]
    fn a_missing_or_different_record_is_found() {
        let none = Removals::default();
        assert_eq!(compare(&ALL, replica(2, 0, &ALL), &none), []);
        assert_eq!(compare(&ALL, replica(2, 0, &ALL[..3]), &none), [lacks(3)]);
        let changed = replica(2, 0, &[ALL[0], (1, 2, Some(99)), ALL[2], ALL[3]]);
        assert!(matches!(compare(&ALL, changed, &none)[..], [Finding::ReplicasDiffer { offset: 1, .. }]));
    }

    #[test]
    fn an_unexplained_higher_log_start_offset_is_found() {
        assert_eq!(compare(&ALL, replica(2, 2, &ALL[2..]), &Removals::default()), [lacks(0)]);
        assert_eq!(compare(&ALL, replica(2, 2, &ALL[2..]), &Removals::below([(0, 2)].into())), []);
    }

    #[test]
    fn offloaded_records_do_not_count_as_missing() {
        let offloaded = ReplicaContents { start: 0, ..replica(2, 2, &ALL[2..]) };
        assert_eq!(compare(&ALL, offloaded, &Removals::default()), []);
    }

    #[test]
    fn replicas_may_be_compacted_differently_but_agree_on_each_keys_last_value() {
        let compacted = Removals::internal([].into_iter());
        assert_eq!(compare(&ALL, replica(2, 0, &[ALL[2]]), &compacted), []);
        assert_eq!(compare(&ALL, replica(2, 0, &[ALL[0]]), &compacted), [lacks(2)]);
        // The first replica has lost the tombstone, and kept the value.
        assert_eq!(compare(&ALL[..3], replica(2, 0, &[ALL[2]]), &compacted), [lacks(1)]);
    }
}
