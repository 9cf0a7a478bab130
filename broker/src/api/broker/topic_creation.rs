//! Automatic topic creation.

use std::time::Duration;

use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::{CreateTopicsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::{MetadataImage, TopicImage};

use super::forward::create_topics_for;
use super::topics;
use crate::api::broker::Broker;
use crate::coordinators::internal_topics::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use crate::network::RequestContext;
use crate::replica::saturation::assign_internal;

/// The time for which a request waits for a new topic to get leaders.
const WAIT_TIMEOUT: Duration = Duration::from_secs(2);

/// Asks the controller to create missing topics, and waits until they have leaders. Failures are only logged,
/// because the client finds the topic missing and retries.
pub async fn create_missing(broker: &Broker, names: Vec<String>) {
    create(broker, None, names).await;
}

/// Like [`create_missing`], but with the client's permissions rather than the broker's.
pub(super) async fn create_missing_for(broker: &Broker, context: &RequestContext, names: Vec<String>) {
    create(broker, broker.authorization.is_enabled().then_some(context), names).await;
}

async fn create(broker: &Broker, client: Option<&RequestContext>, names: Vec<String>) {
    let topics: Vec<_> =
        names.iter().filter(|name| may_create(broker, name)).map(|name| topic(broker, name)).collect();
    if topics.is_empty() {
        return;
    }
    let timeout_ms = i32::try_from(WAIT_TIMEOUT.as_millis()).unwrap_or(i32::MAX);
    let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(timeout_ms);
    let call = async {
        match client {
            Some(client) => create_topics_for(&broker.controllers, client, &request).await,
            None => broker.controllers.call(request).await.map_err(Into::into),
        }
    };
    // The connection's later requests wait for this one, so do not wait for an election.
    let response = tokio::select! {
        biased;
        () = broker.controllers.until_unknown() => {
            return tracing::debug!(?names, "cannot auto-create topics without an active controller");
        }
        response = call => response,
    };
    let response = match response {
        Ok(response) => response,
        Err(error) => return tracing::warn!(?names, %error, "cannot auto-create topics"),
    };
    for topic in response.topics.iter().filter(|topic| topic.error_code != 0) {
        let reason = topic.error_message.as_deref().unwrap_or_default();
        // Do not warn about `TOPIC_ALREADY_EXISTS` (36), which only means that another request created the topic
        // first.
        if topic.error_code != 36 {
            tracing::warn!(topic = &**topic.name, code = topic.error_code, reason, "a topic was not created");
        }
    }
    let created = |image: &MetadataImage| names.iter().all(|name| image.topic(name).is_some_and(has_leaders));
    let mut metadata = broker.metadata.clone();
    let _ = tokio::time::timeout(WAIT_TIMEOUT, metadata.wait_for(|metadata| created(&metadata.image))).await;
}

/// Whether a topic may be auto-created. It may not if this broker has stray logs of that name, meaning logs on disk
/// that the metadata does not assign to it. A new, empty topic would hide from clients that those records are
/// missing.
fn may_create(broker: &Broker, name: &str) -> bool {
    let has_strays = !broker.logs.strays(|stray| stray.partition.topic.as_str() == name).is_empty();
    if has_strays {
        tracing::warn!(
            topic = name,
            "not auto-creating a topic that has stray logs; see `plimsoll log-dirs`"
        );
    }
    wire::ids::TopicName::is_valid(name) && !has_strays
}

fn has_leaders(topic: &TopicImage) -> bool {
    topic.partitions.values().all(|partition| partition.leader.is_some())
}

fn topic(broker: &Broker, name: &str) -> CreatableTopic {
    let config = &broker.config;
    let (partitions, replicas, segment_bytes) = match name {
        OFFSETS_TOPIC => (
            config.offsets_topic_num_partitions,
            config.offsets_topic_replication_factor,
            Some(config.offsets_topic_segment_bytes),
        ),
        TRANSACTIONS_TOPIC => (
            config.transaction_state_log_num_partitions,
            config.transaction_state_log_replication_factor,
            Some(config.transaction_state_log_segment_bytes),
        ),
        SHARE_STATE_TOPIC => (
            config.share_coordinator_state_topic_num_partitions,
            config.share_coordinator_state_topic_replication_factor,
            Some(config.share_coordinator_state_topic_segment_bytes),
        ),
        // Send -1, for the controller's default, unless this broker's properties file sets the key.
        _ => {
            let own = |key, value| if broker.properties.contains_key(key) { value } else { -1 };
            let replicas = own("default.replication.factor", config.default_replication_factor);
            (own("num.partitions", config.num_partitions), replicas, None)
        }
    };

    let mut configs = Vec::new();
    if let Some(bytes) = segment_bytes {
        configs.extend([
            property("segment.bytes", &bytes.to_string()),
            property("compression.type", "producer"),
        ]);
    }
    match name {
        OFFSETS_TOPIC => configs.push(property("cleanup.policy", "compact")),
        TRANSACTIONS_TOPIC => configs.extend([
            property("cleanup.policy", "compact"),
            property("min.insync.replicas", &config.transaction_state_log_min_isr.to_string()),
            property("unclean.leader.election.enable", "false"),
        ]),
        // A share state record may hold only the changes since earlier records, so compaction and retention would
        // both lose state. Disable them: the share coordinator deletes obsolete records itself.
        SHARE_STATE_TOPIC => configs.extend([
            property("cleanup.policy", "delete"),
            property("retention.ms", "-1"),
            property("retention.bytes", "-1"),
            property("min.insync.replicas", &config.share_coordinator_state_topic_min_isr.to_string()),
        ]),
        _ => {}
    }

    let topic = CreatableTopic::default()
        .with_name(TopicName(StrBytes::from_string(name.to_owned())))
        .with_configs(configs);
    match segment_bytes.and_then(|_| assignments_when_full(&broker.image(), partitions, replicas)) {
        Some(assignments) => {
            topic.with_num_partitions(-1).with_replication_factor(-1).with_assignments(assignments)
        }
        None => topic
            .with_num_partitions(partitions)
            .with_replication_factor(i16::try_from(replicas).unwrap_or(i16::MAX)),
    }
}

/// Builds an explicit replica assignment for an internal topic when too few brokers have free disk space. The
/// assignment includes brokers with full disks, which the controller's automatic placement would skip.
fn assignments_when_full(
    image: &MetadataImage,
    partitions: i32,
    replicas: i32,
) -> Option<Vec<CreatableReplicaAssignment>> {
    let assigned = assign_internal(image, partitions.try_into().ok()?, replicas.try_into().ok()?)?;
    let assignment = |(index, brokers): (i32, Vec<_>)| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(topics::ids(&brokers))
    };
    Some((0..).zip(assigned).map(assignment).collect())
}

pub(crate) fn property(name: &'static str, value: &str) -> CreatableTopicConfig {
    CreatableTopicConfig::default()
        .with_name(StrBytes::from_static_str(name))
        .with_value(Some(StrBytes::from_string(value.to_owned())))
}
