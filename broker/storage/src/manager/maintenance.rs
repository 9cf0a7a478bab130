//! A log directory's background threads, and the one of them that frees space by retention and file removal.

mod flusher;
mod space_monitor;
mod stepped;

use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use flusher::Flusher;
use space_monitor::SpaceMonitor;
use stepped::Stepped;

use super::compactor::Compactor;
use super::file_watcher::FileWatcher;
use super::logs::Logs;
use super::scrubber::Scrubber;
use super::{checkpoints, delete, usage};
use crate::clock::now_ms;
use crate::directory::{Access, LogDirectory, ReturnBackoff, State};
use crate::log::Log;
use crate::{PartitionLog, StorageConfig};

/// How often free space is checked. A saturated (full) log directory also tries to reclaim space this often.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The delay between start-up and the first retention run.
const RETENTION_FIRST: Duration = Duration::from_secs(30);

/// The interval between checks of `file.delete.delay.ms`.
const SWEEP_MS: u64 = 10_000;
/// How long responses may go on with a segment that is unlinked early, as by a second compaction: the default
/// `request.timeout.ms`.
const READERS_DELAY: Duration = Duration::from_secs(30);

/// The interval between checks of `flush.ms`.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);

/// The handle of a directory's maintenance worker.
#[derive(Debug)]
pub(super) struct MaintenanceWorker {
    pub(super) mailbox: Arc<Mailbox>,
    directory: Arc<LogDirectory>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    /// In a simulation, the workers that are run step by step instead of on background threads.
    stepped: Option<Stepped>,
}

/// The directory of a deleted log, and when it may be removed.
type Deleted = (PathBuf, Instant);

#[derive(Debug, Default)]
pub(super) struct Mailbox {
    waiting: Mutex<Waiting>,
    arrived: Condvar,
    /// `log.cleaner.backoff.ms`.
    pub(super) compaction_backoff: Mutex<Duration>,
    /// This directory's part of `log.cleaner.dedupe.buffer.size`.
    pub(super) compaction_keys_bytes: Mutex<Option<usize>>,
    /// Held during the regular compaction of a log.
    pub(super) compacting: Mutex<()>,
}

#[derive(Debug, Default)]
struct Waiting {
    deleted: Vec<Deleted>,
    stop: bool,
}

impl MaintenanceWorker {
    pub(super) fn start(
        directory: Arc<LogDirectory>,
        logs: Arc<Logs>,
        config: Arc<StorageConfig>,
    ) -> std::io::Result<Self> {
        let compaction_backoff = Mutex::new(Duration::from_millis(config.compaction_backoff_ms));
        let mailbox = Arc::new(Mailbox { compaction_backoff, ..Mailbox::default() });

        let [internal_compactor, compactor] = [true, false].map(|is_internal| Compactor {
            directory: Arc::clone(&directory),
            logs: Arc::clone(&logs),
            mailbox: Arc::clone(&mailbox),
            is_enabled: config.compaction,
            is_internal,
        });
        let scrubber = Scrubber {
            directory: Arc::clone(&directory),
            logs: Arc::clone(&logs),
            mailbox: Arc::clone(&mailbox),
        };
        let watcher = FileWatcher {
            directory: Arc::clone(&directory),
            logs: Arc::clone(&logs),
            mailbox: Arc::clone(&mailbox),
        };
        let monitor = SpaceMonitor { directory: Arc::clone(&directory) };
        let flusher = Flusher { directory: Arc::clone(&directory), logs: Arc::clone(&logs) };
        let mut checkpoint = Interval::new(config.checkpoint_interval_ms);
        let work = Work { directory: Arc::clone(&directory), logs, config, mailbox: Arc::clone(&mailbox) };

        if crate::simulation::is_active() {
            let stepped = Some(Stepped::new(
                work,
                monitor,
                flusher,
                [internal_compactor, compactor],
                scrubber,
                watcher,
            ));
            return Ok(Self { mailbox, directory, threads: Mutex::default(), stepped });
        }

        let watched = Arc::clone(&directory);
        let timer = Arc::clone(&mailbox);
        let repeat = |name, pause, mut round: Box<dyn FnMut() + Send>| {
            let (directory, mailbox) = (Arc::clone(&directory), Arc::clone(&mailbox));
            named(name).spawn(move || {
                while mailbox.rest(pause) {
                    survive_panic(&directory, &mut round);
                }
            })
        };
        let mut backoff = ReturnBackoff::default();
        let flush_pause = checkpoint.every.clamp(SPACE_CHECK_INTERVAL, FLUSH_INTERVAL);
        let flush = move || if checkpoint.has_passed() { flusher.checkpoint() } else { flusher.flush_due() };
        let threads = vec![
            repeat("space-monitor", SPACE_CHECK_INTERVAL, Box::new(move || monitor.round(&mut backoff)))?,
            repeat("flusher", flush_pause, Box::new(flush))?,
            named("compactor").spawn(|| compactor.run())?,
            named("compactor-internal").spawn(|| internal_compactor.run())?,
            named("scrubber").spawn(|| scrubber.run())?,
            named("file-watcher").spawn(|| watcher.run())?,
            named("stall-detector").spawn(move || watched.detect_stalls(|pause| timer.rest(pause)))?,
            named("maintenance").spawn(|| work.run())?,
        ];
        Ok(Self { mailbox, directory, threads: Mutex::new(threads), stepped: None })
    }

