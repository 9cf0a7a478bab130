//! Numbers a workload's filesystem calls, and injects one fault at the chosen call.

use std::collections::HashSet;
use std::fs::File;
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process_group};

use super::point::{Fault, Observed, Point, adds_name};
use crate::durability::Model;
use crate::fault::{Aftermath, Call, Effect, ErrorNumber, Operation, Subject, When};
use crate::mount::watchdog;
use crate::trace::{Observer, Traced};
use crate::volume::Volume;

const EIO: Effect = Effect::Errno(ErrorNumber(Errno::IO));

#[derive(Debug)]
pub(super) struct Injector {
    point: Option<Point>,
    model: Model,
    volume: Arc<Volume>,
    output: File,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    history: History,
    is_off: bool,
    /// The workload's process group, which a simulated power loss kills. It is set only while the workload's command
    /// is running.
    group: Option<Pid>,
    /// The files that each process has written since their last sync or close.
    unflushed: HashSet<(String, u32)>,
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
}

impl Injector {
    pub(super) fn new(point: Option<Point>, model: Model, volume: Arc<Volume>, output: File) -> Self {
        Self { point, model, volume, output, state: Mutex::default() }
    }

    /// Sets the process group to kill on a simulated power loss. Kills it immediately if the power loss has already
    /// happened.
    pub(super) fn watch(&self, group: Option<Pid>) {
        let mut state = self.state.lock();
        state.group = group;
        state.kill_if_off();
    }

    pub(super) fn take_history(&self) -> History {
        std::mem::take(&mut self.state.lock().history)
    }

    /// Handles an intercepted `sync(2)` or `syncfs(2)`. A power loss may be injected before the call takes effect.
    pub(super) fn sync_all(&self, process: u32) {
        let mut traced = Traced {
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
        let mut state = self.state.lock();
        let is_refused = state.is_off || self.observe(&mut traced, 0, true, &mut state).is_some();
        state.unflushed.clear();
        drop(state);
        if !is_refused && let Err(error) = self.volume.sync_all() {
            tracing::warn!(%error, "cannot sync the disk");
        }
    }

    /// Assigns the call its sequence number, records it, and returns the fault to inject, if any.
    fn observe(
        &self,
        traced: &mut Traced,
        file_bytes: u64,
        is_sync_of_all: bool,
        state: &mut State,
    ) -> Option<Effect> {
        let index = state.history.calls.len();
        traced.number = index as u64 + 1;
        let output_bytes = self.output.metadata().map_or(0, |output| output.len());
        let call = Observed { traced: traced.clone(), file_bytes, output_bytes, is_sync_of_all };

        // `point.call` is the call's number in the fault-free run. If this run has diverged, the call with that
        // number may not support the fault, so inject it at the first call from there on that does.
        let is_due = |point: &Point| traced.number >= point.call && point.fault.suits(&call, self.model);
        let due = self.point.filter(|point| state.history.hit.is_none() && is_due(point));
        let effect = due.and_then(|point| {
            state.history.hit = Some(index);
            self.inject(point.fault, &call, state)
        });
        state.history.calls.push(call);
        effect
    }

    fn inject(&self, fault: Fault, call: &Observed, state: &mut State) -> Option<Effect> {
        state.is_off = matches!(fault, Fault::PowerLoss | Fault::TornWrite);
        state.kill_if_off();
        match fault {
            Fault::Full => {
                self.volume.leave_no_space();
                adds_name(call.traced.operation).then_some(Effect::Errno(ErrorNumber(Errno::NOSPC)))
            }
            Fault::ShortWrite => call.short_length().map(Effect::ShortBytes),
            Fault::Close => Some(Effect::FailedSync(Aftermath::Dropped)),
            Fault::Fsync if call.traced.operation != Operation::Fsyncdir => {
                Some(Effect::FailedSync(Aftermath::Clean))
            }
            Fault::Eio | Fault::Fsync | Fault::PowerLoss => Some(EIO),
            Fault::TornWrite => call.torn_length(self.model).map(Effect::ShortBytes),
        }
    }
}

impl State {
    /// Tracks which files each process has written but not synced. Returns false if the call should be ignored: a
    /// close with nothing to write back.
    fn follow_writes(&mut self, Traced { operation, path, process, .. }: &Traced) -> bool {
        match operation {
            Operation::Flush => return self.unflushed.remove(&(path.clone(), *process)),
            Operation::Write => drop(self.unflushed.insert((path.clone(), *process))),
            Operation::Fsync | Operation::Fdatasync => self.unflushed.retain(|(written, _)| written != path),
            _ => {}
        }
        true
    }

    fn kill_if_off(&self) {
        if let Some(group) = self.group.filter(|_| self.is_off) {
            // Ignore errors, because the process group may already have exited.
            let _ = kill_process_group(group, Signal::KILL);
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
        let file = (operation.operation == Operation::Write).then(|| subject.file()).flatten();
        let mut state = self.state.lock();
        if !state.follow_writes(operation) {
            return Vec::new();
        }
        if state.is_off {
            return vec![(EIO, When::Before)];
        }

        let effect = self.observe(operation, file.map_or(0, |(_, bytes)| bytes), false, &mut state);
        effect.map(|effect| (effect, When::Before)).into_iter().collect()
    }

    fn after(&self, operation: Traced) {
        let index = operation.number.checked_sub(1).and_then(|index| usize::try_from(index).ok());
        let mut state = self.state.lock();
        if index.is_some()
            && index == state.history.hit
            && self.point.is_some_and(|it| it.fault == Fault::ShortWrite)
        {
            self.volume.leave_no_space();
        }
        if let Some(call) = index.and_then(|index| state.history.calls.get_mut(index)) {
            call.traced = operation;
        }
    }
}
