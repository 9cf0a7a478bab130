//! Changes to a log: validation, append, roll, flush and truncation.

pub(super) mod append;
mod duplicate;
mod evidence;
pub(super) mod filler;
pub(super) mod flush;
pub(super) mod incoming;
mod invariants;
mod roll;
mod snapshots;
pub(super) mod start_offset;
mod topic_id;
mod truncate;
pub(super) mod validate;
