//! The rate limit, pause and cancellation of a running move.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use wire::ids::TopicPartition;

/// The speed of a move between directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Pace {
    /// As fast as the disks allow.
    Unlimited,
    /// At most this many bytes per second.
    Limited(u64),
    /// The move is paused, and keeps its future log.
    Paused,
    /// The move is cancelled, and its future log is deleted.
    Cancelled,
}

impl Pace {
    /// Whether the next chunk may be copied now, given that the previous chunk had `bytes` bytes and was started at
    /// `began`.
    pub(super) fn allows(self, bytes: usize, began: Instant) -> bool {
        match self {
            Self::Unlimited => true,
            Self::Limited(rate) => began.elapsed() >= time_for(bytes, rate),
            Self::Paused | Self::Cancelled => false,
        }
    }
}

fn time_for(bytes: usize, bytes_per_second: u64) -> Duration {
    Duration::from_secs_f64(bytes as f64 / bytes_per_second.max(1) as f64)
}

/// The pace of each running move, and the rate that they share.
#[derive(Clone, Debug, Default)]
pub(super) struct Paces(Arc<Mutex<Limits>>);

#[derive(Debug, Default)]
struct Limits {
    moves: HashMap<TopicPartition, Pace>,
    shared_bytes_per_second: Option<u64>,
    /// The size and time of the last chunk of any move.
    last_chunk: Option<(usize, Instant)>,
}

/// A move's entry in [`Paces`], which is removed when this is dropped.
pub(super) struct PaceGuard(Paces, TopicPartition);

impl Paces {
    pub(super) fn register(&self, partition: &TopicPartition, pace: Pace) -> PaceGuard {
        self.0.lock().moves.insert(partition.clone(), pace);
        PaceGuard(self.clone(), partition.clone())
    }

    pub(super) fn limit(&self, bytes_per_second: u64) {
        self.0.lock().shared_bytes_per_second = Some(bytes_per_second);
    }

    /// Sets the pace of a partition's move, unless it was cancelled. Returns whether the partition is moving.
    pub(super) fn set(&self, partition: &TopicPartition, pace: Pace) -> bool {
        let mut limits = self.0.lock();
        let Some(current) = limits.moves.get_mut(partition) else { return false };
        if *current != Pace::Cancelled {
            *current = pace;
        }
        true
    }

    pub(super) fn partitions(&self) -> Vec<TopicPartition> {
        self.0.lock().moves.keys().cloned().collect()
    }
}

impl PaceGuard {
    /// Charges a chunk to the rate limit that all moves share. Returns false if the caller must wait.
    pub(super) fn take_shared(&self, bytes: usize) -> bool {
        let mut limits = self.0.0.lock();
        let last = limits.last_chunk.zip(limits.shared_bytes_per_second);
        let is_open = last.is_none_or(|((bytes, at), rate)| at.elapsed() >= time_for(bytes, rate));
        if is_open {
            limits.last_chunk = Some((bytes, Instant::now()));
        }
        is_open
    }

    pub(super) fn get(&self) -> Pace {
        self.0.0.lock().moves.get(&self.1).copied().unwrap_or(Pace::Unlimited)
    }
}

impl Drop for PaceGuard {
    fn drop(&mut self) {
        self.0.0.lock().moves.remove(&self.1);
    }
}
