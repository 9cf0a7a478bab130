//! Stores the members of a consumer, share or streams group, with indexes so that a heartbeat does not have to scan
//! all of them.

use std::borrow::Borrow;
use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use kafka_protocol::protocol::StrBytes;

/// A value for each member id. A clone shares its memory with the original, so it takes constant time.
pub(crate) type ByMember<V> = OrdMap<StrBytes, Arc<V>>;

/// A secondary index over a group's members, which avoids scanning them.
pub(crate) trait Index<M>: Default {
    /// Updates the index when a member changes from `before` to `after`. For a new member, `before` is
    /// `M::default()`. For a removed member, `after` is `M::default()`.
    fn update(&mut self, member_id: &StrBytes, before: &M, after: &M);
}

/// A group's members and their index. Every method that changes a member also updates the index.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct IndexedMembers<M, I> {
    by_id: ByMember<M>,
    index: I,
}

impl<M: Clone + Default + Eq, I: Index<M>> IndexedMembers<M, I> {
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(crate) fn contains(&self, member_id: &StrBytes) -> bool {
        self.by_id.contains_key(member_id)
    }

    pub(crate) fn get(&self, member_id: &StrBytes) -> Option<&Arc<M>> {
        self.by_id.get(member_id)
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = &StrBytes> {
        self.by_id.keys()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&StrBytes, &M)> {
        self.by_id.iter().map(|(id, member)| (id, &**member))
    }

    pub(crate) fn index(&self) -> &I {
        &self.index
    }

    pub(crate) fn insert(&mut self, member_id: StrBytes, member: M) {
        let before = self.by_id.get(&member_id).map(|before| &**before);
        if before != Some(&member) {
            self.index.update(&member_id, before.unwrap_or(&M::default()), &member);
            self.by_id.insert(member_id, Arc::new(member));
        }
    }

    /// Changes a member, if there is one with this id.
    pub(crate) fn update(&mut self, member_id: &StrBytes, change: impl FnOnce(&mut M)) {
        // Reuse the stored key, because the caller's id may be a slice that keeps a whole request buffer alive.
        if let Some((member_id, _)) = self.by_id.get_key_value(member_id) {
            self.upsert(member_id.clone(), change);
        }
    }

    /// Applies `change` to a member, first creating the member with default values if it does not exist.
    pub(crate) fn upsert(&mut self, member_id: StrBytes, change: impl FnOnce(&mut M)) {
        let mut member = self.get(&member_id).map(|member| M::clone(member)).unwrap_or_default();
        change(&mut member);
        self.insert(member_id, member);
    }

    pub(crate) fn remove(&mut self, member_id: &StrBytes) -> Option<Arc<M>> {
        let member = self.by_id.remove(member_id)?;
        self.index.update(member_id, &member, &M::default());
        Some(member)
    }

    /// Returns the members that were added, removed or changed between `self` and `next`.
    pub(crate) fn differences<'a>(&'a self, next: &'a Self) -> Vec<Difference<'a, M>> {
        differences(&self.by_id, &next.by_id)
    }

    /// Rebuilds the index from scratch, for assertions.
    pub(crate) fn rebuilt_index(&self) -> I {
        let mut index = I::default();
        self.iter().for_each(|(member_id, member)| index.update(member_id, &M::default(), member));
        index
    }
}

/// Counts members by key, for example the number of subscribers of each topic.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Counts<K: Ord>(OrdMap<K, usize>);

impl<K: Ord> Default for Counts<K> {
    fn default() -> Self {
        Self(OrdMap::new())
    }
}

impl<K: Ord + Clone> Counts<K> {
    pub(crate) fn get(&self, key: &K) -> usize {
        self.0.get(key).copied().unwrap_or(0)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.0.keys()
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, usize)> {
        self.0.iter().map(|(key, count)| (key, *count))
    }

    /// Updates the counts when one member's keys change: decrements the keys in `before` and increments those in
    /// `after`.
    pub(crate) fn exchange<Q: Borrow<K> + PartialEq>(
        &mut self,
        before: impl Iterator<Item = Q> + Clone,
        after: impl Iterator<Item = Q> + Clone,
    ) {
        if before.clone().eq(after.clone()) {
            return;
        }
        for key in after {
            *self.0.entry(key.borrow().clone()).or_default() += 1;
        }
        for key in before {
            let key: &K = key.borrow();
            match self.0.get_mut(key) {
                Some(count) if *count > 1 => *count -= 1,
                counted => {
                    debug_assert!(counted.is_some(), "a member's keys were counted when it was inserted");
                    self.0.remove(key);
                }
            }
        }
    }
}

/// A member id whose value differs between two maps.
pub(crate) struct Difference<'a, V> {
    pub(crate) member_id: &'a StrBytes,
    pub(crate) before: Option<&'a V>,
    pub(crate) after: Option<&'a V>,
}

/// Returns the entries that differ between two maps. When one map is a modified clone of the other, the tree nodes
/// that they still share are skipped, so the cost grows with the number of changes instead of the size of the maps.
///
/// Unchanged values are still compared if they share a tree node with a changed one. `V` must be `Eq` so that [`Arc`]
/// checks pointer equality first, which avoids deep comparisons of large assignments.
pub(crate) fn differences<'a, V: Eq>(
    former: &'a ByMember<V>,
    next: &'a ByMember<V>,
) -> Vec<Difference<'a, V>> {
    let difference = |item: DiffItem<'a, 'a, StrBytes, Arc<V>>| match item {
        DiffItem::Add(member_id, after) => Difference { member_id, before: None, after: Some(&**after) },
        DiffItem::Remove(member_id, before) => Difference { member_id, before: Some(&**before), after: None },
        DiffItem::Update { old: (_, before), new: (member_id, after) } => {
            Difference { member_id, before: Some(&**before), after: Some(&**after) }
        }
    };
    former.diff(next).map(difference).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unchanged_members_are_not_compared() {
        #[derive(Eq)]
        struct Untouched;

        impl PartialEq for Untouched {
            fn eq(&self, _: &Self) -> bool {
                unreachable!("a shared value is compared by its address")
            }
        }

        let member = |number: usize| (StrBytes::from(number.to_string()), Arc::new(Untouched));
        let former: ByMember<Untouched> = (0..100).map(member).collect();
        let mut next = former.clone();
        next.extend([member(500)]);
        assert_eq!(differences(&former, &next).len(), 1);
    }
}
