//! Finds out which part of a file a sync request is for.
//!
//! A FUSE fsync request carries no byte range. Besides `fsync(2)`, the kernel sends it for `msync(2)` and after a
//! synchronous write through the page cache, and those two make only part of the file durable. We tell the cases
//! apart by reading the caller's current system call from `/proc`.

use std::ops::Range;

use super::system_call::{Activity, SystemCall, activity, hexadecimal};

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
    match activity(thread) {
        Some(Activity::Call(call)) if call.is_write() => Scope::Written,
        Some(Activity::Call(SystemCall { number: libc::SYS_msync, arguments: [start, length, ..] })) => {
            mapped(thread, start..start.saturating_add(length)).unwrap_or(Scope::File)
        }
        _ => Scope::File,
    }
}

/// Whether `thread` is known to be in a write system call.
pub(crate) fn is_in_write(thread: u32) -> bool {
    matches!(activity(thread), Some(Activity::Call(call)) if call.is_write())
}

/// The parts of files that `thread` has mapped, shared, at `addresses`.
fn mapped(thread: u32, addresses: Range<u64>) -> Option<Scope> {
    let maps = std::fs::read(format!("/proc/{thread}/maps")).ok()?;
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
