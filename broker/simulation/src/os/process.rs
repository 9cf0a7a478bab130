//! Processes: their start, pauses, signals and end.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::{Poll, Waker};

use super::threads::{self, ThreadId, Wait};
use super::{Kernel, MachineId, Object, with};

pub(crate) type ProcessId = usize;

/// The exit code of a process that was killed.
pub(crate) const KILLED: i32 = 137;

pub(crate) struct Process {
    pub(crate) machine: MachineId,
    pub(crate) exit_code: Option<i32>,
    pub(crate) stdout: Vec<u8>,
    pub(crate) stderr: Vec<u8>,
    /// How often one of its threads has been run.
    pub(crate) turns: u64,
    pub(super) descriptors: super::descriptors::Table,
    /// The threads that are ready but for a pause.
    pub(super) held_threads: Vec<ThreadId>,
    pauses: usize,
    is_asked_to_stop: bool,
    awaiting_end: Vec<Waker>,
}

impl Process {
    pub(crate) fn is_paused(&self) -> bool {
        self.pauses > 0
    }
}

/// Starts a process, which ends when `main` returns its exit code.
pub(crate) fn spawn(machine: MachineId, main: impl FnOnce() -> i32 + Send + 'static) -> ProcessId {
    let thread = with(|kernel| {
        kernel.processes.push(Process {
            machine,
            exit_code: None,
            stdout: Vec::new(),
            stderr: Vec::new(),
            turns: 0,
            descriptors: super::descriptors::Table::default(),
            held_threads: Vec::new(),
            pauses: 0,
            is_asked_to_stop: false,
            awaiting_end: Vec::new(),
        });
        kernel.add_thread(kernel.processes.len() - 1)
    });
    crate::c_library::spawn_thread(thread, move || {
        let exit_code = catch_unwind(AssertUnwindSafe(main)).unwrap_or(101);
        with(|kernel| kernel.end_process(thread.process, exit_code));
    });
    thread.process
}

/// Waits on the main thread for a process's exit code.
pub(crate) async fn ended(process: ProcessId) -> i32 {
    poll_fn(|context| {
        with(|kernel| {
            let process = &mut kernel.processes[process];
            process.awaiting_end.push(context.waker().clone());
            process.exit_code.map_or(Poll::Pending, Poll::Ready)
        })
    })
    .await
}

/// Blocks the calling thread until its process is asked to stop.
pub(crate) fn wait_for_stop_signal() {
    let process = threads::caller().process;
    while !with(|kernel| kernel.processes[process].is_asked_to_stop) {
        threads::block(Some(Wait::Process(process)), None);
    }
}

impl Kernel {
    /// Like SIGTERM.
    pub(crate) fn ask_to_stop(&mut self, process: ProcessId) {
        self.processes[process].is_asked_to_stop = true;
        self.scheduler.wake(Wait::Process(process), usize::MAX);
    }

    /// Like SIGSTOP. The process goes on when each pause has been resumed.
    pub(crate) fn pause(&mut self, process: ProcessId) {
        self.processes[process].pauses += 1;
    }

    pub(crate) fn resume(&mut self, process: ProcessId) {
        self.processes[process].pauses -= 1;
        self.scheduler.resume(std::mem::take(&mut self.processes[process].held_threads));
    }

    /// Stops a process's threads wherever they are, and closes its descriptors.
    pub(crate) fn end_process(&mut self, id: ProcessId, exit_code: i32) {
        let process = &mut self.processes[id];
        if process.exit_code.is_some() {
            return;
        }
        process.exit_code = Some(exit_code);
        self.wakers.append(&mut process.awaiting_end);
        for object in process.descriptors.take_all() {
            self.release(object);
        }
        self.scheduler.wake(Wait::Process(id), usize::MAX);
        self.notify(Object::Process(id));
    }
}
