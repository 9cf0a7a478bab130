//! Divides a plan's replica moves into batches, and checks that each batch fits into the disk space that is free when
//! the batch starts.

use std::collections::BTreeMap;

use wire::ids::{BrokerId, TopicPartition};

use super::layout::brokers;
use super::plan::Plan;
use super::survey::Measured;
use crate::client::Reassignment;

/// The maximum number of moves in one batch. The limit keeps a topic's list of throttled replicas short enough to fit
/// into one config value.
const MOVES_MAX: usize = 500;

/// The target duration of a batch at the throttled rate. A single large replica may exceed it. Short batches limit
/// the work that a killed command leaves in flight.
const BATCH_SECONDS: u64 = 30;

/// The move of one partition.
#[derive(Clone, Debug)]
pub(super) struct Move {
    pub(super) name: TopicPartition,
    pub(super) bytes: u64,
    pub(super) before: Vec<BrokerId>,
    pub(super) after: Vec<BrokerId>,
    /// The target broker and log directory of each replica that the move creates.
    pub(super) copies: Vec<(BrokerId, String)>,
}

impl Move {
    pub(super) fn copied_bytes(&self) -> u64 {
        self.bytes * self.copies.len() as u64
    }
}

impl From<(TopicPartition, Reassignment)> for Move {
    fn from((name, reassignment): (TopicPartition, Reassignment)) -> Self {
        let after = reassignment.target();
        let before = reassignment.replicas.into_iter().filter(|broker| !reassignment.adding.contains(broker));
        Self { name, bytes: 0, before: before.collect(), after, copies: Vec::new() }
    }
}

pub(super) fn moves(plan: &Plan) -> Vec<Move> {
    let moves = plan.changes().map(|change| {
        let targets = change.copies().filter_map(|replica| plan.before.directories.get(replica.directory?));
        Move {
            name: change.name.clone(),
            bytes: change.bytes,
            before: brokers(change.before),
            after: brokers(change.after),
            copies: targets.map(|directory| (directory.broker, directory.path.clone())).collect(),
        }
    });
    moves.collect()
}

/// Splits the moves into batches. Each move joins the earliest batch in which its target brokers are within their
/// byte budget, so that all targets copy in parallel.
pub(super) fn batches(moves: Vec<Move>, bytes_per_second: u64) -> Vec<Vec<Move>> {
    let max_bytes = bytes_per_second.saturating_mul(BATCH_SECONDS);
    let mut batches = Vec::<Vec<Move>>::new();
    // For each target broker, the index of its last batch and the bytes that it receives in that batch.
    let mut targets = BTreeMap::<BrokerId, (usize, u64)>::new();
    let mut first_open = 0;
    for planned in moves {
        let earliest = |(broker, _): &(BrokerId, String)| match targets.get(broker) {
            Some((index, bytes)) => index + usize::from(*bytes > 0 && bytes + planned.bytes > max_bytes),
            None => 0,
        };
        let mut index = planned.copies.iter().map(earliest).fold(first_open, usize::max);
        while batches.get(index).is_some_and(|batch| batch.len() >= MOVES_MAX) {
            first_open += usize::from(index == first_open);
            index += 1;
        }

        for (broker, _) in &planned.copies {
            let (last, bytes) = targets.entry(*broker).or_default();
            *bytes = planned.bytes + if *last == index { *bytes } else { 0 };
            *last = index;
        }
        match batches.get_mut(index) {
            Some(batch) => batch.push(planned),
            None => batches.push(vec![planned]),
        }
    }
    batches
}

/// Tracks the free space of target directories. Each move reserves the bytes that it has yet to copy.
pub(super) struct Rooms<'a> {
    measured: &'a BTreeMap<BrokerId, Vec<Measured>>,
    /// The reserved bytes, keyed by broker and filesystem size. Two directories of a broker that report the same size
    /// may be on one filesystem. They share an entry, so that the same free space is not reserved twice.
    taken: BTreeMap<(BrokerId, Option<u64>), u64>,
}

impl<'a> Rooms<'a> {
    pub(super) fn new(measured: &'a BTreeMap<BrokerId, Vec<Measured>>) -> Self {
        Self { measured, taken: BTreeMap::new() }
    }

    /// Reserves `bytes` in a directory if that keeps it below its low disk watermark. Returns whether they fit.
    pub(super) fn take(&mut self, broker: BrokerId, path: &str, bytes: u64) -> bool {
        let mut directories = self.measured.get(&broker).into_iter().flatten();
        let Some(target) = directories.find(|it| it.directory.path == path) else { return false };
        let taken = self.taken.entry((broker, target.directory.total_bytes)).or_default();
        let fits = target.room_bytes > *taken + bytes.saturating_sub(1);
        if fits {
            *taken += bytes;
        }
        fits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_keep_all_targets_busy_and_have_a_limit() {
        let empty = Move::from((TopicPartition::new("t", 0), Reassignment::default()));
        let to =
            |broker, bytes| Move { bytes, copies: vec![(BrokerId(broker), String::new())], ..empty.clone() };
        let sizes = |moves| batches(moves, 1).iter().map(Vec::len).collect::<Vec<_>>();
        assert_eq!(sizes(vec![to(1, 20), to(1, 20), to(1, 10), to(2, 100), to(2, 1), to(2, 100)]), [2, 3, 1]);
        assert_eq!(sizes(vec![to(1, 0); 1_200]), [500, 500, 200]);
    }
}
