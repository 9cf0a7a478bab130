//! Evens out the preferred leaders, by changing the order of replicas.

use std::collections::BTreeMap;

use wire::ids::BrokerId;

use super::Draft;
use crate::balance::layout::spread;

impl Draft<'_> {
    pub(super) fn even_out_leaders(&mut self, tolerance: f64) {
        let open = self.layout.directories.iter().filter(|directory| directory.is_open());
        let mut counts: BTreeMap<BrokerId, usize> = open.map(|directory| (directory.broker, 0)).collect();
        for leader in self.layout.partitions.iter().filter_map(|partition| partition.replicas.first()) {
            counts.entry(leader.broker).and_modify(|count| *count += 1);
        }
        if spread(counts.values().map(|count| (*count as f64, 1.0))) <= tolerance {
            return;
        }

        // The loop terminates because each change lowers the sum of the squared leader counts.
        let mut has_changed = true;
        while std::mem::take(&mut has_changed) {
            let cordoned = &self.layout.cordoned;
            for partition in self.layout.partitions.iter_mut().filter(|it| it.can_be_balanced(cordoned)) {
                let count = |position: usize| counts.get(&partition.replicas.get(position)?.broker).copied();
                let followers =
                    (1..partition.replicas.len()).filter_map(|position| Some((count(position)?, position)));
                if let (Some(most), Some((least, position))) = (count(0), followers.min())
                    && most > least + 1
                {
                    counts.insert(partition.replicas[0].broker, most - 1);
                    counts.insert(partition.replicas[position].broker, least + 1);
                    partition.replicas.swap(0, position);
                    has_changed = true;
                }
            }
        }
    }
}
