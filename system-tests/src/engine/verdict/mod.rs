//! The final checks: reads topics, groups, replicas and applications' outputs, and has `check` judge them.

mod groups;
mod outputs;
mod recovery;
mod tail;
mod topics;

pub(super) use groups::OFFSETS_TOPIC;
pub(super) use outputs::Auditor;
pub(crate) use tail::Tail;
