//! A history's records by identity and by place.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use crate::workload::{History, RecordId, key_of};

/// Partition and offset.
type Place = (i32, i64);

/// Lookup tables for the checks, built once per history.
pub(super) struct Index<'a> {
    /// Where each record was read.
    pub(super) places: HashMap<RecordId, BTreeSet<Place>>,
    /// Which record was read at each place.
    pub(super) records: BTreeMap<Place, RecordId>,
    /// The last sequence that was read of each key, by partition.
    latest: HashMap<(i32, String), u64>,
    /// Every record that was sent.
    pub(super) sent: HashSet<&'a RecordId>,
}

impl<'a> Index<'a> {
    pub(super) fn of(history: &'a History) -> Self {
        let mut places: HashMap<_, BTreeSet<_>> = HashMap::new();
        let mut records = BTreeMap::new();
        let mut latest = HashMap::new();
        for read in &history.read {
            let Some(stamp) = &read.stamp else { continue };
            places.entry(stamp.id).or_default().insert((read.partition, read.offset));
            if history.compacted {
                let latest = latest.entry((read.partition, key_of(stamp.id))).or_default();
                *latest = stamp.id.sequence.max(*latest);
            }
            records.entry((read.partition, read.offset)).or_insert(stamp.id);
        }
        Self { places, records, latest, sent: history.sent.iter().map(|sent| &sent.stamp.id).collect() }
    }

    /// Whether a later record of the same key was read, so that compaction may have taken this one.
    pub(super) fn is_superseded(&self, partition: i32, record: RecordId) -> bool {
        let latest = self.latest.get(&(partition, key_of(record)));
        latest.is_some_and(|latest| *latest > record.sequence)
    }
}
