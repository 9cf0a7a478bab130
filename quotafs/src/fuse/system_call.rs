//! Reads the system call of the thread that sent a request, from `/proc/ID/syscall`.

use std::sync::LazyLock;

use crate::process;

/// The system calls that write from memory or a pipe, or with `sendfile`.
const WRITES: [libc::c_long; 7] = [
    libc::SYS_write,
    libc::SYS_writev,
    libc::SYS_pwrite64,
    libc::SYS_pwritev,
    libc::SYS_pwritev2,
    libc::SYS_splice,
    libc::SYS_sendfile,
];

/// The most reads of a thread that is running. One that waits for its request sleeps as soon as it gets a CPU.
const READS_MAX: usize = 10_000;

/// A thread that is still running after its CPU time has grown this often does not wait for a request.
const CPU_TIME_CHANGES_MAX: usize = 3;

/// Requests name threads by their ids in our PID namespace, and `/proc` may belong to another.
static IS_PROC_OURS: LazyLock<bool> = LazyLock::new(|| {
    std::fs::read_link("/proc/self").is_ok_and(|id| id.as_os_str() == std::process::id().to_string().as_str())
});

/// What a thread is doing.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Activity {
    /// It runs, or sleeps outside a system call.
    Other,
    /// It sleeps in a system call.
    Call(SystemCall),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct SystemCall {
    pub(super) number: libc::c_long,
    pub(super) arguments: [u64; 6],
}

impl SystemCall {
    /// Whether the call is a write that `O_SYNC` and `O_DSYNC` apply to.
    pub(super) fn is_write(&self) -> bool {
        WRITES.contains(&self.number)
    }
}

/// What `thread` is doing, or `None` if that is unknown, for example without ptrace permission.
pub(super) fn activity(thread: u32) -> Option<Activity> {
    if !*IS_PROC_OURS {
        return None;
    }
    let mut cpu_time = None;
    let mut changes = 0;
    for _ in 0..READS_MAX {
        let line = std::fs::read_to_string(format!("/proc/{thread}/syscall")).ok()?;
        if !line.starts_with("running") {
            return parse(&line);
        }
        if changes == CPU_TIME_CHANGES_MAX {
            break;
        }
        let now = process::cpu_nanoseconds(thread);
        if cpu_time.is_some() && cpu_time != now {
            changes += 1;
        }
        cpu_time = now;
        std::thread::yield_now();
    }
    Some(Activity::Other)
}

/// Parses the call's number and its six arguments. The number is -1 outside a call.
fn parse(line: &str) -> Option<Activity> {
    let mut words = line.split_whitespace();
    let number = words.next()?.parse().ok()?;
    if number < 0 {
        return Some(Activity::Other);
    }
    let mut arguments = [0; 6];
    for argument in &mut arguments {
        *argument = hexadecimal(words.next()?)?;
    }
    Some(Activity::Call(SystemCall { number, arguments }))
}

pub(super) fn hexadecimal(text: &str) -> Option<u64> {
    u64::from_str_radix(text.trim_start_matches("0x"), 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_known_wherever_its_stack_and_code_are() {
        // The last is a worker thread of io_uring.
        for pointers in ["0x7ffd6d1c3a58 0x7f0c5a2f1234", "0x4d2e80 0x44a017", "0x0 0x0"] {
            let call = SystemCall { number: 426, arguments: [4, 1, 1, 3, 0, 0] };
            let line = format!("426 0x4 0x1 0x1 0x3 0x0 0x0 {pointers}\n");
            assert_eq!(parse(&line), Some(Activity::Call(call)));
        }
        assert_eq!(parse("-1 0x0 0x0\n"), Some(Activity::Other));
    }
}
