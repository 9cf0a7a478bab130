//! Derives a topic's partitions and replicas from its stray logs.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use storage::Stray;

use crate::api::broker::strays::StrayLog;

/// The maximum number of missing partitions in a recovered topic. A larger gap suggests that a name such as
/// `orders-20240131` was mistaken for a partition directory.
const MISSING_MAX: usize = 1000;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum PlanError {
    #[error(
        "neither a broker nor remote storage has partition {0}. Start the broker that has it. If it is lost, or had \
         uploaded nothing, pass --allow-missing to create it empty"
    )]
    Missing(i32),
    #[error("more than {MISSING_MAX} partitions below partition {0} have no log")]
    TooManyMissing(i32),
    #[error("broker {broker} has two stray logs of partition {partition}: move one out of its log directory")]
    Duplicate { broker: i32, partition: i32 },
    #[error(
        "remote storage has later records of partition {0} than its stray logs, and every broker has one. Move one out \
         of its log directory, or pass --allow-missing to go on without those records"
    )]
    NoBrokerFree(i32),
}

/// Gives a stray with a shortened topic name the full one, if another stray with the same topic id has that.
pub(super) fn complete_names(strays: &mut [StrayLog]) {
    let mut names = BTreeMap::<_, BTreeSet<_>>::new();
    for stray in strays.iter().filter(|stray| stray.topic_id.is_some()) {
        names.entry(stray.topic_id.clone()).or_default().insert(stray.topic.clone());
    }
    for stray in strays {
        let known = names.get(&stray.topic_id).into_iter().flatten();
        let fitting = known.filter(|name| Stray::may_be_named_after(&stray.path, &stray.topic, name));
        if let Some(longest) = fitting.max_by_key(|name| name.len()) {
            stray.topic.clone_from(longest);
        }
    }
}

/// Splits off the strays whose broker has a better log of the same partition: one with a later leader epoch, or a
/// longer one.
pub(super) fn best_of_each_broker(mut strays: Vec<StrayLog>) -> (Vec<StrayLog>, Vec<StrayLog>) {
    let mut best = BTreeMap::new();
    let mut left = Vec::new();
    strays.sort_by(|a, b| (a.end, &a.path).cmp(&(b.end, &b.path)));
    for stray in strays {
        left.extend(best.insert((stray.broker, stray.partition), stray));
    }
    (best.into_values().collect(), left)
}

/// Plans which replicas to restore from remote storage. A partition is restored if its remote log in `stored`
/// extends beyond all its local stray logs. It gets enough new replicas to reach `replicas`, and at least one.
pub(super) fn from_store(
    strays: &[StrayLog],
    stored: &[StrayLog],
    brokers: &[i32],
    replicas: usize,
    allow_missing: bool,
) -> Result<Vec<StrayLog>, PlanError> {
    let mut planned = Vec::new();
    for remote in stored {
        let existing: Vec<_> = strays.iter().filter(|stray| stray.partition == remote.partition).collect();
        if existing.iter().any(|stray| stray.end >= remote.end) {
            continue;
        }
        let turn = remote.partition.unsigned_abs() as usize % brokers.len().max(1);
        let rotated = brokers.iter().cycle().skip(turn).take(brokers.len());
        let free = rotated.filter(|broker| existing.iter().all(|stray| stray.broker != **broker));
        let chosen: Vec<_> = free.take(replicas.saturating_sub(existing.len()).max(1)).collect();
        if chosen.is_empty() && !allow_missing {
            return Err(PlanError::NoBrokerFree(remote.partition));
        }
        planned.extend(chosen.into_iter().map(|broker| StrayLog { broker: *broker, ..remote.clone() }));
    }
    Ok(planned)
}

