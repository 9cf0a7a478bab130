//! Data that a fault damages on its way.

use rustix::io::Errno;

use crate::fault::Plan;
use crate::volume::{Attributes, HandleId, InodeId, Result, Volume};

/// Let `stat` claim what a plan wants.
pub(super) fn pretend(plan: Option<&Plan>, attributes: &mut Attributes) {
    if let Some(plan) = plan {
        plan.pretend(attributes);
    }
}

/// A disk that a fault makes seem full has no new blocks to give.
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

/// Write what a plan leaves of `data`; answers what the caller is to believe.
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
    let mut believed = damaged.length;
    for (offset, part) in damaged.parts.iter().filter(|(_, part)| !part.is_empty()) {
        let written = write(*offset, part)?;
        // Where the disk had no room for all, even a broken one says so.
        if written < part.len() {
            believed = believed.min(written);
        }
    }
    Ok(believed)
}
