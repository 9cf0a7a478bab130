//! Balances the directories that accept new replicas, in proportion to their size. No replica moves twice.

use std::collections::{BTreeSet, HashMap, HashSet};

use super::{Draft, Slot};
use crate::balance::layout::{DirectoryIndex, spread};

/// A replica that the plan has not moved yet, as its size in bytes and its position in the layout.
type Candidate = (u64, Slot);

/// The state of the search for replicas to move: each directory's candidates, and those already examined.
struct Search {
    candidates: Vec<BTreeSet<Candidate>>,
    /// The last replica examined for each pair of source and target directories. Replicas are examined largest first
    /// and the search resumes from here, so it takes linear time for each pair.
    cursors: HashMap<(DirectoryIndex, DirectoryIndex), Candidate>,
    exhausted: HashSet<(DirectoryIndex, DirectoryIndex)>,
}

impl Draft<'_> {
    /// If the disk usage imbalance exceeds `tolerance`, plans moves that reduce it to half of `tolerance`. The margin
    /// leaves room for partitions to grow.
    pub(super) fn even_out_bytes(&mut self, tolerance: f64) {
        if self.layout.spread(&self.usage) <= tolerance {
            return;
        }
        let small_bytes = self.small_bytes;
        let mut search = self.search(|bytes| bytes > small_bytes);
        let mut order = self.open_directories();
        let total_bytes: u64 = order.iter().map(|index| self.usage[*index].bytes).sum();
        let mean_fill = total_bytes as f64 / order.iter().map(|index| self.capacity(*index)).sum::<f64>();

        while self.layout.spread(&self.usage) > tolerance / 2.0 {
            order.sort_by(|one, other| self.fill(*one).total_cmp(&self.fill(*other)));
            let has_moved = self.move_one(&mut search, &order, |draft, search, source, target| {
                draft.choose_by_bytes(search, source, target, mean_fill)
            });
            if !has_moved {
                return;
            }
        }
    }

    /// Balances replica counts by moving replicas of negligible size. Balancing by bytes never moves these, so
    /// without this step a new broker would get no replicas of topics that are still empty.
    pub(super) fn even_out_small_replicas(&mut self, tolerance: f64) {
        let mut order = self.open_directories();
        let counts =
            |draft: &Self, index: DirectoryIndex| (draft.usage[index].replicas as f64, draft.capacity(index));
        let density = |draft: &Self, index: DirectoryIndex| counts(draft, index).0 / draft.capacity(index);
        if spread(order.iter().map(|index| counts(self, *index))) <= tolerance {
            return;
        }

        let small_bytes = self.small_bytes;
        let mut search = self.search(|bytes| bytes <= small_bytes);
        while spread(order.iter().map(|index| counts(self, *index))) > tolerance / 2.0 {
            order.sort_by(|one, other| density(self, *one).total_cmp(&density(self, *other)));
            let has_moved = self.move_one(&mut search, &order, |draft, search, source, target| {
                let (count, capacity) = counts(draft, target);
                let helps = (count + 1.0) / capacity < density(draft, source);
                helps.then(|| draft.largest(search, source, target, u64::MAX)).flatten()
            });
            if !has_moved {
                return;
            }
        }
    }

    fn search(&self, is_candidate: impl Fn(u64) -> bool) -> Search {
        let mut candidates = vec![BTreeSet::new(); self.usage.len()];
        for slot in self.slots() {
            let partition = &self.layout.partitions[slot.0];
            if let Some(directory) = self.replica(slot).directory
                && partition.can_be_balanced(&self.layout.cordoned)
                && is_candidate(partition.bytes)
            {
                candidates[directory].insert((partition.bytes, slot));
            }
        }
        Search { candidates, cursors: HashMap::new(), exhausted: HashSet::new() }
    }

    /// Plans one replica move, trying the most unbalanced pairs of directories (furthest apart in `order`) first.
    /// `choose` picks the replica for a pair. Returns whether a move was found.
    fn move_one(
        &mut self,
        search: &mut Search,
        order: &[DirectoryIndex],
        choose: impl Fn(&Self, &mut Search, DirectoryIndex, DirectoryIndex) -> Option<Candidate>,
    ) -> bool {
        for distance in (1..order.len()).rev() {
            for (target, source) in order.iter().copied().zip(order[distance..].iter().copied()) {
                if search.exhausted.contains(&(source, target)) {
                    continue;
                }
                let Some(candidate) = choose(self, search, source, target) else {
                    search.exhausted.insert((source, target));
                    continue;
                };
                search.candidates[source].remove(&candidate);
                self.apply(candidate.1, target);
                return true;
            }
        }
        false
    }

    /// Chooses the largest replica whose move takes neither directory past the mean utilization, or else the
    /// replica that best equalizes the two directories.
    fn choose_by_bytes(
        &self,
        search: &mut Search,
        source: DirectoryIndex,
        target: DirectoryIndex,
        mean_fill: f64,
    ) -> Option<Candidate> {
        let excess = (self.fill(source) - mean_fill) * self.capacity(source);
        let deficit = (mean_fill - self.fill(target)) * self.capacity(target);
        if let Some(candidate) = self.largest(search, source, target, excess.min(deficit) as u64) {
            return Some(candidate);
        }

        let difference = self.fill(source) - self.fill(target);
        let equalizing = difference / (1.0 / self.capacity(source) + 1.0 / self.capacity(target));
        // Moving `equalizing` bytes would balance the two directories. Skip replicas near or above twice that
        // size, which would only reverse the imbalance.
        let useful = search.candidates[source].range(..((equalizing * 1.8) as u64, (0, 0)));
        let allowed = useful.filter(|(_, slot)| self.check(*slot, target, true).is_ok());
        allowed.min_by_key(|(bytes, _)| bytes.abs_diff(equalizing as u64)).copied()
    }

    fn largest(
        &self,
        search: &mut Search,
        source: DirectoryIndex,
        target: DirectoryIndex,
        max_bytes: u64,
    ) -> Option<Candidate> {
        let max_bytes = max_bytes.min(self.layout.directories[target].room_bytes);
        let end = (max_bytes, (usize::MAX, 0));
        let cursor = search.cursors.entry((source, target)).or_insert(end);
        let mut candidates = search.candidates[source].range(..end.min(*cursor)).rev();
        let found = candidates.find(|(_, slot)| self.check(*slot, target, true).is_ok()).copied();
        *cursor = found.unwrap_or_default();
        found
    }
}
