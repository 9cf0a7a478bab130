//! Indexes a history's records by ID and by partition and offset.

use super::Rules;
use crate::clients::workload::{History, RecordId, Sent};

/// Partition and offset.
pub(super) type Place = (i32, i64);

/// Lookup tables for the checks, built once per history. They are sorted vectors, since a history can have
/// millions of records.
pub(super) struct Index<'a> {
    /// Where each record was read.
    pub(super) places: Vec<(RecordId, Place)>,
    /// The ID of the record that was first read at each partition and offset.
    pub(super) records: Vec<(Place, RecordId)>,
    /// The records returned by the final full read of the topic.
    pub(super) present: Vec<(RecordId, Place)>,
    sent: Vec<&'a Sent>,
}

impl<'a> Index<'a> {
    pub(super) fn of(history: &'a History, rules: &Rules) -> Self {
        let reads = |reader: Option<u32>| {
            let reads = history.read.iter().filter(move |read| reader.is_none_or(|it| it == read.reader));
            reads.filter_map(|read| Some((read.stamp?.id, (read.partition, read.offset))))
        };
        let sorted = |reader| {
            let mut places: Vec<_> = reads(reader).collect();
            places.sort_unstable();
            places.dedup();
            places
        };

        let mut records: Vec<_> = reads(None).map(|(record, place)| (place, record)).collect();
        records.sort_by_key(|(place, _)| *place);
        records.dedup_by_key(|(place, _)| *place);

        let mut sent: Vec<_> = history.sent.iter().collect();
        sent.sort_unstable_by_key(|sent| sent.stamp.id);
        Self { places: sorted(None), records, present: sorted(rules.final_reader), sent }
    }

    pub(super) fn places_of(&self, record: RecordId) -> impl Iterator<Item = Place> {
        let first = self.places.partition_point(|(id, _)| *id < record);
        self.places.iter().skip(first).take_while(move |(id, _)| *id == record).map(|(_, place)| *place)
    }

    /// Returns the record with the lowest partition and offset at or after `place`, among those that were read.
    pub(super) fn record_from(&self, place: Place) -> Option<(Place, RecordId)> {
        self.records.get(self.records.partition_point(|(found, _)| *found < place)).copied()
    }

    pub(super) fn is_present(&self, record: RecordId) -> bool {
        self.present.binary_search_by_key(&record, |(id, _)| *id).is_ok()
    }

    pub(super) fn sent(&self, record: RecordId) -> Option<&'a Sent> {
        self.sent.get(self.sent.binary_search_by_key(&record, |sent| sent.stamp.id).ok()?).copied()
    }
}
