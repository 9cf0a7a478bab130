//! Keeps a program from changing the disk after a simulated power loss.

use std::collections::HashSet;
use std::path::PathBuf;

use crate::process::{self, Process};

/// The processes that may no longer modify the disk after a simulated power loss.
#[derive(Debug)]
pub(super) enum Outage {
    Everyone,
    /// These processes, identified by PID and start time, and their descendants.
    Processes(HashSet<(u32, u64)>),
}

impl Outage {
    /// Creates an outage for the caller, the processes with a file open for writing in the mount, and their
    /// descendants. The FUSE server's process is exempt, so that a test that embeds it can reopen files after the
    /// crash.
    pub(super) fn of_program(thread: u32, mountpoints: &[PathBuf]) -> Self {
        let caller = process::of_thread(thread);
        let all: Vec<_> = process::ids().filter_map(Process::with_id).collect();
        let users =
            all.iter().filter(|process| Some(process.id) == caller || process.writes_below(mountpoints));
        let users: HashSet<_> = users.map(|process| process.id).collect();
        // Record the descendants now. Once a process exits, its children are reparented and can no longer be traced
        // back to it.
        let hit = all.iter().filter(|process| process.ancestry().any(|found| users.contains(&found.id)));
        Self::Processes(hit.map(|process| (process.id, process.started)).collect())
    }

    pub(super) fn covers(&self, thread: u32) -> bool {
        let Self::Processes(hit) = self else { return true };
        let caller = process::of_thread(thread).and_then(Process::with_id);
        caller.is_some_and(|caller| caller.ancestry().any(|found| hit.contains(&(found.id, found.started))))
    }
}
