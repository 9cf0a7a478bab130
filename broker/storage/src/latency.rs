//! Measures a directory's writes and syncs, and decides whether its disk is persistently slow.
//!
//! Single system calls are measured, so a long job such as a compaction counts only as its many short calls. The
//! verdict is reached in rounds, and changes after [`ROUNDS`] of them in a row have contradicted it.

use std::fmt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::histogram::{Histogram, JobTimes};

/// The default of `log.dir.slow.threshold.ms`.
const DEFAULT_THRESHOLD: Duration = Duration::from_millis(250);
/// The number of rounds that begin or end a problem.
const ROUNDS: u32 = 3;
/// A round lasts this many thresholds, and at least a second.
const ROUND_THRESHOLDS: u32 = 20;
/// A call may take longer than the threshold by the time that its data needs at this rate, which is 50 MB/s.
const BYTES_PER_MICROSECOND: u64 = 50;
/// The kernel writes dirty pages back within about 30 seconds, which are this many rounds by default.
const WRITEBACK_ROUNDS: usize = 6;

/// A kind of system call whose latency is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskCall {
    /// `pwrite` and `pwritev`.
    Write,
    /// `fsync` and `fdatasync`.
    Sync,
}

impl fmt::Display for DiskCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Write => "write",
            Self::Sync => "sync",
        })
    }
}

/// The latency of one kind of call in one directory.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct CallLatency {
    /// The kind of call.
    pub call: DiskCall,
    /// The durations of the calls that have returned.
    pub times: JobTimes,
    /// Whether these calls are persistently slow.
    pub is_slow: bool,
}

/// The latency of one directory's writes and syncs. Recording a call takes no lock.
#[derive(Debug)]
pub struct Latency {
    threshold_us: AtomicU64,
    writes: Calls,
    syncs: Calls,
    /// The bytes written in this round.
    round_bytes: AtomicU64,
    /// The bytes written in each of the last rounds.
    earlier_bytes: Mutex<[u64; WRITEBACK_ROUNDS]>,
    /// Their sum, which a sync may have to write, or to wait for.
    dirty_bytes: AtomicU64,
}

#[derive(Debug, Default)]
struct Calls {
    times: Histogram,
    /// The number and the total time of this round's slow calls.
    slow_count: AtomicU64,
    slow_us: AtomicU64,
    /// The number of calls before this round, and the verdict on them.
    reviewed: Mutex<(u64, Verdict)>,
}

impl Default for Latency {
    fn default() -> Self {
        Self {
            threshold_us: microseconds(DEFAULT_THRESHOLD).into(),
            writes: Calls::default(),
            syncs: Calls::default(),
            round_bytes: AtomicU64::default(),
            earlier_bytes: Mutex::default(),
            dirty_bytes: AtomicU64::default(),
        }
    }
}

impl Latency {
    /// Sets `log.dir.slow.threshold.ms`.
    pub fn set_threshold(&self, threshold: Duration) {
        self.threshold_us.store(microseconds(threshold), Relaxed);
    }

    fn threshold(&self) -> Duration {
        Duration::from_micros(self.threshold_us.load(Relaxed))
    }

    /// Runs and measures a system call that writes `bytes`, which are 0 for a sync.
    pub fn measure<T>(&self, call: DiskCall, bytes: usize, run: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let result = run();
        self.record(call, bytes as u64, began.elapsed());
        result
    }

    fn record(&self, call: DiskCall, bytes: u64, took: Duration) {
        let data_bytes = match call {
            DiskCall::Write => {
                self.round_bytes.fetch_add(bytes, Relaxed);
                bytes
            }
            DiskCall::Sync => self.dirty_bytes.load(Relaxed) + self.round_bytes.load(Relaxed),
        };
        let (calls, took_us) = (self.calls(call), microseconds(took));
        calls.times.observe(took);
        if took_us > self.threshold_us.load(Relaxed).saturating_add(data_bytes / BYTES_PER_MICROSECOND) {
            calls.slow_count.fetch_add(1, Relaxed);
            calls.slow_us.fetch_add(took_us, Relaxed);
        }
    }

    const fn calls(&self, call: DiskCall) -> &Calls {
        match call {
            DiskCall::Write => &self.writes,
            DiskCall::Sync => &self.syncs,
        }
    }

    /// The interval at which [`Self::end_round`] must be called.
    #[must_use]
    pub fn round(&self) -> Duration {
        self.threshold().saturating_mul(ROUND_THRESHOLDS).max(Duration::from_secs(1))
    }

