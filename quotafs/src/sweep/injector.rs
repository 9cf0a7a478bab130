//! Numbers a workload's filesystem calls, and injects one fault at the chosen call.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use super::output::Output;
use super::point::{Fault, Observed, Point, SystemCall, adds_name};
use crate::durability::Model;
use crate::fault::{Aftermath, Call, Effect, ErrorNumber, Operation, Subject, When};
use crate::fuse::Kernel;
use crate::mount::watchdog;
use crate::quota::Limits;
use crate::trace::{Observer, Traced};

const EIO: Effect = Effect::Errno(ErrorNumber(Errno::IO));
const ENOSPC: Effect = Effect::Errno(ErrorNumber(Errno::NOSPC));

#[derive(Debug)]
pub(super) struct Injector {
    point: Option<Point>,
    model: Model,
    kernel: Kernel,
    pub(super) output: Arc<Output>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    history: History,
    is_off: bool,
    /// The limits to restore after the next `ENOSPC`, if the disk gets its space back.
    returning_limits: Option<Limits>,
    /// Whether the disk becomes full when the call that got the fault has completed.
    fills_after_hit: bool,
    /// The process whose descendants a simulated power loss kills. A function has none.
    reaper: Option<u32>,
    /// Whether mappings are being written back for `sync(2)` or `syncfs(2)`.
    is_syncing_all: bool,
    /// The files that each process has written since their last sync or close.
    unflushed: HashSet<(String, u32)>,
    /// For each thread, the number of writes that it had completed at its last write request.
    completed_writes: HashMap<u32, u64>,
}

/// The filesystem calls recorded during one run of the workload or the check.
#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) calls: Vec<Observed>,
    /// The index of the call that got the fault.
    pub(super) hit: Option<usize>,
}

impl History {
    pub(super) fn hit(&self) -> Option<&Observed> {
        self.calls.get(self.hit?)
    }

    pub(super) fn before_fault(&self) -> &[Observed] {
        self.hit.and_then(|hit| self.calls.get(..hit)).unwrap_or(&self.calls)
    }

    /// In a run that ended with a power loss, the synchronous write that was in progress then.
    pub(super) fn interrupted_write(&self) -> Option<&Observed> {
        self.hit().filter(|call| call.is_synchronous && call.has_changed_disk())
    }
}

impl Injector {
    pub(super) fn new(point: Option<Point>, model: Model, kernel: Kernel, output: Arc<Output>) -> Self {
        Self { point, model, kernel, output, state: Mutex::default() }
    }

    /// Sets the process whose descendants to kill on a simulated power loss.
    pub(super) fn watch(&self, reaper: u32) {
        self.state.lock().reaper = Some(reaper);
    }

    pub(super) fn take_history(&self) -> History {
        std::mem::take(&mut self.state.lock().history)
    }

    /// Handles an intercepted `sync(2)` or `syncfs(2)`. A power loss may be injected before the call takes effect.
    pub(super) fn sync_all(&self, process: u32) {
        self.state.lock().is_syncing_all = true;
        self.kernel.write_back();
        self.state.lock().is_syncing_all = false;

        let traced = Traced {
            number: 0,
            time_us: 0,
            process,
            program: String::from_utf8_lossy(&crate::process::name(process).unwrap_or_default()).into_owned(),
            operation: Operation::Fsyncdir,
            path: "*".to_owned(),
            other_path: None,
            offset: 0,
            length: 0,
            bytes: None,
            error: None,
        };
        let call = Observed {
            traced,
            file_bytes: 0,
            output_bytes: self.output.bytes(),
            is_sync_of_all: true,
            is_for_sync_of_all: false,
            new_blocks: Vec::new(),
            system_call: None,
            is_paging: false,
            is_synchronous: false,
        };
        let mut state = self.state.lock();
        let is_refused = state.is_off || !self.observe(call, &mut state).is_empty();
        state.unflushed.clear();
        drop(state);
        if !is_refused && let Err(error) = self.kernel.volume().sync_all() {
            tracing::warn!(%error, "cannot sync the disk");
        }
    }

    /// Identifies the system call that has made a write request. FUSE does not tell, and the kernel splits a `writev`
    /// into parts of any length.
    fn system_call(&self, subject: &dyn Subject) -> Option<SystemCall> {
        let thread = subject.thread()?;
        let earlier_writes = crate::process::completed_writes(thread)?;
        let is_repeated =
            self.state.lock().completed_writes.insert(thread, earlier_writes) == Some(earlier_writes);
        // Asynchronous writes are not counted, so different ones have the same number.
        if is_repeated && !crate::fuse::is_in_write(thread) {
            return None;
        }
        Some(SystemCall { thread, earlier_writes })
    }

    /// Assigns the call its sequence number, records it, and returns the effects to inject.
    fn observe(&self, mut call: Observed, state: &mut State) -> Vec<Effect> {
        let index = state.history.calls.len();
        call.traced.number = index as u64 + 1;

        // `point.call` is the call's number in the fault-free run. If this run has diverged, the call with that
        // number may not support the fault, so inject it at the first call from there on that does.
        let mut effects = Vec::new();
        if let Some(point) = self.point
            && state.history.hit.is_none()
            && call.traced.number >= point.call
            && point.fault.suits(&call, self.model)
        {
            state.history.hit = Some(index);
            effects = self.inject(point.fault, &call, state);
        }
        state.history.calls.push(call);
        effects
    }

