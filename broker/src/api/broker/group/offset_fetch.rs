//! OffsetFetch: returns groups' committed offsets.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::group::Groups;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::OffsetFetchResponse;
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::protocol::StrBytes;
use security::acl::Operation::Describe;
use security::acl::Resource;
use wire::ids::{TopicId, TopicName, TopicPartition};
use wire::messages::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};

use super::{await_write, limit_repeats, topic_name};
use crate::api::broker::Broker;
use crate::api::policy::Access;
use crate::network::{ReadMemory, RequestContext};

/// The first version with a group-level error code.
const GROUP_ERROR: i16 = 2;
/// The first version with several groups in one request.
const BATCHED: i16 = 8;
/// The first version with topic ids.
const BY_ID: i16 = 10;
/// The memory of an offset in a response, before and after it is encoded, without its metadata.
const OFFSET_BYTES: usize = 128;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    let mut fetcher = Fetcher {
        passes: Box::new(limit_repeats()),
        broker,
        access: broker.authorization.access(context),
        by_id: context.api_version >= BY_ID,
        stable: request.require_stable,
    };
    if context.api_version >= BATCHED {
        let mut passes = limit_repeats();
        let groups =
            request.groups.into_iter().filter(|group| group.topics.is_some() || passes(&group.group_id));
        return OffsetFetchResponse::default().with_groups(fetcher.fetch_all(groups.collect()).await);
    }
    let topics = request.topics.map(|topics| {
        let topic = |OffsetFetchRequestTopic { name, partition_indexes }| OffsetFetchRequestTopics {
            name,
            partition_indexes,
            ..OffsetFetchRequestTopics::default()
        };
        topics.into_iter().map(topic).collect()
    });
    let group =
        OffsetFetchRequestGroup { group_id: request.group_id, topics, ..OffsetFetchRequestGroup::default() };
    let requested = (context.api_version < GROUP_ERROR).then(|| group.topics.clone().unwrap_or_default());
    let fetched = fetcher.fetch(group).await;
    if let Some(requested) = requested.filter(|_| fetched.error_code != 0) {
        let topics = requested.into_iter().map(|topic| failed(topic, fetched.error_code));
        return OffsetFetchResponse::default().with_topics(topics.collect());
    }
    OffsetFetchResponse::default()
        .with_error_code(fetched.error_code)
        .with_topics(fetched.topics.into_iter().map(alone).collect())
}

/// Reports the group's error in every partition of a topic.
fn failed(topic: OffsetFetchRequestTopics, error_code: i16) -> OffsetFetchResponseTopic {
    let partition = |index| {
        OffsetFetchResponsePartition::default()
            .with_partition_index(index)
            .with_committed_offset(-1)
            .with_metadata(Some(StrBytes::default()))
            .with_error_code(error_code)
    };
    OffsetFetchResponseTopic::default()
        .with_name(StrBytes::from_string(topic.name.to_string()).into())
        .with_partitions(topic.partition_indexes.into_iter().map(partition).collect())
}

/// Converts a topic's result to the response format of OffsetFetch versions before 8, which have only one group.
fn alone(topic: OffsetFetchResponseTopics) -> OffsetFetchResponseTopic {
    let partition = |partition: OffsetFetchResponsePartitions| {
        OffsetFetchResponsePartition::default()
            .with_partition_index(partition.partition_index)
            .with_committed_offset(partition.committed_offset)
            .with_committed_leader_epoch(partition.committed_leader_epoch)
            .with_metadata(partition.metadata)
            .with_error_code(partition.error_code)
    };
    let partitions = topic.partitions.into_iter().map(partition).collect();
    OffsetFetchResponseTopic::default().with_name(topic.name).with_partitions(partitions)
}

/// A group id and a partition.
type OffsetKey = (StrBytes, TopicPartition);

/// The options of an OffsetFetch request.
struct Fetcher<'a> {
    broker: &'a Broker,
    access: Access,
    by_id: bool,
    /// The request's `require_stable`: wait for in-flight writes, and reject offsets that an open transaction
    /// may change.
    stable: bool,
    /// Limits how often a request can repeat a partition whose offset has metadata, so that a small request cannot
    /// cause a huge response.
    passes: Box<dyn FnMut(&OffsetKey) -> bool + Send>,
}

