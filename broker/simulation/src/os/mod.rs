//! The simulated operating system: machines with processes, threads, clocks, disks and sockets.
//!
//! The threads of simulated processes are real, but only one runs at a time, and only while the main thread waits
//! for them. The main thread runs the network, the clients and the plan on Tokio's paused clock. So time passes only
//! while every thread is blocked, and the seed decides every order.

pub(crate) mod clock;
mod descriptors;
pub(crate) mod disk;
pub(crate) mod files;
mod poll;
pub(crate) mod process;
pub(crate) mod socket;
pub(crate) mod threads;
pub(crate) mod watchdog;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{LazyLock, Mutex};
use std::task::Waker;

use crate::random::Random;
pub(crate) use descriptors::Object;
use disk::Disk;

/// An error number of the C library.
pub(crate) type Errno = i32;
pub(crate) type Result<T> = std::result::Result<T, Errno>;

pub(crate) type MachineId = usize;
pub(crate) type DiskId = usize;

pub(crate) struct Machine {
    pub(crate) address: IpAddr,
    /// The disk of each directory below the root. The empty name is the root's own.
    pub(crate) mounts: BTreeMap<String, DiskId>,
    pub(crate) processors: usize,
    pub(crate) open_files_max: u64,
}

/// Everything that simulated threads and the main thread share.
pub(crate) struct Kernel {
    pub(crate) machines: Vec<Machine>,
    pub(crate) disks: Vec<Disk>,
    pub(crate) processes: Vec<process::Process>,
    pub(crate) sockets: socket::Sockets,
    pub(crate) scheduler: threads::Scheduler,
    pub(crate) random: Random,
    open_files: BTreeMap<usize, files::OpenFile>,
    polls: poll::Polls,
    references: BTreeMap<Object, usize>,
    last_object: usize,
    /// Tasks of the main thread, which only that thread may wake.
    wakers: Vec<Waker>,
}

static KERNEL: LazyLock<Mutex<Kernel>> = LazyLock::new(|| {
    Mutex::new(Kernel {
        machines: Vec::new(),
        disks: Vec::new(),
        processes: Vec::new(),
        sockets: socket::Sockets::default(),
        scheduler: threads::Scheduler::default(),
        random: Random::new(0),
        open_files: BTreeMap::new(),
        polls: poll::Polls::default(),
        references: BTreeMap::new(),
        last_object: 0,
        wakers: Vec::new(),
    })
});

/// Runs `work` on the kernel. It must not block, log or call a function of the C library that is replaced.
pub(crate) fn with<T>(work: impl FnOnce(&mut Kernel) -> T) -> T {
    let mut kernel = KERNEL.try_lock().expect("one thread runs at a time, and enters the kernel once");
    let result = work(&mut kernel);
    if threads::current().is_none() {
        let driver = kernel.scheduler.driver_to_wake();
        let wakers = std::mem::take(&mut kernel.wakers);
        drop(kernel);
        wakers.into_iter().chain(driver).for_each(Waker::wake);
    }
    result
}

impl Kernel {
    /// Adds a machine with an empty root disk.
    pub(crate) fn add_machine(
        &mut self,
        address: IpAddr,
        processors: usize,
        open_files_max: u64,
    ) -> MachineId {
        let root = self.add_disk(Disk::new(1 << 30, 1 << 16));
        let mounts = BTreeMap::from([(String::new(), root)]);
        self.machines.push(Machine { address, mounts, processors, open_files_max });
        self.machines.len() - 1
    }

    pub(crate) fn add_disk(&mut self, disk: Disk) -> DiskId {
        self.disks.push(disk);
        self.disks.len() - 1
    }

    /// The machine of the calling thread.
    pub(crate) fn machine(&self) -> &Machine {
        &self.machines[threads::caller().machine]
    }
}
