//! The groups that consume each topic, and their committed offsets.

use std::collections::{BTreeMap, HashSet};

use kafka_protocol::ResponseError;
use wire::ids::{TopicName, TopicPartition};

use crate::client::{Admin, Error, Results};
use crate::terminal::Failures;

/// The committed offsets, by topic, group and partition.
#[derive(Debug, Default)]
pub struct Readers(BTreeMap<TopicName, BTreeMap<String, BTreeMap<i32, i64>>>);

impl Readers {
    /// Finds the groups that have a committed offset or an assigned partition in each topic. Anything that may
    /// leave the result incomplete is added to `unknown`.
    pub async fn gather(admin: &Admin, unknown: &mut Failures) -> Self {
        let mut readers = Self::default();
        let Some(listing) = unknown.check("groups", admin.all_groups().await) else { return readers };
        unknown.extend(listing.gaps);
        if listing.is_unconfirmed {
            unknown.add(
                "groups",
                "a coordinator may be changing, and no ACL allows Describe on __consumer_offsets",
            );
        }
        if unknown.check("groups", admin.may_list_all_groups().await) == Some(false) {
            unknown.add("groups", Error::Hidden);
        }

        let mut groups = listing.found;
        for (group, offsets) in unknown.keep("group", existing(admin.group_offsets(&groups).await)) {
            for (partition, committed) in offsets {
                readers.insert(&group, &partition, committed.offset);
            }
        }

        groups.retain(|group| group.has_members());
        for (group, members) in unknown.keep("group", existing(admin.members(&groups).await)) {
            for partition in members.iter().flat_map(|member| &member.partitions) {
                readers.insert(&group, partition, None);
            }
        }

        // A rebalancing group reports no assignments. If it has no committed offsets either, report that its
        // topics are unknown.
        let known: HashSet<_> = readers.iter().map(|(_, group, _)| group).collect();
        for group in groups.iter().filter(|group| group.is_rebalancing() && !known.contains(&*group.name)) {
            unknown.add(
                format_args!("group {}", group.name),
                "it is rebalancing, and has committed nothing yet",
            );
        }
        readers
    }

    /// Discards committed offsets beyond the log's `end`. They were committed before the log was truncated, so they do
    /// not show that the group has read the current records. `end` must be fetched after the committed offsets, or
    /// a valid recent commit could appear to be beyond it.
    pub(super) fn discard_past(&mut self, name: &TopicPartition, end: i64) {
        for offsets in self.0.get_mut(&name.topic).into_iter().flat_map(BTreeMap::values_mut) {
            if offsets.get(&name.partition).is_some_and(|offset| *offset > end) {
                offsets.remove(&name.partition);
            }
        }
    }

    pub(super) fn insert(&mut self, group: &str, partition: &TopicPartition, offset: Option<i64>) {
        let offsets = self.0.entry(partition.topic.clone()).or_default().entry(group.to_owned()).or_default();
        offsets.extend(offset.map(|offset| (partition.partition, offset)));
    }

    /// Iterates over each pair of a topic and a group that consumes it, along with the group's committed offsets by
    /// partition.
    pub fn iter(&self) -> impl Iterator<Item = (&TopicName, &str, &BTreeMap<i32, i64>)> {
        self.0
            .iter()
            .flat_map(|(topic, groups)| groups.iter().map(move |(group, it)| (topic, group.as_str(), it)))
    }

    /// Returns the committed offset in `partition` of each group that consumes its topic, or 0 for a group that has
    /// not committed one.
    pub(crate) fn offsets(&self, partition: &TopicPartition) -> impl Iterator<Item = (&str, i64)> {
        let groups = self.0.get(&partition.topic).into_iter().flatten();
        groups
            .map(|(group, offsets)| (group.as_str(), offsets.get(&partition.partition).copied().unwrap_or(0)))
    }
}

/// Leaves out the groups that were deleted since they were listed.
pub(crate) fn existing<T>(mut results: Results<String, T>) -> Results<String, T> {
    let is_deleted = |error: &Error| error.code() == Some(ResponseError::GroupIdNotFound);
    results.retain(|_, result| !result.as_ref().is_err_and(is_deleted));
    results
}
