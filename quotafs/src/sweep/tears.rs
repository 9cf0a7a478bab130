//! Chooses the crash states in which only some blocks of one write survive.
//!
//! There are too many to try them all at every power loss. So a write is torn in a few ways directly after it was made,
//! and again when it is about to become durable, together with the changes that followed it.

use std::ops::Range;
use std::path::Path;

use super::injector::History;
use super::point::Observed;
use crate::durability::{CrashState, Tear, WrittenBlocks};
use crate::fault::random;

/// The number of tears for the latest write. It is halved for a synchronous write in progress, which `torn-write` tears
/// too, and again if the file has had a write of that length before.
const LATEST_TEARS: usize = 4;
/// Before a sync, earlier writes get one tear for this many other states, and at least [`EARLIER_TEARS_MIN`].
const STATES_PER_EARLIER_TEAR: usize = 4;
const EARLIER_TEARS_MIN: usize = 2;

/// Whether the change holds blocks that this call has written.
pub(super) fn is_written_by(written: &WrittenBlocks, call: &Observed) -> bool {
    written.path == Path::new(&call.traced.path) && call.overlaps(&written.blocks)
}

/// The tears for the power loss that ends `history`. `other_states` is the number of its states without a tear.
pub(super) fn choose(
    writes: &[WrittenBlocks],
    history: &History,
    other_states: usize,
    seed: u64,
) -> Vec<Tear> {
    let interrupted = history.interrupted_write();
    let last_change = history.before_fault().iter().rfind(|call| call.has_changed_disk());
    let latest = interrupted.or(last_change).filter(|call| call.traced.operation.writes_data());
    let mut count = LATEST_TEARS;
    if interrupted.is_some() {
        count /= 2;
    }
    if latest.is_some_and(|call| is_repeat(call, history)) {
        count /= 2;
    }

    let (latest, mut earlier): (Vec<_>, Vec<_>) =
        writes.iter().partition(|written| latest.is_some_and(|call| is_written_by(written, call)));
    let mut tears = in_turns(&latest, count, seed);
    if history.hit().is_none_or(|call| call.traced.operation.is_sync()) {
        earlier.sort_by_key(|written| random::draw(seed, written.change as u64));
        let count = (other_states / STATES_PER_EARLIER_TEAR).max(EARLIER_TEARS_MIN);
        tears.extend(in_turns(&earlier, count, seed));
    }
    tears
}

fn is_repeat(Observed { traced: call, .. }: &Observed, history: &History) -> bool {
    let mut earlier =
        history.calls.iter().map(|other| &other.traced).take_while(|other| other.number < call.number);
    earlier.any(|other| {
        (other.operation, &other.path, other.length) == (call.operation, &call.path, call.length)
    })
}

/// Up to `count` tears: the first of each write, then the second of each, and so on.
fn in_turns(writes: &[&WrittenBlocks], count: usize, seed: u64) -> Vec<Tear> {
    let mut tears: Vec<_> =
        writes.iter().flat_map(|written| of_write(written, seed).into_iter().enumerate()).collect();
    tears.sort_by_key(|(turn, _)| *turn);
    tears.into_iter().map(|(_, tear)| tear).take(count).collect()
}

/// Loses all but the ends. Then loses the first block, the last block and one between them, starting where the seed
/// says.
fn of_write(WrittenBlocks { change, blocks, .. }: &WrittenBlocks, seed: u64) -> Vec<Tear> {
    let count = blocks.end - blocks.start;
    let mut lost = Vec::new();
    if count >= 3 {
        lost.push(blocks.start + 1..blocks.end - 1);
    }
    if count >= 2 {
        lost.extend([single(blocks.start), single(blocks.end - 1)]);
    }
    if count >= 4 {
        lost.push(single(blocks.start + 1 + random::draw(seed, blocks.start) % (count - 2)));
    }
    if let Some(singles) = lost.get_mut(1..).filter(|singles| !singles.is_empty()) {
        singles.rotate_left((random::draw(!seed, blocks.start) % singles.len() as u64) as usize);
    }
    lost.into_iter().map(|blocks| Tear { change: *change, blocks: vec![blocks] }).collect()
}

/// Each block of each write lost alone, and kept alone.
pub(super) fn of_every_block(writes: &[WrittenBlocks]) -> impl Iterator<Item = Tear> {
    let long = writes.iter().filter(|written| written.blocks.end - written.blocks.start >= 2);
    long.flat_map(|WrittenBlocks { change, blocks, .. }| {
        blocks.clone().flat_map(move |block| {
            let mut others = vec![blocks.start..block, block + 1..blocks.end];
            others.retain(|run| !run.is_empty());
            [vec![single(block)], others].map(|blocks| Tear { change: *change, blocks })
        })
    })
}

/// The state that loses nothing but these blocks.
pub(super) fn state(tear: Tear, changes: usize) -> CrashState {
    CrashState { lost: (0..changes).map(|change| change == tear.change).collect(), tear: Some(tear) }
}

fn single(block: u64) -> Range<u64> {
    block..block + 1
}