impl Fetcher<'_> {
    /// Fetches groups while their offsets fit into the memory for responses. The first always does. The others get
    /// an error on which clients ask for them again.
    async fn fetch_all(&mut self, groups: Vec<OffsetFetchRequestGroup>) -> Vec<OffsetFetchResponseGroup> {
        let memory = ReadMemory::for_records(&self.broker.admission);
        let mut is_full = false;
        let mut fetched = Vec::with_capacity(groups.len());
        for group in groups {
            if is_full {
                let later = OffsetFetchResponseGroup::default().with_group_id(group.group_id.into());
                fetched.push(later.with_error_code(ResponseError::CoordinatorLoadInProgress.code()));
                continue;
            }
            let response = self.fetch(group).await;
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            let bytes =
                partitions.map(|it| OFFSET_BYTES + it.metadata.as_ref().map_or(0, |text| text.len())).sum();
            is_full = memory.reserve(bytes) < bytes;
            fetched.push(response);
        }
        fetched
    }

    async fn fetch(&mut self, group: OffsetFetchRequestGroup) -> OffsetFetchResponseGroup {
        let group_id = group.group_id;
        let response = OffsetFetchResponseGroup::default().with_group_id(group_id.clone().into());
        if let Err(error) = self.access.check(Describe, Resource::group(&group_id)) {
            return response.with_error_code(error.code());
        }
        let broker = self.broker;
        let is_stable = self.stable;
        let read = |groups: &Groups| {
            groups.may_fetch(&group_id, group.member_id.as_ref(), group.member_epoch)?;
            let topics = group.topics.unwrap_or_else(|| self.all_topics(groups, &group_id));
            Ok(topics.into_iter().map(|topic| self.fetch_topic(groups, &group_id, topic)).collect())
        };

        let fetched = if is_stable {
            let mut fetched = Ok(Vec::new());
            let step =
                |groups: &mut Groups, reply, _| fetched = groups.read_latest_offsets(&group_id, read, reply);
            await_write(broker, broker.coordinators.ask_groups(&group_id, step)).await.flatten().and(fetched)
        } else {
            broker.coordinators.with_groups(&group_id, |groups, _| read(groups)).flatten()
        };
        match fetched {
            Ok(topics) => response.with_topics(topics),
            Err(error) => response.with_error_code(ResponseError::code(&error)),
        }
    }

    /// The topics for which the group has offsets. Versions with topic ids omit deleted topics.
    fn all_topics(&self, groups: &Groups, group_id: &StrBytes) -> Vec<OffsetFetchRequestTopics> {
        let mut topics = BTreeMap::<TopicName, Vec<i32>>::new();
        for TopicPartition { topic, partition } in groups.committed_partitions(group_id) {
            topics.entry(topic).or_default().push(partition);
        }
        topics.retain(|name, _| self.access.allows_quietly(Describe, Resource::topic(name.as_str())));
        let image = &self.broker.metadata.borrow().image;
        let topic = |(name, partition_indexes): (TopicName, _)| {
            let topic_id = image.topic(name.as_str()).map(|topic| topic.id);
            (topic_id.is_some() || !self.by_id).then(|| OffsetFetchRequestTopics {
                name,
                topic_id: topic_id.unwrap_or_default(),
                partition_indexes,
            })
        };
        topics.into_iter().filter_map(topic).collect()
    }

    fn fetch_topic(
        &mut self,
        groups: &Groups,
        group_id: &StrBytes,
        topic: OffsetFetchRequestTopics,
    ) -> OffsetFetchResponseTopics {
        let name = self.name(topic.name, topic.topic_id);
        let allowed = name
            .clone()
            .ok_or(ResponseError::UnknownTopicId)
            .and_then(|name| self.access.check(Describe, Resource::topic(name.as_str())).map(|()| name));
        let partition = |index: i32| {
            let partition = allowed.clone().map(|topic| TopicPartition { topic, partition: index });
            let nothing = OffsetFetchResponsePartitions::default()
                .with_partition_index(index)
                .with_committed_offset(-1)
                .with_metadata(Some(StrBytes::default()));
            let committed = partition
                .as_ref()
                .map_err(|error| *error)
                .and_then(|partition| groups.committed_offset(group_id, partition, self.stable));
            if matches!(committed, Ok(Some(committed)) if !committed.metadata.is_empty())
                && !(self.passes)(&(group_id.clone(), partition.ok()?))
            {
                return None;
            }
            Some(match committed {
                Ok(Some(committed)) => nothing
                    .with_committed_offset(committed.offset.0)
                    .with_committed_leader_epoch(committed.leader_epoch.0)
                    .with_metadata(Some(committed.metadata.clone())),
                Ok(None) => nothing,
                Err(error) => nothing.with_error_code(error.code()),
            })
        };
        let partitions = topic.partition_indexes.into_iter().filter_map(partition).collect();
        let name = StrBytes::from_string(name.map(|name| name.to_string()).unwrap_or_default());
        OffsetFetchResponseTopics::default()
            .with_name(name.into())
            .with_topic_id(topic.topic_id.0)
            .with_partitions(partitions)
    }

    fn name(&self, name: TopicName, id: TopicId) -> Option<TopicName> {
        if self.by_id { topic_name(self.broker, id) } else { Some(name) }
    }
}
