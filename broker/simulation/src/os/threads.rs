//! Decides which thread runs. A thread runs until it blocks or is preempted at a system call, and then hands over.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Poll, Waker};

use super::process::ProcessId;
use super::{Kernel, MachineId, clock, watchdog, with};
use crate::c_library::{await_real_exit, heap, real_futex};
use crate::trace;

pub(crate) type ThreadId = usize;

/// A thread of a simulated process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller {
    pub(crate) thread: ThreadId,
    pub(crate) process: ProcessId,
    pub(crate) machine: MachineId,
    gate: &'static Gate,
}

/// What a thread waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Wait {
    Futex(usize),
    Poll(usize),
    ThreadEnd(ThreadId),
    /// A signal to the process, or its end.
    Process(ProcessId),
}

struct Thread {
    process: ProcessId,
    gate: &'static Gate,
    wait: Option<Wait>,
    deadline_ms: Option<u64>,
    has_timed_out: bool,
    has_ended: bool,
}

#[derive(Default)]
pub(crate) struct Scheduler {
    /// How often a thread is preempted at a system call, in percent.
    pub(crate) preemption_percent: u64,
    pub(crate) timer_slack_ms: u64,
    threads: Vec<Thread>,
    ready: Vec<ThreadId>,
    timers: BTreeSet<(u64, ThreadId)>,
    waiters: BTreeMap<Wait, VecDeque<ThreadId>>,
    by_handle: BTreeMap<libc::pthread_t, ThreadId>,
    driver: Option<Waker>,
}

/// Where a thread really waits while another one runs.
#[derive(Debug)]
struct Gate(AtomicU32);

static MAIN_GATE: Gate = Gate(AtomicU32::new(0));

thread_local! {
    static CURRENT: Cell<Option<Caller>> = const { Cell::new(None) };
}

impl Gate {
    fn open(&self) {
        self.0.store(1, Ordering::Release);
        real_futex(&self.0, libc::FUTEX_WAKE, 1);
    }

    fn pass(&self) {
        while self.0.swap(0, Ordering::Acquire) == 0 {
            real_futex(&self.0, libc::FUTEX_WAIT, 0);
        }
        await_real_exit();
    }
}

/// The calling thread, unless it is the simulator's own.
pub(crate) fn current() -> Option<Caller> {
    CURRENT.get()
}

pub(crate) fn caller() -> Caller {
    current().expect("only a simulated thread makes system calls")
}

/// Makes a new real thread the simulated `thread`, and waits for its first turn.
pub(crate) fn begin(thread: Caller) {
    thread.gate.pass();
    CURRENT.set(Some(thread));
    heap::set_takes_turns(true);
}

/// Ends the calling thread's part in the simulation.
pub(crate) fn end() {
    let thread = caller().thread;
    let next = with(|kernel| {
        kernel.scheduler.threads[thread].has_ended = true;
        kernel.scheduler.wake(Wait::ThreadEnd(thread), usize::MAX);
        kernel.next_to_run()
    });
    CURRENT.set(None);
    heap::set_takes_turns(false);
    next.open();
}

/// Lets the calling thread use the real system, to report why the run ends. No other thread runs again.
pub(crate) fn leave() {
    CURRENT.set(None);
}

/// Blocks the calling thread until it is woken, or returns false at the deadline.
pub(crate) fn block(wait: Option<Wait>, deadline_ms: Option<u64>) -> bool {
    let caller = caller();
    let next = with(|kernel| {
        let scheduler = &mut kernel.scheduler;
        let slack_ms = if wait.is_some() { scheduler.timer_slack_ms.max(1) } else { 1 };
        let with_slack =
            |deadline_ms: u64| deadline_ms.checked_next_multiple_of(slack_ms).unwrap_or(deadline_ms);
        let deadline_ms = deadline_ms.map(|it| if it > clock::now_ms() { with_slack(it) } else { it });
        let thread = &mut scheduler.threads[caller.thread];
        (thread.wait, thread.deadline_ms) = (wait, deadline_ms);
        if let Some(wait) = wait {
            scheduler.waiters.entry(wait).or_default().push_back(caller.thread);
        }
        if let Some(deadline_ms) = deadline_ms {
            scheduler.timers.insert((deadline_ms, caller.thread));
        }
        scheduler.expire(clock::now_ms());
        kernel.next_to_run()
    });
    switch(caller.gate, next);
    !with(|kernel| kernel.scheduler.threads[caller.thread].has_timed_out)
}

pub(crate) fn sleep(duration_ms: u64) {
    block(None, Some(clock::now_ms().saturating_add(duration_ms)));
}

/// Sometimes lets other threads run first.
pub(crate) fn preempt() {
    if with(|kernel| {
        !kernel.scheduler.ready.is_empty() && kernel.random.percent(kernel.scheduler.preemption_percent)
    }) {
        sleep(0);
    }
}

