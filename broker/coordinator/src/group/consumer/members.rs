//! The members of a consumer group, with the indexes that keep a heartbeat's cost independent of their
//! number.

use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicId;

use super::assignor::Assignor;
use super::state::Member;

/// The number of members that have each key.
#[derive(Clone, Debug)]
struct Counts<K: Ord>(OrdMap<K, usize>);

impl<K: Ord> Default for Counts<K> {
    fn default() -> Self {
        Self(OrdMap::new())
    }
}

impl<K: Ord + Clone> Counts<K> {
    /// Replaces a member's keys `before` by `after` in the counts.
    fn exchange<'a>(
        &mut self,
        before: impl Iterator<Item = &'a K> + Clone,
        after: impl Iterator<Item = &'a K> + Clone,
    ) where
        K: 'a,
    {
        if before.clone().eq(after.clone()) {
            return;
        }
        for key in after {
            *self.0.entry(key.clone()).or_default() += 1;
        }
        for key in before {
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

/// A clone shares its memory with the original, so it takes constant time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Members {
    by_id: OrdMap<StrBytes, Arc<Member>>,
    /// The member id for each `group.instance.id`.
    by_instance: OrdMap<StrBytes, StrBytes>,
    /// The partitions that are assigned or being revoked. The log can have two holders while it is replayed.
    holders: Counts<(TopicId, i32)>,
    topics: Counts<StrBytes>,
    patterns: Counts<StrBytes>,
    assignors: Counts<Assignor>,
    classic_count: usize,
}

impl Members {
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Whether there are members, and all use the classic protocol.
    pub(crate) fn are_all_classic(&self) -> bool {
        !self.is_empty() && self.classic_count == self.len()
    }

    pub(crate) fn contains(&self, member_id: &StrBytes) -> bool {
        self.by_id.contains_key(member_id)
    }

    pub(crate) fn get(&self, member_id: &StrBytes) -> Option<&Arc<Member>> {
        self.by_id.get(member_id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&StrBytes, &Member)> {
        self.by_id.iter().map(|(id, member)| (id, &**member))
    }

    /// The id of the member that has this `group.instance.id`.
    pub(crate) fn by_instance(&self, instance_id: &StrBytes) -> Option<&StrBytes> {
        self.by_instance.get(instance_id)
    }

    /// The number of members that are assigned the partition or are revoking it.
    pub(super) fn holders(&self, partition: &(TopicId, i32)) -> usize {
        self.holders.0.get(partition).copied().unwrap_or(0)
    }

    /// The topics that any member subscribes to by name.
    pub(super) fn topics(&self) -> impl Iterator<Item = &StrBytes> {
        self.topics.0.keys()
    }

    /// The regular expressions that any member subscribes to.
    pub(super) fn patterns(&self) -> impl Iterator<Item = &StrBytes> {
        self.patterns.0.keys()
    }

    pub(super) fn uses_pattern(&self, pattern: &StrBytes) -> bool {
        self.patterns.0.contains_key(pattern)
    }

    /// The number of members that ask for each assignor.
    pub(super) fn votes(&self) -> impl DoubleEndedIterator<Item = (Assignor, usize)> {
        self.assignors.0.iter().map(|(assignor, count)| (*assignor, *count))
    }

    pub(crate) fn insert(&mut self, member_id: StrBytes, member: Member) {
        let before = self.by_id.get(&member_id).cloned();
        if before.as_deref() != Some(&member) {
            self.index(&member_id, before.as_deref(), Some(&member));
            self.by_id.insert(member_id, Arc::new(member));
        }
    }

    /// Changes a member, if there is one with this id.
    pub(super) fn update(&mut self, member_id: &StrBytes, change: impl FnOnce(&mut Member)) {
        let Some((member_id, member)) = self.by_id.get_key_value(member_id) else { return };
        let mut member = Member::clone(member);
        change(&mut member);
        self.insert(member_id.clone(), member);
    }

    pub(super) fn remove(&mut self, member_id: &StrBytes) -> Option<Arc<Member>> {
        let member = self.by_id.remove(member_id)?;
        self.index(member_id, Some(&member), None);
        Some(member)
    }

    /// The members that differ in `next`.
    pub(super) fn differences<'a>(&'a self, next: &'a Self) -> Vec<Difference<'a, Member>> {
        differences(&self.by_id, &next.by_id)
    }

    fn index(&mut self, member_id: &StrBytes, before: Option<&Member>, after: Option<&Member>) {
        let none = Member::default();
        let before = before.unwrap_or(&none);
        let after = after.unwrap_or(&none);

        if before.instance_id != after.instance_id {
            if let Some(instance_id) = &before.instance_id
                && self.by_instance.get(instance_id) == Some(member_id)
            {
                self.by_instance.remove(instance_id);
            }
            if let Some(instance_id) = &after.instance_id {
                self.by_instance.insert(instance_id.clone(), member_id.clone());
            }
        }

        self.holders.exchange(before.assigned.union(&before.revoking), after.assigned.union(&after.revoking));
        self.topics.exchange(before.topics.iter(), after.topics.iter());
        self.patterns.exchange(before.pattern.iter(), after.pattern.iter());
        self.assignors.exchange(before.assignor.iter(), after.assignor.iter());
        self.classic_count += usize::from(after.classic_metadata.is_some());
        self.classic_count -= usize::from(before.classic_metadata.is_some());
    }
}

/// A member id whose value differs between two maps.
pub(super) struct Difference<'a, V> {
    pub(super) member_id: &'a StrBytes,
    pub(super) before: Option<&'a V>,
    pub(super) after: Option<&'a V>,
}

/// Skips the memory that the maps share, so it takes time only for what has changed.
pub(super) fn differences<'a, V: PartialEq>(
    former: &'a OrdMap<StrBytes, Arc<V>>,
    next: &'a OrdMap<StrBytes, Arc<V>>,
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
