//! Distinguishes harmless offset gaps between segments from lost records.
//!
//! This broker starts each segment at the offset where the previous one ends, and records any exception in
//! `plimsoll.holes`. Apache Kafka followers can leave gaps without recording them. The file `plimsoll.rolled.N` names
//! the last segment that this broker rolled. Later segments may come from Kafka, so a gap between them counts as lost
//! records only if an index has entries in the gap.

use std::path::Path;
use std::sync::Arc;

use wire::ids::Offset;

use super::LastStop;
use crate::FileError;
use crate::log::segment::Segment;
use crate::log::segment::batches::{Fault, Hole};
use crate::log::segment::listing::Listing;
use crate::log::state::damage::DamageList;
use crate::log::{Log, io};

/// Whether an offset gap before the segment at `base_offset` may be intentional: this broker did not roll that
/// segment, and no crash can have cut the previous one short.
pub(crate) fn is_unverified(listing: &Listing, last_stop: LastStop, base_offset: Offset) -> bool {
    listing.rolled() < Some(base_offset)
        && (last_stop.clean || base_offset <= last_stop.offsets.recovery_point)
}

/// The end of the last offset gap between segments that another program, such as Kafka, may have left on purpose.
pub(crate) fn last_foreign(
    dir: &Arc<Path>,
    listing: &Listing,
    last_stop: LastStop,
    damage: &DamageList,
    gaps_until: Offset,
) -> Result<Option<Offset>, FileError> {
    let pairs = listing.segments.iter().rev().skip(1).zip(listing.segments.iter().rev());
    for (&base_offset, &next) in pairs.take_while(|(_, next)| **next > gaps_until) {
        if !is_unverified(listing, last_stop, next) {
            continue;
        }
        // Open the segment only temporarily: dropping it closes its files.
        let segment = Segment::open(dir, base_offset, false)?;
        let (position, end) = segment.intact_end_before(next)?;
        let hole = Hole { bytes: position..position, offsets: end..next, fault: Fault::Missing };
        let is_gap = end < next && position == segment.size_bytes() && damage.find(&hole.offsets).is_none();
        if is_gap && !segment.is_indexed(&hole)? {
            tracing::warn!(
                directory = %dir.display(), first_offset = %end, last_offset = %next.plus(-1),
                "no segment has these offsets, and nothing shows that one had: consumers skip them, as after compaction"
            );
            return Ok(Some(next));
        }
    }
    Ok(None)
}

impl Log {
    /// Marks segments that another program, such as Kafka, created as if this broker had rolled them. From then on,
    /// any new gap between them is detected as lost records.
    pub(in crate::log) fn adopt_segments(&mut self, has_foreign_gaps: bool) -> Result<(), FileError> {
        let (base_offset, gaps_until) = {
            let view = self.shared.read();
            if view.older.is_empty() || self.rolled >= Some(view.active.base_offset) {
                return Ok(());
            }
            (view.active.base_offset, view.gaps_until)
        };
        io::unless_full(io::account::optional(|| {
            if has_foreign_gaps {
                self.save_gaps_until(gaps_until)?;
            }
            self.note_roll(base_offset)
        }))
    }
}
