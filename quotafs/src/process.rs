//! Reads the state of processes from `/proc`.

use std::fs::File;
use std::io::Read;
use std::ops::Range;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, pidfd_open, test_kill_process};
use rustix::thread::{CapabilitySet, capabilities};

/// A process that has not exited.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Process {
    pub(crate) id: u32,
    pub(crate) parent: u32,
    /// The start time in clock ticks since boot, which detects PID reuse.
    pub(crate) started: u64,
}

impl Process {
    /// Reads a process from `/proc/ID/stat`, or returns `None` if it has exited. See proc_pid_stat(5) for the
    /// fields.
    pub(crate) fn with_id(id: u32) -> Option<Self> {
        let stat = stat_fields(id)?;
        let field = |number| field(&stat, number);
        // A zombie that still has other threads counts as alive: only its main thread has exited.
        if matches!(field(3)?, "Z" | "X") && matches!(field(20)?, "0" | "1") {
            return None;
        }
        Some(Self { id, parent: field(4)?.parse().ok()?, started: field(22)?.parse().ok()? })
    }

    /// Iterates over `self` and its ancestors, stopping before the process that runs this code.
    pub(crate) fn ancestry(self) -> impl Iterator<Item = Self> {
        let own = std::process::id();
        let all = std::iter::successors(Some(self), |process| Self::with_id(process.parent));
        all.take_while(move |process| process.id != own)
    }

    /// Whether the process has a file open for writing below one of `directories`. Does not access the files.
    pub(crate) fn writes_below(self, directories: &[PathBuf]) -> bool {
        let descriptors = std::fs::read_dir(format!("/proc/{}/fd", self.id)).into_iter().flatten().flatten();
        descriptors.into_iter().any(|link| {
            let is_below =
                |target: PathBuf| directories.iter().any(|directory| target.starts_with(directory));
            std::fs::read_link(link.path()).is_ok_and(is_below)
                && link.metadata().is_ok_and(|link| link.permissions().mode() & libc::S_IWUSR != 0)
        })
    }
}

/// Returns the fields of `/proc/ID/stat` after the process name. The name can contain spaces and parentheses, so the
/// line is split at the last closing parenthesis.
fn stat_fields(id: u32) -> Option<String> {
    let stat = std::fs::read(format!("/proc/{id}/stat")).ok()?;
    Some(String::from_utf8_lossy(&stat).rsplit_once(") ")?.1.to_owned())
}

/// A field from [`stat_fields`], by its number in proc_pid_stat(5).
fn field(fields: &str, number: usize) -> Option<&str> {
    fields.split(' ').nth(number - 3)
}

/// The addresses of this process's command line.
pub(crate) fn own_command_line() -> Option<Range<u64>> {
    let stat = stat_fields(std::process::id())?;
    Some(field(&stat, 48)?.parse().ok()?..field(&stat, 49)?.parse().ok()?)
}

/// The number of write system calls that a thread has completed. Needs `CONFIG_TASK_IO_ACCOUNTING`.
pub(crate) fn completed_writes(thread: u32) -> Option<u64> {
    let counters = std::fs::read_to_string(format!("/proc/{thread}/task/{thread}/io")).ok()?;
    counters.lines().find_map(|line| line.strip_prefix("syscw:"))?.trim().parse().ok()
}

/// A thread's CPU time up to its last scheduler tick or context switch. Needs `CONFIG_SCHED_INFO`.
pub(crate) fn cpu_nanoseconds(thread: u32) -> Option<u64> {
    let counters = std::fs::read_to_string(format!("/proc/{thread}/schedstat")).ok()?;
    counters.split(' ').next()?.parse().ok()
}

/// Whether a thread is known to have exited, or to be exiting.
pub(crate) fn has_exited(thread: u32) -> bool {
    if let Some(stat) = stat_fields(thread) {
        let flags = field(&stat, 9).and_then(|flags| flags.parse::<u32>().ok());
        return flags.is_some_and(|flags| flags & libc::PF_EXITING.cast_unsigned() != 0);
    }
    // `hidepid` also hides threads that exist.
    let id = i32::try_from(thread).ok().and_then(Pid::from_raw);
    id.is_some_and(|id| test_kill_process(id) == Err(Errno::SRCH))
}

/// Whether a thread is known to run a 32-bit program, while this one is a 64-bit program.
pub(crate) fn is_32_bit_on_64(thread: u32) -> bool {
    // The auxiliary vector starts with a small type, and then its value. A word that covers both is large.
    let Ok(vector) = std::fs::read(format!("/proc/{thread}/auxv")) else { return false };
    vector.first_chunk().is_some_and(|word| u32::try_from(usize::from_ne_bytes(*word)).is_err())
}

/// The ids of all processes.
pub(crate) fn ids() -> impl Iterator<Item = u32> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// Returns the PIDs of a process's children.
pub(crate) fn children(id: u32) -> Vec<u32> {
    // The `children` files require `CONFIG_PROC_CHILDREN`.
    if !Path::new("/proc/thread-self/children").exists() {
        return ids().filter(|child| Process::with_id(*child).is_some_and(|it| it.parent == id)).collect();
    }
    let mut children = Vec::new();
    for thread in std::fs::read_dir(format!("/proc/{id}/task")).into_iter().flatten().flatten() {
        // A thread that has exited has no children.
        let listed = std::fs::read_to_string(thread.path().join("children")).unwrap_or_default();
        children.extend(listed.split_whitespace().filter_map(|child| child.parse::<u32>().ok()));
    }
    children
}

/// Returns the PIDs of a process's descendants, each parent before its children.
pub(crate) fn descendants(id: u32) -> Vec<u32> {
    let mut found = children(id);
    let mut next = 0;
    while let Some(&parent) = found.get(next) {
        found.extend(children(parent));
        next += 1;
    }
    found
}

/// The id of a thread's process.
pub(crate) fn of_thread(thread: u32) -> Option<u32> {
    // Fast path: `pidfd_open` succeeds only for a main thread, whose ID is the PID. It is much cheaper than
    // reading `/proc/ID/status`.
    if pidfd_open(Pid::from_raw(i32::try_from(thread).ok()?)?, PidfdFlags::empty()).is_ok() {
        return Some(thread);
    }
    let status = std::fs::read(format!("/proc/{thread}/status")).ok()?;
    String::from_utf8_lossy(&status).lines().find_map(|line| line.strip_prefix("Tgid:"))?.trim().parse().ok()
}

/// Whether a thread has `CAP_FSETID` in the initial user namespace, where Linux checks it when a file's data changes.
pub(crate) fn has_fsetid(thread: u32) -> Option<bool> {
    let sets = capabilities(Some(Pid::from_raw(i32::try_from(thread).ok()?)?)).ok()?;
    if !sets.effective.contains(CapabilitySet::FSETID) {
        return Some(false);
    }
    // The initial namespace maps all ids. Unlike `ns/user`, this file needs no ptrace permission.
    let map = std::fs::read_to_string(format!("/proc/{thread}/uid_map")).ok()?;
    Some(map.split_whitespace().eq(["0", "0", "4294967295"]))
}

/// The name of a process or thread.
pub(crate) fn name(id: u32) -> Option<Vec<u8>> {
    let mut name = [0; 64];
    let length = File::open(format!("/proc/{id}/comm")).ok()?.read(&mut name).ok()?;
    Some(name.get(..length)?.trim_ascii_end().to_vec())
}
