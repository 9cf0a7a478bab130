//! Runs a local server process that is killed when the test runner exits.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd as _, BorrowedFd};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};

use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process_group, set_parent_process_death_signal, setpgid};

use super::Process;
use super::local::enter;

/// A process in its own process group.
///
/// The process is killed on drop. The kernel also kills it when the thread that started it exits
/// (`PR_SET_PDEATHSIG`).
#[derive(Debug)]
pub(super) struct LocalProcess {
    child: Mutex<Child>,
    id: u32,
    group: Pid,
}

impl LocalProcess {
    /// Starts `command` in a network namespace, or the runner's own, with its output appended to `log`.
    pub(super) fn start(
        mut command: Command,
        log: &Path,
        namespace: Option<BorrowedFd<'_>>,
    ) -> io::Result<Self> {
        let output = File::options().create(true).append(true).open(log)?;
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        // Pass the namespace as a raw descriptor: the forked child inherits it, and it stays open until `exec`.
        let namespace = namespace.map(|namespace| namespace.as_raw_fd());
        let set_up_child = move || {
            setpgid(None, None)?;
            set_parent_process_death_signal(Some(Signal::KILL))?;
            // SAFETY: the descriptor is borrowed for this whole function, and the child has its own copy.
            namespace.map_or(Ok(()), |namespace| enter(unsafe { BorrowedFd::borrow_raw(namespace) }))
        };
        // SAFETY: between fork and exec only system calls are made, nothing is allocated or locked.
        unsafe { command.pre_exec(set_up_child) };
        let child = command.spawn()?;
        let id = child.id();
        let group = Pid::from_child(&child);
        Ok(Self { child: Mutex::new(child), id, group })
    }
}

impl Process for LocalProcess {
    fn id(&self) -> u32 {
        self.id
    }

    fn signal(&self, signal: Signal) {
        let mut child = self.child.lock();
        // Signal only a child that has not been reaped, because its PID may be reused afterwards.
        if matches!(child.try_wait(), Ok(None)) {
            let _ = kill_process_group(self.group, signal);
        }
    }

    fn ended(&self) -> Option<ExitStatus> {
        self.child.lock().try_wait().ok().flatten()
    }
}

impl Drop for LocalProcess {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        let _ = self.child.get_mut().wait();
    }
}
