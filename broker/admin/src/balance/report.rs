//! Formats a rebalance or drain plan as text or JSON.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::Serialize;
use wire::ids::BrokerId;

use super::batch::Move;
use super::plan::Plan;
use crate::terminal::{Table, bytes, count, duration, list};

/// The maximum number of moves in the text output.
const LISTED_MAX: usize = 20;

#[derive(Debug, Serialize)]
pub(super) struct Report {
    directories: Vec<Directory>,
    moves: Vec<Partition>,
    /// The replicas that cannot be drained.
    obstacles: Vec<Obstacle>,
    /// The side effects of the plan, and what it cannot see.
    pub(super) warnings: Vec<String>,
    copied_bytes: u64,
    /// The time that the busiest broker needs for its copies at the throttled rate.
    min_seconds: u64,
    /// The gap in utilization between the fullest and the emptiest directory, as a fraction of the mean. Only
    /// directories that accept new replicas count.
    spread: Change<f64>,
    pub(super) elections: usize,
    /// Whether the command finished without an error. Always `false` in a dry run.
    pub(super) is_done: bool,
}

#[derive(Clone, Copy, Debug, Serialize)]
struct Change<T> {
    before: T,
    after: T,
}

#[derive(Debug, Serialize)]
struct Directory {
    broker: i32,
    path: String,
    /// Whether the directory accepts new replicas.
    is_open: bool,
    bytes: Change<u64>,
    replicas: Change<usize>,
    preferred_leaders: Change<usize>,
}

#[derive(Debug, Serialize)]
struct Partition {
    topic: String,
    partition: i32,
    bytes: u64,
    replicas: Change<Vec<i32>>,
    /// The directory of each new copy, by broker.
    directories: BTreeMap<i32, String>,
}

#[derive(Debug, Serialize)]
struct Obstacle {
    topic: String,
    partition: i32,
    reason: String,
}

impl Report {
    pub(super) fn new(plan: &Plan, moves: &[Move], bytes_per_second: u64) -> Self {
        let usage = Change { before: plan.before.usage(), after: plan.after.usage() };
        let directories = plan.after.directories.iter().zip(usage.before.iter().zip(&usage.after));
        let directories = directories.map(|(directory, (before, after))| Directory {
            broker: directory.broker.0,
            path: directory.path.clone(),
            is_open: directory.is_open(),
            bytes: Change { before: before.bytes, after: after.bytes },
            replicas: Change { before: before.replicas, after: after.replicas },
            preferred_leaders: Change { before: before.leaders, after: after.leaders },
        });

        let mut incoming = BTreeMap::<BrokerId, u64>::new();
        for planned in moves {
            planned
                .copies
                .iter()
                .for_each(|(broker, _)| *incoming.entry(*broker).or_default() += planned.bytes);
        }
        let obstacles = plan.obstacles.iter().map(|(name, obstacle)| Obstacle {
            topic: name.topic.to_string(),
            partition: name.partition,
            reason: obstacle.to_string(),
        });
        Self {
            directories: directories.collect(),
            moves: moves.iter().map(Partition::new).collect(),
            obstacles: obstacles.collect(),
            warnings: Vec::new(),
            copied_bytes: incoming.values().sum(),
            min_seconds: incoming.into_values().max().unwrap_or(0).div_ceil(bytes_per_second),
            spread: Change {
                before: plan.before.spread(&usage.before),
                after: plan.after.spread(&usage.after),
            },
            elections: 0,
            is_done: false,
        }
    }

    /// Merges the report of the command's next plan into this report.
    pub(super) fn extend(&mut self, next: Self) {
        for directory in &mut self.directories {
            let is_same = |it: &&Directory| it.broker == directory.broker && it.path == directory.path;
            if let Some(next) = next.directories.iter().find(is_same) {
                directory.bytes.after = next.bytes.after;
                directory.replicas.after = next.replicas.after;
                directory.preferred_leaders.after = next.preferred_leaders.after;
            }
        }
        self.moves.extend(next.moves);
        self.obstacles = next.obstacles;
        for warning in next.warnings {
            if !self.warnings.contains(&warning) {
                self.warnings.push(warning);
            }
        }
        self.copied_bytes += next.copied_bytes;
        self.min_seconds += next.min_seconds;
        self.spread.after = next.spread.after;
        self.elections += next.elections;
    }
}

impl Partition {
    fn new(planned: &Move) -> Self {
        let ids = |brokers: &[BrokerId]| brokers.iter().map(|broker| broker.0).collect();
        Self {
            topic: planned.name.topic.to_string(),
            partition: planned.name.partition,
            bytes: planned.bytes,
            replicas: Change { before: ids(&planned.before), after: ids(&planned.after) },
            directories: planned.copies.iter().map(|(broker, path)| (broker.0, path.clone())).collect(),
        }
    }

    fn row(&self) -> [String; 4] {
        let replicas = Change { before: list(&self.replicas.before), after: list(&self.replicas.after) };
        let copies = list(self.directories.iter().map(|(broker, path)| format!("{broker}:{path}")));
        [format!("{}-{}", self.topic, self.partition), bytes(self.bytes), replicas.to_string(), copies]
    }
}

impl Directory {
    fn row(&self) -> [String; 5] {
        let size = Change { before: bytes(self.bytes.before), after: bytes(self.bytes.after) };
        let path =
            if self.is_open { self.path.clone() } else { format!("{} (takes no replicas)", self.path) };
        [
            self.broker.to_string(),
            path,
            size.to_string(),
            self.replicas.to_string(),
            self.preferred_leaders.to_string(),
        ]
    }
}

impl<T: fmt::Display + PartialEq> fmt::Display for Change<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.before == self.after {
            self.before.fmt(f)
        } else {
            write!(f, "{} -> {}", self.before, self.after)
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let headings = ["BROKER", "DIRECTORY", "SIZE", "REPLICAS", "PREFERRED LEADERS"];
        write!(f, "{}", Table::new(headings, self.directories.iter().map(Directory::row)))?;
        if self.moves.is_empty() {
            return Ok(());
        }

        let mut largest: Vec<_> = self.moves.iter().collect();
        largest.sort_by_key(|it| (it.directories.is_empty(), std::cmp::Reverse(it.bytes)));
        let rows = largest.iter().take(LISTED_MAX).map(|partition| partition.row());
        write!(f, "\n{}", Table::new(["PARTITION", "SIZE", "REPLICAS", "COPIED TO"], rows))?;
        if self.moves.len() > LISTED_MAX {
            writeln!(f, "and {} more; --json lists them", self.moves.len() - LISTED_MAX)?;
        }

        let time = duration(Duration::from_secs(self.min_seconds));
        let changed = count(self.moves.len(), "partition");
        writeln!(
            f,
            "\nThis changes {changed} and copies {}, which takes {time} or more.",
            bytes(self.copied_bytes)
        )
    }
}
