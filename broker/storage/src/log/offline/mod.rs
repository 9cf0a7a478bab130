//! Inspection of log files, without a broker.

mod check;
mod dump;
mod spare;

pub(crate) use check::check_partition;
pub use check::{CheckReport, Finding};
pub use dump::{DumpEntry, dump};
pub(crate) use spare::spare_in_partition;
pub use spare::{Spare, SpareKind};

use super::segment::index::Entry;

/// The entries of an index file, without the zeros that Kafka preallocates.
fn decode_index<E: Entry>(content: &[u8]) -> Vec<E> {
    let used_bytes = content.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    content.chunks_exact(E::SIZE_BYTES).take(used_bytes.div_ceil(E::SIZE_BYTES)).map(E::read).collect()
}