pub(crate) fn join(handle: libc::pthread_t) {
    let running = with(|kernel| {
        let thread = kernel.scheduler.by_handle.remove(&handle)?;
        if kernel.scheduler.threads[thread].has_ended { None } else { Some(thread) }
    });
    if let Some(thread) = running {
        block(Some(Wait::ThreadEnd(thread)), None);
    }
}

fn switch(own: &Gate, next: &Gate) {
    if !std::ptr::eq(own, next) {
        next.open();
        own.pass();
    }
}

/// The main thread's task that runs the simulated threads whenever one is ready.
pub(crate) async fn drive() {
    let mut timer = pin!(tokio::time::sleep_until(clock::instant(0)));
    poll_fn(|context| {
        let next = with(|kernel| {
            kernel.scheduler.driver = None;
            kernel.scheduler.expire(clock::now_ms());
            kernel.next_to_run()
        });
        switch(&MAIN_GATE, next);

        let deadline_ms = with(|kernel| {
            kernel.scheduler.driver = Some(context.waker().clone());
            kernel.scheduler.timers.first().map(|(deadline_ms, _)| *deadline_ms)
        });
        if let Some(deadline) = deadline_ms.map(|deadline_ms| clock::instant(deadline_ms.min(1 << 35))) {
            if timer.deadline() != deadline {
                timer.as_mut().reset(deadline);
            }
            if timer.as_mut().poll(context).is_ready() {
                context.waker().wake_by_ref();
            }
        }
        Poll::Pending
    })
    .await
}

impl Scheduler {
    /// Wakes up to `count` of the threads that wait for `wait`, and returns their number.
    pub(crate) fn wake(&mut self, wait: Wait, count: usize) -> usize {
        let mut woken = 0;
        while woken < count
            && let Some(&thread) = self.waiters.get(&wait).and_then(VecDeque::front)
        {
            self.make_ready(thread, false);
            woken += 1;
        }
        woken
    }

    pub(crate) fn set_handle(&mut self, thread: ThreadId, handle: libc::pthread_t) {
        self.by_handle.insert(handle, thread);
    }

    pub(super) fn resume(&mut self, threads: Vec<ThreadId>) {
        self.ready.extend(threads);
    }

    pub(super) fn driver_to_wake(&mut self) -> Option<Waker> {
        if self.ready.is_empty() { None } else { self.driver.take() }
    }

    fn expire(&mut self, now_ms: u64) {
        while let Some(&(deadline_ms, thread)) = self.timers.first()
            && deadline_ms <= now_ms
        {
            self.make_ready(thread, true);
        }
    }

    fn make_ready(&mut self, id: ThreadId, has_timed_out: bool) {
        let thread = &mut self.threads[id];
        thread.has_timed_out = has_timed_out;
        if let Some(deadline_ms) = thread.deadline_ms.take() {
            self.timers.remove(&(deadline_ms, id));
        }
        if let Some(wait) = thread.wait.take()
            && let Some(waiters) = self.waiters.get_mut(&wait)
        {
            waiters.retain(|waiter| *waiter != id);
            if waiters.is_empty() {
                self.waiters.remove(&wait);
            }
        }
        self.ready.push(id);
    }
}

impl Kernel {
    /// Adds a thread that is ready. A new real thread must [`begin`] with the result.
    pub(crate) fn add_thread(&mut self, process: ProcessId) -> Caller {
        let gate = &*Box::leak(Box::new(Gate(AtomicU32::new(0))));
        let threads = &mut self.scheduler.threads;
        threads.push(Thread {
            process,
            gate,
            wait: None,
            deadline_ms: None,
            has_timed_out: false,
            has_ended: false,
        });
        let thread = threads.len() - 1;
        self.scheduler.ready.push(thread);
        Caller { thread, process, machine: self.processes[process].machine, gate }
    }

    /// Picks a ready thread at random, or the main thread if there is none. The threads of a process that has ended
    /// never run again, so that no destructor runs after a crash.
    fn next_to_run(&mut self) -> &'static Gate {
        while !self.scheduler.ready.is_empty() {
            let index = self.random.index(self.scheduler.ready.len());
            let id = self.scheduler.ready.swap_remove(index);
            let thread = &self.scheduler.threads[id];
            let process = &mut self.processes[thread.process];
            if process.is_paused() {
                process.held_threads.push(id);
            } else if process.exit_code.is_none() {
                process.turns += 1;
                trace::mix(id as u64 ^ (clock::now_ms() << 20));
                watchdog::note_turn(Some(thread.process));
                return thread.gate;
            }
        }
        watchdog::note_turn(None);
        &MAIN_GATE
    }
}
