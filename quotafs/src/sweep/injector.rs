//! Numbers a workload's calls, and injects the fault of one point.

use std::fs::File;
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process_group};

use super::point::{Fault, Observed, Point};
use crate::durability::Model;
use crate::fault::{Aftermath, Call, Effect, ErrorNumber, Operation, Subject, When};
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
    /// The workload's process group, while its leader is not reaped.
    group: Option<Pid>,
}

/// The calls of one run.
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

    /// Set the processes that a power loss kills.
    pub(super) fn watch(&self, group: Option<Pid>) {
        let mut state = self.state.lock();
        state.group = group;
        state.kill_if_off();
    }

    pub(super) fn take_history(&self) -> History {
        std::mem::take(&mut self.state.lock().history)
    }

    fn inject(&self, fault: Fault, call: &Observed, state: &mut State) -> Option<Effect> {
        state.is_off = matches!(fault, Fault::PowerLoss | Fault::TornWrite);
        state.kill_if_off();
        match fault {
            Fault::Full => {
                self.volume.leave_no_space();
                None
            }
            Fault::Fsync if call.traced.operation != Operation::Fsyncdir => {
                Some(Effect::FailedSync(Aftermath::Clean))
            }
            Fault::Eio | Fault::Fsync | Fault::PowerLoss => Some(EIO),
            Fault::TornWrite => call.torn_length(self.model).map(Effect::ShortBytes),
        }
    }
}

impl State {
    fn kill_if_off(&self) {
        if let Some(group) = self.group.filter(|_| self.is_off) {
            // It may have exited by itself.
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

impl Observer for Injector {
    fn wants(&self, call: &Call) -> bool {
        call.changes
            || call.operation.is_sync()
            || matches!(call.operation, Operation::Open | Operation::Read)
    }

    fn before(&self, operation: &mut Traced, subject: &dyn Subject) -> Vec<(Effect, When)> {
        let file = (operation.operation == Operation::Write).then(|| subject.file()).flatten();
        let mut state = self.state.lock();
        if state.is_off {
            return vec![(EIO, When::Before)];
        }
        let index = state.history.calls.len();
        operation.number = index as u64 + 1;
        let call = Observed {
            traced: operation.clone(),
            file_bytes: file.map_or(0, |(_, bytes)| bytes),
            output_bytes: self.output.metadata().map_or(0, |output| output.len()),
        };
        // A run that differs from the recording gets the fault at the next call that can have it.
        let is_due = |point: &Point| operation.number >= point.call && point.fault.suits(&call, self.model);
        let due = self.point.filter(|point| state.history.hit.is_none() && is_due(point));
        let effect = due.and_then(|point| {
            state.history.hit = Some(index);
            self.inject(point.fault, &call, &mut state)
        });
        state.history.calls.push(call);
        effect.map(|effect| (effect, When::Before)).into_iter().collect()
    }

    fn after(&self, operation: Traced) {
        let index = operation.number.checked_sub(1).and_then(|index| usize::try_from(index).ok());
        let mut state = self.state.lock();
        if let Some(call) = index.and_then(|index| state.history.calls.get_mut(index)) {
            call.traced = operation;
        }
    }
}
