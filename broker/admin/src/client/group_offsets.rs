//! Reads and sets the committed offsets of groups. Share groups use separate APIs for these operations.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, OffsetCommitRequest, OffsetFetchRequest};
use wire::ids::TopicPartition;
use wire::messages::{DescribeShareGroupOffsetsRequest, ShareOffsetsGroup, ShareOffsetsRequestGroup};

use super::{Admin, Error, Group, GroupKind, Peer, Results, Route, by_topic, check, text, topic_name};

/// The most groups in one request, which bounds the size of its response.
const GROUPS_MAX: usize = 100;

/// A group's progress in one partition.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Committed {
    /// The next offset to read. Absent before a share group's first fetch.
    pub(crate) offset: Option<i64>,
    /// The lag that the broker reports for a share group. It cannot be derived from `offset`, because later
    /// records may already be acknowledged.
    pub(crate) share_lag: Option<i64>,
}

impl Committed {
    pub(crate) fn lag(self, end_offset: Option<i64>) -> Option<i64> {
        self.share_lag.or_else(|| Some(end_offset?.saturating_sub(self.offset?).max(0)))
    }
}

type Offsets = BTreeMap<TopicPartition, Committed>;
type PartitionResults = Vec<(TopicPartition, Result<(), Error>)>;

impl Admin {
    /// Fetches each group's committed offsets for all topics.
    pub(crate) async fn group_offsets(&self, groups: &[Group]) -> Results<String, Offsets> {
        let share_groups: BTreeSet<_> =
            groups.iter().filter(|group| group.kind == GroupKind::Share).map(|group| &group.name).collect();
        let send = async |peer: &Peer, names: &[String]| {
            let (share, other): (Vec<_>, Vec<_>) = names.iter().partition(|name| share_groups.contains(name));
            let mut results = Vec::new();
            for names in other.chunks(GROUPS_MAX) {
                let all_topics = |name: &&String| {
                    OffsetFetchRequestGroup::default().with_group_id(text(name).into()).with_topics(None)
                };
                let request =
                    OffsetFetchRequest::default().with_groups(names.iter().map(all_topics).collect());
                let groups = peer.call(request).await?.groups;
                results.extend(groups.iter().map(|group| (group.group_id.to_string(), committed(group))));
            }
            for names in share.chunks(GROUPS_MAX) {
                let all_topics =
                    |name: &&String| ShareOffsetsRequestGroup { group_id: text(name), topics: None };
                let request =
                    DescribeShareGroupOffsetsRequest { groups: names.iter().map(all_topics).collect() };
                let groups = peer.call(request).await?.groups;
                results.extend(groups.iter().map(|group| (group.group_id.to_string(), shared(group))));
            }
            Ok(results)
        };
        let names = groups.iter().map(|group| group.name.clone());
        self.call_each(names, |name| Route::Group(name.clone()), send).await
    }

    /// Sets a group's committed offsets. The group must have no active members.
    pub(crate) async fn set_group_offsets(
        &self,
        group: &Group,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Results<TopicPartition, ()> {
        let offset = |name: &TopicPartition| (name.partition, offsets.get(name).copied().unwrap_or_default());
        let send = async |peer: &Peer, partitions: &[TopicPartition]| {
            let topics = by_topic(partitions, offset).collect();
            match group.kind {
                GroupKind::Share => alter_share_offsets(peer, &group.name, topics).await,
                _ => commit(peer, &group.name, topics).await,
            }
        };
        self.call_each(offsets.keys().cloned(), |_| Route::Group(group.name.clone()), send).await
    }
}

fn committed(group: &OffsetFetchResponseGroup) -> Result<Offsets, Error> {
    check(group.error_code, None)?;
    let mut offsets = Offsets::new();
    for topic in &group.topics {
        for partition in &topic.partitions {
            check(partition.error_code, None)?;
            let committed = Committed { offset: known(partition.committed_offset), share_lag: None };
            offsets.insert(TopicPartition::new(&*topic.name.0, partition.partition_index), committed);
        }
    }
    Ok(offsets)
}

fn shared(group: &ShareOffsetsGroup) -> Result<Offsets, Error> {
    check(group.error_code, group.error_message.as_deref())?;
    let mut offsets = Offsets::new();
    for topic in &group.topics {
        for partition in &topic.partitions {
            check(partition.error_code, partition.error_message.as_deref())?;
            let committed =
                Committed { offset: known(partition.start_offset.0), share_lag: known(partition.lag) };
            offsets
                .insert(TopicPartition::new(topic.topic_name.as_str(), partition.partition_index), committed);
        }
    }
    Ok(offsets)
}

fn known(number: i64) -> Option<i64> {
    (number >= 0).then_some(number)
}

async fn commit(
    peer: &Peer,
    group: &str,
    topics: Vec<(&str, Vec<(i32, i64)>)>,
) -> Result<PartitionResults, Error> {
    let entry = |(index, offset)| {
        OffsetCommitRequestPartition::default().with_partition_index(index).with_committed_offset(offset)
    };
    let topics = topics.into_iter().map(|(name, offsets)| {
        OffsetCommitRequestTopic::default()
            .with_name(topic_name(name))
            .with_partitions(offsets.into_iter().map(entry).collect())
    });
    let request =
        OffsetCommitRequest::default().with_group_id(text(group).into()).with_topics(topics.collect());
    let response = peer.call(request).await?;

    let results = response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|result| {
            (TopicPartition::new(&*topic.name.0, result.partition_index), check(result.error_code, None))
        })
    });
    Ok(results.collect())
}

async fn alter_share_offsets(
    peer: &Peer,
    group: &str,
    topics: Vec<(&str, Vec<(i32, i64)>)>,
) -> Result<PartitionResults, Error> {
    let entry = |(index, offset)| {
        AlterShareGroupOffsetsRequestPartition::default()
            .with_partition_index(index)
            .with_start_offset(offset)
    };
    let topics = topics.into_iter().map(|(name, offsets)| {
        AlterShareGroupOffsetsRequestTopic::default()
            .with_topic_name(topic_name(name))
            .with_partitions(offsets.into_iter().map(entry).collect())
    });
    let request = AlterShareGroupOffsetsRequest::default()
        .with_group_id(text(group).into())
        .with_topics(topics.collect());
    let response = peer.call(request).await?;
    check(response.error_code, response.error_message.as_deref())?;

    let results = response.responses.iter().flat_map(|topic| {
        topic.partitions.iter().map(|result| {
            let name = TopicPartition::new(&*topic.topic_name.0, result.partition_index);
            (name, check(result.error_code, result.error_message.as_deref()))
        })
    });
    Ok(results.collect())
}
