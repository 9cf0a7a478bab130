//! The clock, the disks and the scheduler that the real code runs on.

mod disks;
mod executor;
mod files;
mod job;
mod store;

use std::cell::RefCell;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Once};

use parking_lot::{Mutex, MutexGuard};
use storage::simulation::{self, Change, Entered, Environment};
use tempfile::TempDir;

pub(crate) use disks::Disks;
pub(crate) use executor::{Executor, Step, ready};
pub(crate) use files::{files_below, overwrite};
pub(crate) use job::Job;
pub(crate) use store::{CLUSTER_ID, Store};

/// The initial simulated time. It is in the past, so that a file's real mtime never triggers retention.
const START_MS: i64 = 1_600_000_000_000;

type Work = Box<dyn FnOnce() + Send>;

pub(crate) struct Machine {
    now_ms: AtomicI64,
    step_bytes_max: u64,
    /// The disks of each node, by node index.
    disks: Vec<Mutex<Disks>>,
    store: Mutex<Store>,
    spawned: Mutex<Option<Work>>,
    /// The message of the first panic, even if the code under test caught it.
    panic: Mutex<Option<String>>,
    root: TempDir,
}

thread_local! {
    static CURRENT: RefCell<Option<Arc<Machine>>> = const { RefCell::new(None) };
}

/// A guard that keeps the current thread in the simulated environment.
pub(crate) struct OnMachine {
    _entered: Entered,
}

impl Drop for OnMachine {
    fn drop(&mut self) {
        CURRENT.take();
    }
}

impl Machine {
    pub(crate) fn new(nodes: usize, step_bytes_max: u64) -> Arc<Self> {
        // Prefer tmpfs for speed. Durability is simulated, so real fsyncs are not needed.
        let root = TempDir::new_in("/dev/shm").or_else(|_| TempDir::new()).unwrap();
        let disks = (0..nodes).map(|node| Mutex::new(Disks::new(root.path().join(format!("node-{node}")))));
        Arc::new(Self {
            now_ms: AtomicI64::new(START_MS),
            step_bytes_max,
            disks: disks.collect(),
            store: Mutex::new(Store::new(root.path())),
            spawned: Mutex::default(),
            panic: Mutex::default(),
            root,
        })
    }

    pub(crate) fn enter(self: &Arc<Self>) -> OnMachine {
        static HOOK: Once = Once::new();
        HOOK.call_once(record_panics);
        CURRENT.set(Some(Arc::clone(self)));
        OnMachine { _entered: simulation::enter(Arc::clone(self) as _) }
    }

    pub(crate) fn advance(&self, duration_ms: i64) {
        self.now_ms.fetch_add(duration_ms, Ordering::Relaxed);
    }

    pub(crate) fn disks(&self, node: usize) -> MutexGuard<'_, Disks> {
        self.disks[node].lock()
    }

    /// The node's metadata directory, which is exempt from injected disk faults.
    pub(crate) fn metadata_directory(&self, node: usize) -> PathBuf {
        let directory = self.root.path().join(format!("metadata-{node}"));
        std::fs::create_dir_all(&directory).unwrap();
        directory
    }

    pub(crate) fn store(&self) -> MutexGuard<'_, Store> {
        self.store.lock()
    }

    /// Takes the background job that the code under test has just spawned.
    pub(crate) fn take_spawned(self: &Arc<Self>) -> Option<Job> {
        self.spawned.lock().take().map(|work| Job::new(self, work))
    }

    pub(crate) fn panic(&self) -> Option<String> {
        self.panic.lock().clone()
    }

    /// The disks of the node that owns `path`; `None` for a path above the nodes' directories.
    fn disks_of(&self, path: &Path) -> Option<MutexGuard<'_, Disks>> {
        self.disks.iter().map(Mutex::lock).find(|disks| disks.holds(path))
    }
}

impl Environment for Machine {
    fn now_ms(&self) -> i64 {
        self.now_ms.load(Ordering::Relaxed)
    }

    fn free_space(&self, path: &Path) -> (u64, u64) {
        self.disks_of(path).expect("log directories are below a node's root").free_space(path)
    }

    fn admit(&self, path: &Path, change: Change<'_>) -> io::Result<()> {
        match change {
            Change::Put(size_bytes) => self.store().admit(size_bytes),
            _ => self.disks_of(path).map_or(Ok(()), |mut disks| disks.admit(path, change)),
        }
    }

    fn spawn(&self, work: Work) {
        assert!(self.spawned.lock().replace(work).is_none(), "the earlier work was never started");
    }

    fn pause(&self) {
        job::pause();
    }

    fn closable_files_max(&self) -> Option<usize> {
        // In runs that split background jobs into small steps, allow only one open file, so that files get closed
        // between the steps.
        (self.step_bytes_max < u64::MAX).then_some(1)
    }

    fn step_bytes_max(&self) -> u64 {
        self.step_bytes_max
    }
}

/// Installs a hook that records panics. The storage code catches them and recovers, so a failed assertion would
/// otherwise go unnoticed.
fn record_panics() {
    let default = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| match CURRENT.with_borrow(Clone::clone) {
        Some(machine) => drop(machine.panic.lock().get_or_insert_with(|| panic.to_string())),
        None => default(panic),
    }));
}
