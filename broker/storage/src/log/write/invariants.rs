//! Assertions on a log's invariants. Debug builds check them after operations that restructure the segments, offsets
//! or producer state.

use std::collections::BTreeSet;

use crate::log::Log;
use crate::log::read::view::View;

impl View {
    fn assert_invariants(&self) {
        let bases = || self.segments().map(|segment| segment.base_offset);
        debug_assert!(
            bases().is_sorted_by(|a, b| a < b),
            "segments out of order: {:?}",
            Vec::from_iter(bases())
        );
        debug_assert!(self.active.base_offset <= self.end_offset, "the active segment begins after the end");

        let offsets = self.offsets();
        debug_assert!(
            self.start_offset <= offsets.high_watermark,
            "{} starts after {offsets:?}",
            self.start_offset
        );
        debug_assert!(offsets.high_watermark <= self.end_offset, "{offsets:?} commits beyond the end");
        debug_assert!(offsets.recovery_point <= self.end_offset, "{offsets:?} is synced beyond the end");
        debug_assert!(offsets.first_dirty <= self.end_offset, "{offsets:?} is compacted beyond the end");
    }
}

impl Log {
    pub(in crate::log) fn assert_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let view = self.shared.read();
        view.assert_invariants();

        let open = self.producers.iter().filter_map(|(_, producer)| producer.transaction_start);
        debug_assert_eq!(
            open.collect::<BTreeSet<_>>(),
            view.transactions.open().collect(),
            "the last stable offset does not follow the producers' open transactions"
        );
        debug_assert!(self.snapshot <= Some(view.end_offset), "the producer snapshot is ahead of the log");
    }
}
