//! A map from offset ranges to values.

use std::collections::BTreeMap;

/// Maps non-overlapping offset ranges to values. Adjacent ranges with equal values are merged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ranges<V>(BTreeMap<i64, (i64, V)>);

/// The first offset, the last offset (inclusive) and the value.
pub(crate) type Range<'a, V> = (i64, i64, &'a V);

impl<V> Default for Ranges<V> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<V: Clone + PartialEq> Ranges<V> {
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = Range<'_, V>> {
        self.0.iter().map(|(first, (last, value))| (*first, *last, value))
    }

    /// The ranges that overlap `first..=last`, clipped to it.
    pub(crate) fn within(&self, first: i64, last: i64) -> impl Iterator<Item = Range<'_, V>> {
        let from = self.0.range(..=first).next_back().map_or(first, |(from, _)| *from);
        let meets = move |from: i64, to: i64| first <= last && from <= last && to >= first;
        let ranges = self.0.range(from..=last.max(from)).filter(move |(from, (to, _))| meets(**from, *to));
        ranges.map(move |(from, (to, value))| (first.max(*from), last.min(*to), value))
    }

    /// Sets the value of `first..=last`.
    pub(crate) fn set(&mut self, first: i64, last: i64, value: V) {
        if first > last {
            return;
        }
        self.split_at(first);
        self.split_at(last.saturating_add(1));
        let covered: Vec<i64> = self.0.range(first..=last).map(|(from, _)| *from).collect();
        covered.iter().for_each(|from| {
            self.0.remove(from);
        });
        self.0.insert(first, (last, value));
        self.join(last.saturating_add(1));
        self.join(first);
    }

    /// Maps the existing values in `first..=last`. Returning `None` keeps a value.
    pub(crate) fn change(&mut self, first: i64, last: i64, change: impl Fn(&V) -> Option<V>) {
        let changed = |(from, to, value): Range<'_, V>| Some((from, to, change(value)?));
        for (from, to, value) in self.within(first, last).filter_map(changed).collect::<Vec<_>>() {
            self.set(from, to, value);
        }
    }

    pub(crate) fn remove_before(&mut self, offset: i64) {
        self.split_at(offset);
        self.0 = self.0.split_off(&offset);
    }

    /// Splits the range that contains `offset`, so that a range starts there.
    fn split_at(&mut self, offset: i64) {
        if let Some((first, (last, value))) = self.0.range_mut(..offset).next_back()
            && *last >= offset
        {
            let rest = (*last, value.clone());
            debug_assert!(*first < offset);
            *last = offset - 1;
            self.0.insert(offset, rest);
        }
    }

    /// Merges the two ranges that meet at `offset`, if their values are equal.
    fn join(&mut self, offset: i64) {
        let Some((_, (last, value))) = self.0.range(..offset).next_back() else { return };
        let Some((end, next)) = self.0.get(&offset) else { return };
        if *last + 1 == offset && value == next {
            let end = *end;
            self.0.remove(&offset);
            if let Some((_, (last, _))) = self.0.range_mut(..offset).next_back() {
                *last = end;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[derive(Clone, Debug)]
    enum Step {
        Set(i64, i64, u8),
        Raise(i64, i64),
        Remove(i64),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            (0..20i64, 0..9i64, 0..3u8).prop_map(|(first, more, value)| Step::Set(
                first,
                first + more,
                value
            )),
            (0..20i64, 0..9i64).prop_map(|(first, more)| Step::Raise(first, first + more)),
            (0..9i64).prop_map(Step::Remove),
        ]
    }

    proptest! {
        #[test]
        fn ranges_match_a_per_offset_model(steps in prop::collection::vec(step(), 0..30)) {
            let mut ranges = Ranges::default();
            let mut model = [None::<u8>; 40];

            for step in steps {
                match step {
                    Step::Set(first, last, value) => {
                        ranges.set(first, last, value);
                        model[first as usize..=last as usize].fill(Some(value));
                    }
                    Step::Raise(first, last) => {
                        ranges.change(first, last, |value| (*value < 2).then_some(value + 1));
                        for value in model[first as usize..=last as usize].iter_mut().flatten() {
                            *value = (*value + 1).min(2);
                        }
                    }
                    Step::Remove(offset) => {
                        ranges.remove_before(offset);
                        model[..offset as usize].fill(None);
                    }
                }
            }

            let mut found = [None; 40];
            for (first, last, value) in ranges.iter() {
                found[first as usize..=last as usize].fill(Some(*value));
            }
            prop_assert_eq!(found, model);
            let neighbours = ranges.iter().zip(ranges.iter().skip(1));
            prop_assert!(neighbours.into_iter().all(|(one, next)| one.1 < next.0 && (one.1 + 1 < next.0 || one.2 != next.2)));
        }
    }
}
