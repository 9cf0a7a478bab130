//! Applies a fault plan to data, attributes and free space.

use rustix::io::Errno;

use crate::fault::Plan;
use crate::volume::{Attributes, HandleId, InodeId, Result, Volume};

/// Applies the plan's attribute overrides, if any.
pub(super) fn override_attributes(plan: Option<&Plan>, attributes: &mut Attributes) {
    if let Some(plan) = plan {
        plan.pretend(attributes);
    }
}

/// Fails with `ENOSPC` if the plan simulates a full disk and the range needs new blocks.
pub(super) fn refuse_if_full(
    plan: Option<&Plan>,
    volume: &Volume,
    (open, offset, length): (HandleId, u64, u64),
) -> Result<()> {
    match plan.is_some_and(Plan::is_full) && volume.needs_space(open, offset, length)? {
        true => Err(Errno::NOSPC),
        false => Ok(()),
    }
}

/// Writes `data` with the plan's faults applied. Returns the byte count to report to the caller.
pub(super) fn write(
    plan: &Plan,
    volume: &Volume,
    (id, offset, data): (InodeId, u64, Vec<u8>),
    write: impl Fn(u64, &[u8]) -> Result<usize>,
) -> Result<usize> {
    let length = data.len();
    let old = || volume.peek(id, offset, length);
    let past = || volume.past(id, offset, length);
    let damaged = plan.damage_write(data, old, past)?;
    let mut reported = damaged.length;
    for (offset, part) in damaged.parts.iter().filter(|(_, part)| !part.is_empty()) {
        let written = write(*offset, part)?;
        // If the underlying write was itself short, report its count even if the fault would claim a complete
        // write.
        if written < part.len() {
            reported = reported.min(written);
        }
    }
    Ok(reported)
}
