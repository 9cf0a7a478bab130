//! Background jobs. A job's thread runs only while the test thread waits for it, so the interleaving is
//! deterministic.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use super::Machine;

thread_local! {
    /// The channels on which a job's thread reports that it has paused, and is told to resume.
    static TURN: RefCell<Option<(Sender<()>, Receiver<()>)>> = const { RefCell::new(None) };
}

/// Background work that runs step by step. Dropping the job lets it run to completion.
pub(crate) struct Job {
    resume: Sender<()>,
    paused: Receiver<()>,
}

impl Job {
    /// Creates a paused job. `work` does not start until the first step is run.
    pub(crate) fn new(machine: &Arc<Machine>, work: impl FnOnce() + Send + 'static) -> Self {
        let (resume, resumed) = channel();
        let (pause, paused) = channel();
        let machine = Arc::clone(machine);
        std::thread::spawn(move || {
            resumed.recv().unwrap();
            TURN.set(Some((pause, resumed)));
            let on_machine = machine.enter();
            work();
            drop((on_machine, machine));
            TURN.take();
        });
        Self { resume, paused }
    }

    /// Runs `steps` steps, or to completion if `None`. Returns the job if it has not finished.
    pub(crate) fn run(self, steps: Option<usize>) -> Option<Self> {
        (0..steps.unwrap_or(usize::MAX)).all(|_| self.step()).then_some(self)
    }

    fn step(&self) -> bool {
        self.resume.send(()).is_ok() && self.paused.recv().is_ok()
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        while self.step() {}
    }
}

/// Blocks the calling job's thread until the test runs the job's next step. Does nothing on any other thread.
pub(super) fn pause() {
    TURN.with_borrow(|turn| {
        if let Some((pause, resumed)) = turn {
            pause.send(()).unwrap();
            resumed.recv().unwrap();
        }
    });
}
