//! Chooses which crash states to test for a power loss.

use std::collections::HashSet;
use std::ops::Range;

use super::injector::History;
use super::{DEFAULT_STATES, tears};
use crate::durability::{ChangeGroup, Changes, CrashState};
use crate::fault::random;

/// With at most this many unsynced changes, every combination of lost changes is tried.
const EXHAUSTIVE_MAX: usize = 4;
/// The number of random crash states to try in addition to the systematically chosen ones.
const SAMPLES: u64 = 3;

/// Chooses at most `limit` crash states for the power loss that ends `history`.
pub(super) fn choose(changes: &Changes, history: &History, seed: u64, limit: usize) -> Vec<CrashState> {
    let writes = changes.writes();
    let groups = changes.groups();
    let mut whole = combinations(&groups, seed, limit);
    if let Some(call) = history.interrupted_write() {
        // Lose this write, and the length that it gives a file without other unsynced data. The next power loss has the states that keep them.
        let mut own: Vec<_> = writes
            .iter()
            .filter(|written| tears::is_written_by(written, call))
            .map(|written| written.change)
            .collect();
        let is_own = |group: &&ChangeGroup| {
            group.changes.len() > 1
                && group.changes.clone().all(|it| own.contains(&it) || group.inode == Some(it))
        };
        let inode = groups.iter().find(is_own).and_then(|group| group.inode);
        if call.is_resize() {
            own.extend(inode);
        }
        for lost in &mut whole {
            for (change, is_lost) in lost.iter_mut().enumerate() {
                *is_lost |= own.contains(&change);
            }
        }
    }
    let mut torn = tears::choose(&writes, history, whole.len(), seed);
    // Tears may displace a quarter of the other states.
    whole.truncate(limit.saturating_sub(torn.len().min(limit / 4)).max(1));
    if limit > DEFAULT_STATES {
        torn.extend(tears::of_every_block(&writes).take(limit));
    }

    let whole = whole.into_iter().map(|mut lost| {
        changes.lose_dependents(&mut lost);
        CrashState::from(lost)
    });
    let torn = torn.into_iter().map(|tear| tears::state(tear, changes.len()));
    let mut seen = HashSet::new();
    whole.chain(torn).filter(|state| seen.insert(state.clone())).take(limit.max(1)).collect()
}

/// Chooses at most `limit` combinations of lost changes, starting with the one in which nothing is lost. Different
/// combinations may produce identical disks.
fn combinations(groups: &[ChangeGroup], seed: u64, limit: usize) -> Vec<Vec<bool>> {
    let count = groups.last().map_or(0, |group| group.changes.end);
    let names = groups.iter().filter(|group| group.is_names).count();
    let losing = |lost: Range<usize>| (0..count).map(|change| lost.contains(&change)).collect::<Vec<_>>();
    let mut states = vec![losing(0..0), losing(names..count), losing(0..names), losing(0..count)];

    if count <= EXHAUSTIVE_MAX {
        let mut masks: Vec<u32> = (0..1 << count).collect();
        masks.sort_by_key(|mask| mask.count_ones());
        states
            .extend(masks.into_iter().map(|mask| (0..count).map(|change| mask >> change & 1 == 1).collect()));
    } else {
        let mut variations = variations(groups);
        let room = limit.saturating_sub(states.len() + SAMPLES as usize);
        if variations.len() > room {
            let mut ranks = 0..;
            variations.sort_by_cached_key(|_| ranks.next().map(|rank| random::draw(seed, rank)));
            variations.truncate(room);
        }
        states.extend(variations.into_iter().map(|variation| match variation {
            Variation::Lose(changes) => losing(changes),
            Variation::KeepName(kept) => (0..count).map(|change| change < names && change != kept).collect(),
            Variation::KeepWrite(kept, inode) => {
                (0..count).map(|change| change >= names && change != kept && Some(change) != inode).collect()
            }
        }));
        let sample = |seed| (0..count as u64).map(|change| random::fraction(seed, change) < 0.5).collect();
        states.extend((0..SAMPLES).map(|number| sample(random::draw(!seed, number))));
    }

    let mut seen = HashSet::new();
    states.retain(|state| seen.insert(state.clone()));
    states.truncate(limit.max(1));
    states
}

enum Variation {
    /// Only these changes are lost.
    Lose(Range<usize>),
    /// All directory changes are lost except the one at this index.
    KeepName(usize),
    /// Keeps one write and loses all other changes to files. The first field is the write's index. The second is the
    /// index of the change to that file's length, if any, which is kept too.
    KeepWrite(usize, Option<usize>),
}

fn variations(groups: &[ChangeGroup]) -> Vec<Variation> {
    let mut variations: Vec<_> = groups.iter().map(|group| Variation::Lose(group.changes.clone())).collect();
    for group in groups {
        for change in group.changes.clone() {
            if group.is_names {
                variations.push(Variation::KeepName(change));
            } else {
                variations
                    .extend([Variation::Lose(change..change + 1), Variation::KeepWrite(change, group.inode)]);
            }
        }
    }
    variations
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(writes: usize) -> [ChangeGroup; 1] {
        [ChangeGroup { changes: 0..writes, is_names: false, inode: None, needs_journal: false }]
    }

    #[test]
    fn few_changes_get_every_state_and_many_get_each_alone() {
        assert_eq!(combinations(&[], 0, 100), [Vec::<bool>::new()]);
        assert_eq!(combinations(&file(4), 0, 100).len(), 16);

        let states = combinations(&file(10), 0, 100);
        for write in 0..10 {
            assert!(states.contains(&(0..10).map(|change| change == write).collect()));
            assert!(states.contains(&(0..10).map(|change| change != write).collect()));
        }
        assert!((15..=20).contains(&combinations(&file(1_000), 0, 20).len()));
    }
}
