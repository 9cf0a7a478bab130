//! DescribeShareGroupOffsets: the start offsets and the lag of share groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::{FutureExt as _, StreamExt as _, stream};
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use security::acl::Operation::Describe;
use security::acl::Resource;
use wire::ids::{TopicName, TopicPartition};
use wire::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, ShareOffsetsGroup,
    ShareOffsetsPartition, ShareOffsetsRequestGroup, ShareOffsetsTopic,
};
use wire::records::share_state::SharePartitionKey;

use crate::api::broker::Broker;
use crate::api::broker::group::limit_repeats;
use crate::api::policy::Access;
use crate::api::policy::refusal::message;
use crate::network::RequestContext;

/// The number of partitions whose coordinators and leaders are asked at the same time.
const CONCURRENCY: usize = 64;

/// The first version whose response includes each partition's lag.
const WITH_LAG: i16 = 1;

type Partitions = BTreeMap<TopicName, BTreeSet<i32>>;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let access = broker.authorization.access(context);
    let mut groups = Vec::new();
    let mut passes = limit_repeats();
    for ShareOffsetsRequestGroup { group_id, topics } in request.groups {
        if topics.is_none() && !passes(&group_id) {
            continue;
        }
        let named = topics.map(|topics| {
            let mut named = Partitions::new();
            topics
                .into_iter()
                .for_each(|topic| named.entry(topic.topic_name).or_default().extend(topic.partitions));
            named
        });
        let mut group = ShareOffsetsGroup { group_id, ..ShareOffsetsGroup::default() };
        let allowed = access.check(Describe, Resource::group(&group.group_id));
        match allowed
            .and_then(|()| named.map_or_else(|| all_partitions(broker, &access, &group.group_id), Ok))
        {
            Ok(mut partitions) => {
                let refused = remove_denied(&access, &mut partitions);
                group.topics =
                    describe(broker, &group.group_id, partitions, context.api_version >= WITH_LAG).await;
                group.topics.extend(refused);
            }
            Err(error) => group.error_code = error.code(),
        }
        groups.push(group);
    }
    DescribeShareGroupOffsetsResponse { groups, throttle_time_ms: 0 }
}

/// The partitions that the group has state for. A group that does not exist has none, as in Kafka.
fn all_partitions(
    broker: &Broker,
    access: &Access,
    group_id: &StrBytes,
) -> Result<Partitions, ResponseError> {
    let known = broker.coordinators.with_groups(group_id, |groups, _| groups.shared_partitions(group_id))?;
    let image = broker.image();
    let mut partitions = Partitions::new();
    for (topic_id, TopicPartition { topic, partition }) in known.unwrap_or_default() {
        if image.topic_by_id(topic_id).is_some()
            && access.allows_quietly(Describe, Resource::topic(topic.as_str()))
        {
            partitions.entry(topic).or_default().insert(partition);
        }
    }
    Ok(partitions)
}

/// Removes the topics that the client may not describe, and returns their errors.
fn remove_denied(access: &Access, requested: &mut Partitions) -> Vec<ShareOffsetsTopic> {
    let error = ResponseError::TopicAuthorizationFailed;
    let partition = |partition_index| ShareOffsetsPartition {
        partition_index,
        error_code: error.code(),
        error_message: message(error),
        ..ShareOffsetsPartition::default()
    };
    let denied: Partitions;
    (*requested, denied) = std::mem::take(requested)
        .into_iter()
        .partition(|(name, _)| access.allows(Describe, Resource::topic(name.as_str())));
    let topics = denied.into_iter().map(|(topic_name, indexes)| ShareOffsetsTopic {
        topic_name,
        partitions: indexes.into_iter().map(partition).collect(),
        ..ShareOffsetsTopic::default()
    });
    topics.collect()
}

async fn describe(
    broker: &Broker,
    group_id: &StrBytes,
    requested: Partitions,
    with_lag: bool,
) -> Vec<ShareOffsetsTopic> {
    let image = broker.image();
    let mut topics = Vec::new();
    for (topic_name, indexes) in requested {
        let topic_id = image.topic(topic_name.as_str()).map(|topic| topic.id).unwrap_or_default();
        let describe = |partition: i32| {
            let key = SharePartitionKey { group_id: group_id.clone(), topic_id, partition };
            let exists = image.partition(topic_id, partition).is_some();
            async move {
                let nothing =
                    ShareOffsetsPartition { partition_index: partition, ..ShareOffsetsPartition::default() };
                let described =
                    if exists { progress(broker, &key, with_lag).await } else { Ok(nothing.clone()) };
                described
                    .unwrap_or_else(|error| ShareOffsetsPartition { error_code: error.code(), ..nothing })
            }
        };
        let partitions = stream::iter(indexes).map(describe).buffered(CONCURRENCY).collect().boxed().await;
        topics.push(ShareOffsetsTopic { topic_name, topic_id, partitions });
    }
    topics
}

async fn progress(
    broker: &Broker,
    key: &SharePartitionKey,
    with_lag: bool,
) -> Result<ShareOffsetsPartition, ResponseError> {
    let summary = broker.coordinators.persister().summary(key).await?;
    let mut progress = ShareOffsetsPartition {
        partition_index: key.partition,
        start_offset: summary.start_offset,
        leader_epoch: summary.leader_epoch,
        ..ShareOffsetsPartition::default()
    };
    // Compute the lag only if `delivery_complete_count` is known. It is negative if the leader or the coordinator
    // runs a release that does not track it.
    if with_lag && summary.start_offset.0 >= 0 && summary.delivery_complete_count >= 0 {
        let end = broker.coordinators.leaders().high_watermark(key.topic_id, key.partition).await?;
        progress.lag = (end.0 - summary.start_offset.0 - i64::from(summary.delivery_complete_count)).max(0);
    }
    Ok(progress)
}