    /// Hands over the directory of a deleted log, to be removed after `delay`.
    pub(super) fn remove(&self, dir: PathBuf, delay: Duration) {
        self.mailbox.lock().deleted.push((dir, Instant::now() + delay));
        self.mailbox.arrived.notify_all();
    }

    /// Signals the threads to exit.
    pub(super) fn stop(&self) {
        self.directory.is_impaired.store(true, Ordering::Relaxed);
        self.directory.is_closing.store(true, Ordering::Relaxed);
        self.mailbox.lock().stop = true;
        self.mailbox.arrived.notify_all();
    }

    /// Waits for the threads to exit.
    pub(super) fn join(&self) {
        let threads = std::mem::take(&mut *self.threads.lock());
        for thread in threads {
            if thread.join().is_err() {
                tracing::error!("the maintenance worker of a log directory panicked");
            }
        }
    }
}

fn named(name: &str) -> std::thread::Builder {
    std::thread::Builder::new().name(name.to_owned())
}

/// Keeps a thread alive through a panic in `round`, because a full log directory depends on it.
fn survive_panic(directory: &LogDirectory, round: impl FnOnce()) {
    if std::panic::catch_unwind(AssertUnwindSafe(round)).is_err() {
        tracing::error!(path = %directory.path.display(), "log directory maintenance panicked");
    }
}

impl Drop for MaintenanceWorker {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Mailbox {
    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock()
    }

    /// Sleeps for `pause`, ignoring new work. Returns false on shutdown.
    pub(super) fn rest(&self, pause: Duration) -> bool {
        let mut waiting = self.lock();
        self.arrived.wait_while_for(&mut waiting, |waiting| !waiting.stop, pause);
        !waiting.stop
    }

    /// Waits for new work or the next check. Returns false on shutdown.
    fn wait(&self, deleted: &mut Vec<Deleted>) -> bool {
        let quiet = |waiting: &mut Waiting| !waiting.stop && waiting.deleted.is_empty();
        let mut waiting = self.lock();
        self.arrived.wait_while_for(&mut waiting, quiet, SPACE_CHECK_INTERVAL);
        deleted.append(&mut waiting.deleted);
        !waiting.stop
    }
}

/// The timer of a periodic task.
struct Interval {
    every: Duration,
    /// The current delay, which equals `every` after the first run.
    wait: Duration,
    last: Instant,
}

impl Interval {
    fn new(every_ms: u64) -> Self {
        let every = Duration::from_millis(every_ms);
        Self { every, wait: every, last: Instant::now() }
    }

    /// Shortens the first delay, so that the task also runs on a broker that restarts often.
    fn first_after(self, wait: Duration) -> Self {
        Self { wait: wait.min(self.every), ..self }
    }

    /// Whether the task is due; if so, the next interval begins.
    fn has_passed(&mut self) -> bool {
        let passed = self.last.elapsed() >= self.wait;
        if passed {
            (self.last, self.wait) = (Instant::now(), self.every);
        }
        passed
    }
}

struct Work {
    directory: Arc<LogDirectory>,
    logs: Arc<Logs>,
    config: Arc<StorageConfig>,
    mailbox: Arc<Mailbox>,
}