/// Builds the replica assignment of each partition numbered `first` or higher. The replicas are the brokers that have
/// a log of the partition, with the most complete log first.
pub(super) fn assignments(
    strays: &[StrayLog],
    first: i32,
    allow_missing: bool,
) -> Result<BTreeMap<i32, Vec<i32>>, PlanError> {
    let mut sorted: Vec<&StrayLog> = strays.iter().filter(|stray| stray.partition >= first).collect();
    // Break ties between equally complete logs round-robin, to spread leadership over the brokers.
    let modulus = strays.iter().map(|stray| i64::from(stray.broker) + 1).max().unwrap_or(1).max(1);
    sorted.sort_by_key(|stray| {
        (Reverse(stray.end), (i64::from(stray.broker) + i64::from(stray.partition)) % modulus)
    });
    let mut partitions: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
    for &StrayLog { broker, partition, .. } in sorted {
        let replicas = partitions.entry(partition).or_default();
        if replicas.contains(&broker) {
            return Err(PlanError::Duplicate { broker, partition });
        }
        replicas.push(broker);
    }
    let Some((&last, replicas)) = partitions.last_key_value() else { return Ok(partitions) };
    let missing = (first..last).filter(|index| !partitions.contains_key(index)).take(MISSING_MAX + 1);
    let missing: Vec<_> = missing.map(|index| (index, replicas.clone())).collect();
    match missing.first() {
        _ if missing.len() > MISSING_MAX => Err(PlanError::TooManyMissing(last)),
        Some((index, _)) if !allow_missing => Err(PlanError::Missing(*index)),
        _ => Ok(partitions.into_iter().chain(missing).collect()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stray(partition: i32, broker: i32, epoch: i32, end: i64) -> StrayLog {
        StrayLog { partition, broker, end: Some((epoch, end)), ..StrayLog::default() }
    }

    #[test]
    fn the_latest_epoch_leads_and_then_the_longest_log() {
        let strays = [stray(0, 1, 4, 900), stray(0, 2, 5, 70), stray(0, 3, 5, 80)];
        assert_eq!(assignments(&strays, 0, false), Ok([(0, vec![3, 2, 1])].into()));
    }

    #[test]
    fn the_store_adds_replicas_only_where_it_is_ahead() {
        let strays = [stray(0, 1, 2, 50), stray(1, 2, 2, 10)];
        let stored = [stray(0, 0, 2, 40), stray(1, 0, 2, 40), stray(2, 0, 2, 40)];
        let planned = from_store(&strays, &stored, &[1, 2, 3], 2, false).unwrap();
        assert_eq!(planned, [stray(1, 3, 2, 40), stray(2, 3, 2, 40), stray(2, 1, 2, 40)]);
        assert_eq!(from_store(&strays, &stored[1..2], &[2], 1, false), Err(PlanError::NoBrokerFree(1)));
    }

    #[test]
    fn only_a_shortened_name_is_completed_and_only_from_its_own_topic() {
        let listed = [(249, "a"), (214, "a"), (213, "a"), (100, "a"), (214, "b")];
        let mut strays = listed.map(|(length, id): (usize, &str)| StrayLog {
            path: format!("/data/{}-0.{}-stray", "t".repeat(length.min(214)), "0".repeat(32)).into(),
            topic: "t".repeat(length),
            topic_id: Some(id.to_owned()),
            ..StrayLog::default()
        });
        complete_names(&mut strays);
        assert_eq!(strays.map(|stray| stray.topic.len()), [249, 249, 249, 100, 214]);
    }

    #[test]
    fn nothing_is_guessed() {
        let gap = [stray(1, 7, 0, 1)];
        assert_eq!(assignments(&gap, 0, false), Err(PlanError::Missing(0)));
        assert_eq!(assignments(&gap, 0, true), Ok([(0, vec![7]), (1, vec![7])].into()));
        assert_eq!(assignments(&gap, 1, false), Ok([(1, vec![7])].into()));
        assert_eq!(
            assignments(&[stray(i32::MAX, 1, 0, 1)], 0, true),
            Err(PlanError::TooManyMissing(i32::MAX))
        );
        let twice = [stray(0, 1, 0, 1), stray(0, 1, 0, 2)];
        assert_eq!(assignments(&twice, 0, true), Err(PlanError::Duplicate { broker: 1, partition: 0 }));
    }

    #[test]
    fn of_two_logs_on_one_broker_the_later_epoch_beats_the_longer_log() {
        let (later, longer, other) = (stray(0, 1, 7, 10), stray(0, 1, 3, 99), stray(0, 2, 1, 1));
        let strays = vec![later.clone(), longer.clone(), other.clone()];
        assert_eq!(best_of_each_broker(strays), (vec![later, other], vec![longer]));
    }
}
