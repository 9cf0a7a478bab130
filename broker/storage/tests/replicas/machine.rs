//! An environment in which every operation of a log completes at once, and background work runs only on request.

use std::collections::HashSet;
use std::io;
use std::path::Path;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use rustix::fs::fstat;
use rustix::io::Errno;
use storage::simulation::{self, Change, Entered, Environment};
use tokio::runtime::{Builder, Runtime};
use tokio::task::unconstrained;

/// The largest object that a full store accepts. Every batch is larger.
const FULL_OBJECT_BYTES_MAX: u64 = 60;

pub(crate) fn ready<T>(future: impl Future<Output = T>) -> T {
    // Some operations set a timer, which never fires.
    static TIMERS: LazyLock<Runtime> =
        LazyLock::new(|| Builder::new_current_thread().enable_time().build().unwrap());
    let _entered = TIMERS.enter();
    let Poll::Ready(output) = pin!(unconstrained(future)).poll(&mut Context::from_waker(Waker::noop()))
    else {
        panic!("an operation did not complete at once");
    };
    output
}

#[derive(Default)]
pub(crate) struct Machine {
    pub(crate) elapsed_ms: AtomicI64,
    /// Whether no change reaches the disks, as after a crash.
    pub(crate) is_dead: AtomicBool,
    /// Whether the machine dies just after its next write to a segment.
    pub(crate) dies_after_append: AtomicBool,
    /// Whether the disks have no room for a new file.
    pub(crate) is_disk_full: AtomicBool,
    pub(crate) is_store_full: AtomicBool,
    /// The inodes of the segment files that have unsynced writes.
    pub(crate) unsynced: Mutex<HashSet<u64>>,
    spawned: Mutex<Option<Box<dyn FnOnce() + Send>>>,
    /// The channels on which a job reports its first pause, and waits to go on.
    first_pause: Mutex<Option<(Sender<()>, Receiver<()>)>>,
}

impl Machine {
    pub(crate) fn enter() -> (Arc<Self>, Entered) {
        let machine = Arc::new(Self::default());
        (Arc::clone(&machine), simulation::enter(machine))
    }

    /// Takes the job that was just spawned, and calls `meanwhile` after its first step.
    pub(crate) fn run_spawned(self: &Arc<Self>, meanwhile: impl FnOnce()) {
        let work = self.spawned.lock().take().unwrap();
        let ((pause, paused), (resume, resumed)) = (channel(), channel::<()>());
        *self.first_pause.lock() = Some((pause, resumed));
        let machine = Arc::clone(self);
        let job = std::thread::spawn(move || {
            let _entered = simulation::enter(Arc::clone(&machine) as _);
            work();
            machine.first_pause.lock().take();
        });
        paused.recv().expect("the job has several steps");
        meanwhile();
        drop(resume);
        job.join().unwrap();
    }
}

impl Environment for Machine {
    fn now_ms(&self) -> i64 {
        1_600_000_000_000 + self.elapsed_ms.load(Ordering::Relaxed)
    }

    fn free_space(&self, _: &Path) -> (u64, u64) {
        (1 << 40, 1 << 40)
    }

    fn admit(&self, path: &Path, change: Change<'_>) -> io::Result<()> {
        if self.is_dead.load(Ordering::Relaxed) {
            return Err(Errno::IO.into());
        }
        match change {
            Change::Put(bytes)
                if bytes > FULL_OBJECT_BYTES_MAX && self.is_store_full.load(Ordering::Relaxed) =>
            {
                return Err(Errno::NOSPC.into());
            }
            Change::Create if self.is_disk_full.load(Ordering::Relaxed) => return Err(Errno::NOSPC.into()),
            Change::Write { file, .. } if path.extension().is_some_and(|extension| extension == "log") => {
                self.unsynced.lock().insert(fstat(file)?.st_ino);
                self.is_dead.store(self.dies_after_append.swap(false, Ordering::Relaxed), Ordering::Relaxed);
            }
            Change::Sync(file) => drop(self.unsynced.lock().remove(&fstat(file)?.st_ino)),
            _ => {}
        }
        Ok(())
    }

    fn spawn(&self, work: Box<dyn FnOnce() + Send>) {
        *self.spawned.lock() = Some(work);
    }

    fn pause(&self) {
        let first_pause = self.first_pause.lock().take();
        if let Some((pause, resumed)) = first_pause {
            pause.send(()).unwrap();
            resumed.recv().unwrap_err();
        }
    }
}