/// The worker's state between rounds.
struct Rounds {
    deleted: Vec<Deleted>,
    retention: Interval,
    sweep: Interval,
    seen: State,
    /// Whether preallocated space was needed back in the previous round.
    was_short: bool,
}

impl Work {
    fn run(self) {
        let mut rounds = Rounds {
            deleted: Vec::new(),
            retention: Interval::new(self.config.retention_check_interval_ms).first_after(RETENTION_FIRST),
            sweep: Interval::new(SWEEP_MS),
            seen: State::Online,
            was_short: false,
        };
        while self.mailbox.wait(&mut rounds.deleted) {
            survive_panic(&self.directory, || self.round(&mut rounds));
        }
    }

    fn round(&self, rounds: &mut Rounds) {
        let state = self.directory.state();
        let has_just_filled =
            std::mem::replace(&mut rounds.seen, state) != state && state == State::Saturated;
        if state == State::Offline {
            return;
        }
        let Some(space) = self.directory.refresh_space() else { return };
        self.directory.measure_capacity(&space, || usage::in_topics(&self.current()));
        let is_short = self.directory.needs_preallocated_space(&space);
        if (is_short && !rounds.was_short) || has_just_filled {
            for log in self.current() {
                self.with(&log, |log| log.release_preallocation());
            }
        }
        rounds.was_short = is_short;

        if state == State::Saturated || rounds.retention.has_passed() {
            self.retain();
        }
        if state == State::Saturated || rounds.sweep.has_passed() {
            self.sweep(state);
        }
        self.remove(&mut rounds.deleted, state);
        let delay = if state == State::Saturated { Duration::ZERO } else { READERS_DELAY };
        self.directory.budgets.close_unlinked_files(delay);
        self.logs.open_rest(&self.directory, &self.config.defaults);

        // Checkpoint when the disk has just filled up, so that the high watermark survives a restart. An operator may
        // need `DeleteRecords` to free space, and it cannot delete past the high watermark.
        if has_just_filled || self.directory.has_old_checkpoints() {
            // Ignore errors: the old checkpoint files stay in place, and a later round retries the write.
            let _ = checkpoints::write(&self.directory, &self.logs);
        }
    }

    fn current(&self) -> Vec<PartitionLog> {
        self.logs.current.within(&self.directory)
    }

    /// Runs an operation on a log on this thread. Returns `None` on an error, which the log directory has already
    /// handled.
    fn with<T>(
        &self,
        log: &PartitionLog,
        work: impl FnMut(&mut Log) -> Result<T, crate::FileError>,
    ) -> Option<T> {
        let place = log.place();
        place.with(place.log().as_mut(), Access::Administer, work).ok()
    }

    /// Applies retention.
    fn retain(&self) {
        for log in self.current().into_iter().filter(PartitionLog::is_configured) {
            let reclaimed = self.with(&log, |log| {
                // The directory may fill up or come back online during the round.
                let is_saturated = self.directory.state() == State::Saturated;
                if is_saturated {
                    log.expire(now_ms())?;
                }
                log.reclaim(now_ms(), is_saturated && self.config.roll_delete_first)
            });
            if let Some(reclaimed) = reclaimed.filter(|reclaimed| reclaimed.segments > 0) {
                let partition = log.topic_partition();
                let bytes = reclaimed.bytes;
                tracing::info!(%partition, segments = reclaimed.segments, bytes, "retention deleted segments");
            }
        }
    }

    /// Removes the files of deleted segments once `file.delete.delay.ms` has passed, or immediately if the log
    /// directory is full. Also evicts committed records from each log's in-memory cache.
    fn sweep(&self, state: State) {
        self.logs.strays.refresh(&self.directory);
        for log in self.current() {
            log.place().reader().sweep_tail_cache();
            log.place().observe_open_transaction();
            self.with(&log, |log| {
                let delay_ms = if state == State::Saturated { 0 } else { log.config().file_delete_delay_ms };
                log.remove_deleted(now_ms().saturating_sub(delay_ms))
            });
        }
    }

    /// Removes the directories of deleted logs once their deletion delay has passed, or immediately if the log
    /// directory is full.
    fn remove(&self, deleted: &mut Vec<Deleted>, state: State) {
        let now = Instant::now();
        deleted.retain(|(dir, due)| {
            let must_wait = *due > now && state != State::Saturated;
            must_wait || self.directory.attempt(Access::Administer, || delete::remove_dir(dir)).is_err()
        });
    }
}