    fn inject(&self, fault: Fault, call: &Observed, state: &mut State) -> Vec<Effect> {
        state.is_off = matches!(fault, Fault::PowerLoss | Fault::TornWrite);
        if state.is_off {
            state.kill_workload();
        }
        if fault == Fault::SpaceReturns {
            state.returning_limits = Some(self.kernel.volume().limits());
        }
        match (fault, call.short_length()) {
            (Fault::ShortWrite | Fault::SpaceReturns, Some(length)) => {
                state.fills_after_hit = true;
                vec![Effect::ShortBytes(length)]
            }
            (Fault::Full | Fault::ShortWrite | Fault::SpaceReturns, _) => {
                self.kernel.volume().leave_no_space();
                if adds_name(call.traced.operation) { vec![ENOSPC] } else { Vec::new() }
            }
            (Fault::Close, _) => vec![Effect::FailedSync(Aftermath::Dropped)],
            (Fault::Fsync, _) if call.traced.operation != Operation::Fsyncdir => {
                vec![Effect::FailedSync(Aftermath::Clean)]
            }
            (Fault::FsyncFull, _) => vec![Effect::FailedSync(Aftermath::Clean), Effect::Full],
            // The stores were made before the power loss.
            (Fault::PowerLoss, _) if call.is_paging => Vec::new(),
            // No power loss falls between such a write and its sync, so only this one can lose some of its blocks.
            (Fault::PowerLoss, _) if call.is_synchronous && call.blocks().nth(1).is_some() => {
                self.kernel.volume().interrupt_write();
                Vec::new()
            }
            (Fault::Eio | Fault::Fsync | Fault::PowerLoss, _) => vec![EIO],
            (Fault::TornWrite, _) => Vec::from_iter(call.torn_length(self.model).map(Effect::ShortBytes)),
        }
    }
}

impl State {
    /// Tracks which files each process has written but not synced. Returns false if the call should be ignored: a
    /// close with nothing to write back.
    fn follow_writes(&mut self, Traced { operation, path, process, .. }: &Traced) -> bool {
        match operation {
            Operation::Flush => return self.unflushed.remove(&(path.clone(), *process)),
            Operation::Write | Operation::CopyFileRange => {
                self.unflushed.insert((path.clone(), *process));
            }
            Operation::Fsync | Operation::Fdatasync => self.unflushed.retain(|(written, _)| written != path),
            _ => {}
        }
        true
    }

    /// Kills daemons too, because a store through a mapping cannot be refused.
    fn kill_workload(&self) {
        let Some(reaper) = self.reaper else { return };
        let ids =
            crate::process::descendants(reaper).into_iter().filter_map(|id| Pid::from_raw(id.cast_signed()));
        let ids = Vec::from_iter(ids);
        // Stop all first, so that none reacts to another's death. Ignore errors, because a process may have exited,
        // and most lead no group.
        for id in &ids {
            let _ = kill_process(*id, Signal::STOP);
        }
        for id in &ids {
            let _ = kill_process_group(*id, Signal::KILL);
            let _ = kill_process(*id, Signal::KILL);
        }
    }
}

impl Observer for Injector {
    fn wants(&self, call: &Call) -> bool {
        if call.operation == Operation::Flush {
            // Observe close(2) only under the POSIX model, because ext4 reports no writeback errors at close.
            return self.model == Model::Posix && !watchdog::is_own_thread(call.thread);
        }
        call.changes
            || call.operation.is_sync()
            || matches!(call.operation, Operation::Open | Operation::Read)
    }

    fn before(&self, operation: &mut Traced, subject: &dyn Subject) -> Vec<(Effect, When)> {
        let changes_data = operation.operation.changes() && operation.operation.has_range();
        let file = if changes_data { subject.file() } else { None };
        let new_blocks =
            if changes_data { subject.new_blocks(operation.offset, operation.length) } else { Vec::new() };
        let is_writeback = operation.operation == Operation::Write && subject.is_paging();
        let is_direct_write = operation.operation == Operation::Write && !subject.is_paging();
        let system_call = if is_direct_write { self.system_call(subject) } else { None };
        let may_hold_pipe = operation.operation == Operation::Read || is_writeback;
        let output_bytes = if may_hold_pipe { self.output.collected_bytes() } else { self.output.bytes() };
        let mut state = self.state.lock();
        if !state.follow_writes(operation) {
            return Vec::new();
        }
        if state.is_off {
            // A writeback holds stores that were made before the processes were killed. They count as unsynced.
            return if is_writeback { Vec::new() } else { vec![(EIO, When::Before)] };
        }

        let call = Observed {
            traced: operation.clone(),
            file_bytes: file.map_or(0, |(_, bytes)| bytes),
            output_bytes,
            is_sync_of_all: false,
            is_for_sync_of_all: is_writeback && state.is_syncing_all,
            new_blocks,
            system_call,
            is_paging: subject.is_paging(),
            is_synchronous: subject.is_synchronous(),
        };
        let effects = self.observe(call, &mut state);
        operation.number = state.history.calls.len() as u64;
        effects.into_iter().map(|effect| (effect, When::Before)).collect()
    }

    fn after(&self, operation: Traced) {
        let index = operation.number.checked_sub(1).and_then(|index| usize::try_from(index).ok());
        let mut state = self.state.lock();
        if index == state.history.hit && std::mem::take(&mut state.fills_after_hit) {
            self.kernel.volume().leave_no_space();
        }
        if operation.error.as_deref() == Some("ENOSPC")
            && let Some(limits) = state.returning_limits.take()
        {
            self.kernel.volume().give_space_back(limits);
        }
        if let Some(call) = index.and_then(|index| state.history.calls.get_mut(index)) {
            call.traced = operation;
        }
    }
}