    /// Updates the verdicts on the directory at `path`, and logs a change. Returns whether the disk is slow or
    /// suspected of it. The caller then writes and syncs a small file, because an idle directory would prove nothing.
    #[must_use]
    pub fn end_round(&self, path: &Path) -> bool {
        let mut earlier_bytes = self.earlier_bytes.lock();
        earlier_bytes.rotate_right(1);
        let [latest_bytes, ..] = &mut *earlier_bytes;
        *latest_bytes = self.round_bytes.swap(0, Relaxed);
        self.dirty_bytes.store(earlier_bytes.iter().sum(), Relaxed);
        drop(earlier_bytes);

        let mut needs_probe = false;
        for call in [DiskCall::Write, DiskCall::Sync] {
            let calls = self.calls(call);
            let (earlier_count, verdict) = &mut *calls.reviewed.lock();
            let (slow_count, slow_us) = (calls.slow_count.swap(0, Relaxed), calls.slow_us.swap(0, Relaxed));
            let total_count = calls.times.count();
            let count = total_count - std::mem::replace(earlier_count, total_count);
            // Many fast writes must not hide that others keep producers waiting. A few slow syncs among fast ones are
            // normal on a busy disk.
            let blocks = call == DiskCall::Write && slow_us >= microseconds(self.round()) / 2;
            let was_slow = verdict.is_slow;
            if count > 0 {
                *verdict = verdict.after(slow_count * 2 >= count || blocks);
            }
            let (path, threshold) = (path.display(), self.threshold());
            match (was_slow, verdict.is_slow) {
                (false, true) => tracing::warn!(
                    %path, %call, ?threshold, took = ?Duration::from_micros(slow_us / slow_count.max(1)),
                    "directory is slow: its system calls keep exceeding log.dir.slow.threshold.ms"
                ),
                (true, false) => tracing::info!(%path, %call, "directory is no longer slow"),
                _ => {}
            }
            needs_probe |= *verdict != Verdict::default();
        }
        needs_probe
    }

    /// Drops the verdicts, for a disk that has failed altogether.
    pub(crate) fn forget(&self) {
        for calls in [&self.writes, &self.syncs] {
            calls.reviewed.lock().1 = Verdict::default();
        }
    }

    /// The latencies of writes and of syncs.
    #[must_use]
    pub fn report(&self) -> [CallLatency; 2] {
        [DiskCall::Write, DiskCall::Sync].map(|call| {
            let calls = self.calls(call);
            CallLatency { call, times: calls.times.snapshot(), is_slow: calls.reviewed.lock().1.is_slow }
        })
    }

    /// Says what is slow, as in "its writes take longer than 250 ms". `None` if nothing is.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        let calls = match [&self.writes, &self.syncs].map(|calls| calls.reviewed.lock().1.is_slow) {
            [false, false] => return None,
            [true, false] => "writes",
            [false, true] => "syncs",
            [true, true] => "writes and syncs",
        };
        Some(format!("its {calls} take longer than {} ms", self.threshold().as_millis()))
    }
}

fn microseconds(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Verdict {
    is_slow: bool,
    /// The number of rounds in a row that said the opposite. Rounds without a call do not count.
    contradictions: u32,
}

impl Verdict {
    const fn after(self, is_round_slow: bool) -> Self {
        if is_round_slow == self.is_slow || self.contradictions + 1 == ROUNDS {
            Self { is_slow: is_round_slow, contradictions: 0 }
        } else {
            Self { contradictions: self.contradictions + 1, ..self }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::DiskCall::{Sync, Write};
    use super::*;

    /// A number of calls, their kind, the bytes of each, and the milliseconds that each takes.
    type Burst = (u32, DiskCall, u64, u64);

    const SLOW: &[Burst] = &[(5, Write, 100, 1000)];
    const FAST: &[Burst] = &[(5, Write, 100, 0), (5, Sync, 0, 20)];
    const IDLE: &[Burst] = &[];

    /// Whether there is a problem after each round, as 0 or 1.
    fn problems(rounds: &[&[Burst]]) -> Vec<u8> {
        let latency = Latency::default();
        let run = |round: &&[Burst]| {
            for &(count, call, bytes, time_ms) in *round {
                (0..count).for_each(|_| latency.record(call, bytes, Duration::from_millis(time_ms)));
            }
            let needs_probe = latency.end_round(Path::new("/data"));
            assert!(needs_probe || latency.problem().is_none());
            u8::from(latency.problem().is_some())
        };
        rounds.iter().map(run).collect()
    }

    #[test]
    fn a_problem_begins_and_ends_with_three_rounds_in_a_row() {
        assert_eq!(problems(&[SLOW, SLOW, FAST, SLOW, SLOW, SLOW]), [0, 0, 0, 0, 0, 1]);
        let rounds = [SLOW, SLOW, SLOW, FAST, FAST, SLOW, FAST, FAST, FAST];
        assert_eq!(problems(&rounds), [0, 0, 1, 1, 1, 1, 1, 1, 0]);
    }

    #[test]
    fn idle_rounds_neither_begin_nor_end_a_problem() {
        let rounds = [SLOW, IDLE, IDLE, IDLE, SLOW, SLOW, IDLE, IDLE, IDLE];
        assert_eq!(problems(&rounds), [0, 0, 0, 0, 0, 1, 1, 1, 1]);
    }

    #[test]
    fn slow_writes_among_many_fast_ones_are_a_problem_if_they_block_for_half_of_the_time() {
        assert_eq!(problems(&[&[(10_000, Write, 100, 0), (4, Write, 100, 1000)][..]; 3]), [0, 0, 1]);
        assert_eq!(problems(&[&[(10_000, Write, 100, 0), (1, Write, 100, 1000)][..]; 3]), [0, 0, 0]);
    }

    #[test]
    fn a_sync_is_slow_only_if_it_has_little_to_write() {
        assert_eq!(problems(&[&[(5, Write, 100, 0), (5, Sync, 0, 1000)][..]; 3]), [0, 0, 1]);
        // A compaction, or producers, fill a segment of 1 GiB in every round.
        assert_eq!(problems(&[&[(1024, Write, 1 << 20, 1), (1, Sync, 0, 4000)][..]; 9]), [0; 9]);
    }
}
