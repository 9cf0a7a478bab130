//! Keeps an eviction from waiting for a read that waits for it. The kernel locks the pages of a read until its reply.

use std::ops::Range;

use parking_lot::Mutex;

use super::InodeId;
use crate::quota::Extents;

/// Further reads do not wait, because reads and writebacks share the kernel's limit on background requests.
pub(crate) const WAITING_READS_MAX: u16 = 192;

type Blocks = (InodeId, Range<u64>);

#[derive(Default)]
pub(crate) struct WaitingReads(Mutex<State>);

#[derive(Default)]
struct State {
    reads: Vec<Blocks>,
    evictions: Vec<Blocks>,
}

impl WaitingReads {
    /// Calls `wait` for a read of these blocks, unless that could block an eviction.
    pub(super) fn wait_if_safe(&self, id: InodeId, blocks: Range<u64>, wait: impl FnOnce()) {
        let mut state = self.0.lock();
        let overlaps = |(file, run): &Blocks| *file == id && run.start < blocks.end && blocks.start < run.end;
        if state.reads.len() >= WAITING_READS_MAX.into() || state.evictions.iter().any(overlaps) {
            return;
        }
        state.reads.push((id, blocks.clone()));
        drop(state);

        wait();
        remove_one(&mut self.0.lock().reads, &(id, blocks));
    }

    /// Calls `evict` for each run of these blocks that no waiting read holds. A page that is being read has no store.
    pub(crate) fn evict_others(&self, id: InodeId, blocks: Range<u64>, evict: impl FnMut(Range<u64>)) {
        let mut held = Extents::default();
        let mut state = self.0.lock();
        for (file, run) in &state.reads {
            if *file == id {
                held.insert(run.clone());
            }
        }
        state.evictions.push((id, blocks.clone()));
        drop(state);

        held.missing(blocks.clone()).for_each(evict);
        remove_one(&mut self.0.lock().evictions, &(id, blocks));
    }
}

fn remove_one(list: &mut Vec<Blocks>, blocks: &Blocks) {
    if let Some(index) = list.iter().position(|other| other == blocks) {
        list.swap_remove(index);
    }
}
