//! Checks that a consumer group's committed offsets never move backwards.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::Finding;
use crate::clients::workload::{Commit, Read, Resumption};

/// Finds acknowledged offset commits that were lost. Compares them with the offsets at which members resumed, and
/// with the coordinator's final offsets if those are given in `fetched`.
pub(crate) fn rewound(
    group: &str,
    commits: &[Commit],
    resumptions: &[Resumption],
    reads: &[Read],
    fetched: Option<&BTreeMap<i32, i64>>,
) -> Vec<Finding> {
    let mut by_partition: BTreeMap<i32, Vec<Commit>> = BTreeMap::new();
    for commit in commits {
        by_partition.entry(commit.partition).or_default().push(*commit);
    }

    let mut findings = Vec::new();
    for (partition, commits) in by_partition {
        let finding = |committed, offset, is_resumption| Finding::CommitWentBack {
            group: group.into(),
            partition,
            committed,
            offset,
            is_resumption,
        };
        for resumption in resumptions.iter().filter(|resumption| resumption.partition == partition) {
            let Resumption { offset, assigned_at, .. } = *resumption;
            // `offset` is that of the first record that the member received after its assignment. The committed
            // offset that it resumed from may be lower, because consumers skip transaction markers and aborted
            // records. It can be anywhere from just after the preceding record up to `offset`.
            let candidates = || {
                let earlier = reads.iter().filter(|read| read.partition == partition && read.offset < offset);
                earlier.map(|read| read.offset + 1).max().unwrap_or(0)..=offset
            };
            let committed = lost_commit(&commits, offset, assigned_at, candidates);
            findings.extend(committed.map(|committed| finding(committed, offset, true)));
        }
        if let Some(fetched) = fetched {
            let offset = fetched.get(&partition).copied().unwrap_or(-1);
            let committed = lost_commit(&commits, offset, Duration::MAX, || offset..=offset);
            findings.extend(committed.map(|committed| finding(committed, offset, false)));
        }
    }
    findings
}

/// Checks whether a group that was found at `offset` at time `at` has lost an offset commit. Returns the highest
/// offset above `offset` whose commit was acknowledged before `at`. Returns `None` if the client itself may have
/// overwritten that commit with one of `candidates`, the committed offsets that would put the group at `offset`. This
/// can happen because retries can reorder commits, and a failed commit may still take effect.
fn lost_commit(
    commits: &[Commit],
    offset: i64,
    at: Duration,
    candidates: impl FnOnce() -> RangeInclusive<i64>,
) -> Option<i64> {
    let acknowledged = commits.iter().filter(|commit| commit.is_acknowledged && commit.done_at < at);
    let highest = acknowledged.filter(|commit| commit.offset > offset).max_by_key(|commit| commit.offset)?;
    let candidates = candidates();
    let is_replaced = commits.iter().any(|commit| {
        candidates.contains(&commit.offset) && (!commit.is_acknowledged || commit.done_at >= highest.done_at)
    });
    (!is_replaced).then_some(highest.offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commit(offset: i64, is_acknowledged: bool, at_s: u64) -> Commit {
        Commit { partition: 0, offset, is_acknowledged, done_at: Duration::from_secs(at_s) }
    }

    fn goes_back(commits: &[Commit], fetched: &[(i32, i64)]) -> bool {
        !rewound("g", commits, &[], &[], Some(&fetched.iter().copied().collect())).is_empty()
    }

    #[test]
    fn the_coordinator_keeps_an_acknowledged_offset() {
        let commits = [commit(5, true, 1), commit(9, true, 2), commit(12, false, 3)];
        assert!(!goes_back(&commits, &[(0, 9)]));
        assert!(!goes_back(&commits, &[(0, 12)]));
        assert!(goes_back(&commits, &[(0, 5)]));
        assert!(goes_back(&commits, &[]));
    }

    #[test]
    fn a_late_commit_of_the_client_explains_a_lower_offset() {
        assert!(!goes_back(&[commit(9, true, 1), commit(5, true, 2)], &[(0, 5)]));
        assert!(!goes_back(&[commit(5, false, 1), commit(9, true, 2)], &[(0, 5)]));
    }

    #[test]
    fn a_member_resumes_no_earlier_than_what_was_committed_before_its_assignment() {
        let read = |offset| Read {
            reader: 0,
            assignment: 0,
            partition: 0,
            offset,
            stamp: None,
            read_at: Duration::ZERO,
        };
        let reads: Vec<_> = (0..10).map(read).collect();
        // The commit of offset 7 stands for a member that wrongly resumed at offset 5 and carried on consuming. The
        // check must still report that the earlier commit of offset 9 was lost.
        let commits = [commit(5, true, 1), commit(9, true, 3), commit(7, true, 5)];
        let resumes = |offset, at_s| {
            let resumption = Resumption { partition: 0, offset, assigned_at: Duration::from_secs(at_s) };
            rewound("g", &commits, &[resumption], &reads, None)
        };
        assert_eq!(resumes(5, 2), []);
        assert_eq!(resumes(9, 4), []);
        assert!(matches!(resumes(5, 4)[..], [Finding::CommitWentBack { committed: 9, offset: 5, .. }]));
    }
}
