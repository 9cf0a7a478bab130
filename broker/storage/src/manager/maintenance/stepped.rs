//! A directory's background work in a [simulation](crate::simulation), which triggers each round.

use std::time::Duration;

use parking_lot::Mutex;

use super::{Compactor, Deleted, FileWatcher, Flusher, Interval, Rounds, Scrubber, SpaceMonitor, Work};
use crate::LogManager;
use crate::directory::{ReturnBackoff, State};
use crate::simulation::Task;

pub(super) struct Stepped {
    work: Work,
    monitor: SpaceMonitor,
    flusher: Flusher,
    compactors: [Compactor; 2],
    scrubber: Scrubber,
    watcher: FileWatcher,
    /// The directories that await removal, and the log directory's state in the previous round.
    between_rounds: Mutex<(Vec<Deleted>, State)>,
}

impl std::fmt::Debug for Stepped {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Stepped").finish_non_exhaustive()
    }
}

impl Stepped {
    pub(super) fn new(
        work: Work,
        monitor: SpaceMonitor,
        flusher: Flusher,
        compactors: [Compactor; 2],
        scrubber: Scrubber,
        watcher: FileWatcher,
    ) -> Self {
        Self {
            work,
            monitor,
            flusher,
            compactors,
            scrubber,
            watcher,
            between_rounds: Mutex::new((Vec::new(), State::Online)),
        }
    }

    fn run(&self, task: Task) {
        match task {
            Task::Compaction => self.compactors.iter().for_each(Compactor::run_once),
            Task::Scrub => drop(self.scrubber.pass()),
            Task::WatchFiles => self.watcher.run_once(),
            Task::Maintenance | Task::Retention | Task::Checkpoint => self.maintain(task),
        }
    }

    fn maintain(&self, task: Task) {
        let due_in = |due: Task| {
            let wait = if task == due { Duration::ZERO } else { Duration::MAX };
            Interval { wait, ..Interval::new(0) }
        };
        let mut between_rounds = self.between_rounds.lock();
        let (deleted, seen) = &mut *between_rounds;
        deleted.append(&mut self.work.mailbox.lock().deleted);

        let mut rounds = Rounds {
            deleted: std::mem::take(deleted),
            retention: due_in(Task::Retention),
            sweep: due_in(Task::Retention),
            seen: *seen,
            was_short: false,
        };
        self.work.round(&mut rounds);
        *between_rounds = (rounds.deleted, rounds.seen);
        match task {
            Task::Maintenance => self.flusher.flush_due(),
            Task::Checkpoint => self.flusher.checkpoint(),
            _ => {}
        }
        self.monitor.round(&mut ReturnBackoff::elapsed());
    }
}

impl LogManager {
    /// Does one round of background work in every directory. It does nothing outside a
    /// [simulation](crate::simulation), where threads do that work.
    pub fn run_task(&self, task: Task) {
        for stepped in self.maintenance_workers.iter().filter_map(|worker| worker.stepped.as_ref()) {
            stepped.run(task);
        }
    }
}
