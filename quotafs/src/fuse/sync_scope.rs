//! Finds out which part of a file a sync request is for.
//!
//! A FUSE fsync request carries no byte range. Besides `fsync(2)`, the kernel sends it for `msync(2)` and after a
//! synchronous write through the page cache, and those two make only part of the file durable. We tell the cases
//! apart by reading the caller's current system call from `/proc`.

use std::ops::Range;

/// The write system calls, which trigger a FUSE fsync request under `O_SYNC` or `O_DSYNC`.
const WRITES: [libc::c_long; 7] = [
    libc::SYS_write,
    libc::SYS_writev,
    libc::SYS_pwrite64,
    libc::SYS_pwritev,
    libc::SYS_pwritev2,
    libc::SYS_splice,
    libc::SYS_sendfile,
];

/// The maximum number of times to read `/proc/ID/syscall` while it shows "running" instead of a system call. The
/// calling thread normally sleeps once its FUSE request is queued, but the retries need a limit because a signal may
/// have woken it.
const READS_MAX: usize = 10_000;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Scope {
    File,
    /// The sync request follows an `O_SYNC` or `O_DSYNC` write. That write has already made its own bytes durable, so
    /// no more data needs syncing.
    Written,
    Mapped(Vec<Range<u64>>),
}

/// Determines which part of the file `thread` is syncing. Falls back to the whole file if its system call cannot
/// be read, for example without ptrace permission.
pub(super) fn of_thread(thread: u32) -> Scope {
    let maps = || std::fs::read(format!("/proc/{thread}/maps")).ok();
    system_call(thread).and_then(|call| parse(&call, maps)).unwrap_or(Scope::File)
}

/// Whether `thread` is known to be in a write system call.
pub(crate) fn is_in_write(thread: u32) -> bool {
    system_call(thread).and_then(|call| parse(&call, || None)) == Some(Scope::Written)
}

/// Whether `thread` is in a system call that waits for a write, or its system call cannot be read.
pub(super) fn may_await_write(thread: u32) -> bool {
    let Some(call) = system_call(thread) else { return true };
    let Some(Ok(number)) = call.split_whitespace().next().map(str::parse) else { return false };
    WRITES.contains(&number) || number == libc::SYS_copy_file_range
}

/// The content of `/proc/ID/syscall`: the call's number and its arguments in hexadecimal, or "running".
fn system_call(thread: u32) -> Option<String> {
    let read = || std::fs::read_to_string(format!("/proc/{thread}/syscall")).ok();
    for _ in 1..READS_MAX {
        let call = read()?;
        if !call.starts_with("running") {
            return Some(call);
        }
        std::thread::yield_now();
    }
    read()
}

fn parse(call: &str, maps: impl FnOnce() -> Option<Vec<u8>>) -> Option<Scope> {
    let mut words = call.split_whitespace();
    let number = words.next()?.parse().ok()?;
    if WRITES.contains(&number) {
        return Some(Scope::Written);
    }
    if number != libc::SYS_msync {
        return None;
    }

    let start = hexadecimal(words.next()?)?;
    let addresses = start..start.saturating_add(hexadecimal(words.next()?)?);
    let maps = maps()?;
    let maps = String::from_utf8_lossy(&maps);
    let mapped: Vec<_> = maps.lines().filter_map(|mapping| file_bytes(mapping, &addresses)).collect();
    (!mapped.is_empty()).then_some(Scope::Mapped(mapped))
}

/// Translates `addresses` to a file range using one line of `/proc/ID/maps`, if that mapping is shared.
fn file_bytes(mapping: &str, addresses: &Range<u64>) -> Option<Range<u64>> {
    let mut fields = mapping.split_whitespace();
    let (start, end) = fields.next()?.split_once('-')?;
    let is_shared = fields.next()?.ends_with('s');
    let offset = hexadecimal(fields.next()?)?;

    let start = hexadecimal(start)?;
    let common = start.max(addresses.start)..hexadecimal(end)?.min(addresses.end);
    let in_file = |address: u64| offset.saturating_add(address - start);
    (is_shared && !common.is_empty()).then(|| in_file(common.start)..in_file(common.end))
}

fn hexadecimal(text: &str) -> Option<u64> {
    u64::from_str_radix(text.trim_start_matches("0x"), 16).ok()
}
