//! Makes the nth system call of the current thread fail.

use std::cell::Cell;

use rustix::io::Errno;

/// The injected failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The call fails once.
    Once(Errno),
    /// Simulates a full disk: one write is short, and all later calls that need space fail. Calls that free space
    /// succeed.
    Full,
}

#[derive(Clone, Copy)]
struct Plan {
    calls: u64,
    fail_at: u64,
    fault: Fault,
}

thread_local! {
    static PLAN: Cell<Option<Plan>> = const { Cell::new(None) };
}

/// Resets the call count, and makes the call with the zero-based index `fail_at` fail.
pub(crate) fn inject(fail_at: u64, fault: Fault) {
    PLAN.set(Some(Plan { calls: 0, fail_at, fault }));
}

/// Stops injecting faults, and returns the number of system calls made since [`inject`].
pub(crate) fn clear() -> u64 {
    PLAN.take().map_or(0, |plan| plan.calls)
}

pub(super) fn check(operation: &str) -> Result<(), Errno> {
    let Some((plan, call)) = count() else { return Ok(()) };
    match plan.fault {
        Fault::Once(errno) if call == plan.fail_at => Err(errno),
        Fault::Full if call >= plan.fail_at && operation == "create" => Err(Errno::NOSPC),
        _ => Ok(()),
    }
}

/// Applies the injected fault to a write of `bytes`. Returns how many bytes may be written, or the error.
pub(super) fn check_write(bytes: usize) -> Result<usize, Errno> {
    let Some((plan, call)) = count() else { return Ok(bytes) };
    match plan.fault {
        Fault::Once(errno) if call == plan.fail_at => Err(errno),
        Fault::Full if call == plan.fail_at && bytes > 1 => Ok(bytes / 2),
        Fault::Full if call >= plan.fail_at => Err(Errno::NOSPC),
        _ => Ok(bytes),
    }
}

fn count() -> Option<(Plan, u64)> {
    let plan = PLAN.get()?;
    PLAN.set(Some(Plan { calls: plan.calls + 1, ..plan }));
    Some((plan, plan.calls))
}
