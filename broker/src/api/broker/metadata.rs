//! Metadata: the brokers, and each partition's leader and replicas.

use std::collections::HashSet;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{BrokerId, MetadataRequest, MetadataResponse};
use kafka_protocol::protocol::StrBytes;
use metadata::{MetadataImage, PartitionImage, TopicImage};
use security::acl::Operation::Describe;
use security::acl::Resource;
use wire::ids::TopicId;

use super::topics::{self, OPERATIONS_OMITTED};
use crate::api::broker::Broker;
use crate::api::broker::topic_creation;
use crate::api::policy::Access;
use crate::network::RequestContext;

pub(super) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: MetadataRequest,
) -> MetadataResponse {
    // In version 0 the topic list is not nullable, so treat an empty list as a request for all topics.
    let requested = request.topics.filter(|topics| context.api_version > 0 || !topics.is_empty());
    let is_malformed = |topic: &MetadataRequestTopic| topic.name.is_none() || !topic.topic_id.is_nil();
    if let Some(requested) =
        requested.as_ref().filter(|requested| context.api_version < 12 && requested.iter().any(is_malformed))
    {
        return refused(requested);
    }
    let requested = requested.map(distinct);

    let access = broker.authorization.access(context);
    let mut missing = Missing::default();
    if request.allow_auto_topic_creation && broker.config.auto_create_topics_enable {
        missing = auto_create(broker, context, &access, requested.as_deref().unwrap_or_default()).await;
    }

    let image = broker.image();
    let view = View {
        image: &image,
        listener: &context.listener,
        version: context.api_version,
        access: &access,
        missing,
        includes_operations: request.include_topic_authorized_operations,
    };
    let topics = match requested {
        None => view.all(),
        Some(requested) => requested.into_iter().map(|requested| view.requested(requested)).collect(),
    };

    let brokers: Vec<_> = topics::reachable(&image, &context.listener, broker.node_id)
        .into_iter()
        .map(|(broker, endpoint)| {
            MetadataResponseBroker::default()
                .with_node_id(BrokerId(broker.id.0))
                .with_host(StrBytes::from_string(endpoint.host.clone()))
                .with_port(i32::from(endpoint.port))
                .with_rack(broker.rack.clone().map(StrBytes::from_string))
        })
        .collect();
    // Report this broker as the controller. Any broker forwards admin requests, and this one is known to be
    // reachable.
    let controller = brokers.iter().find(|other| other.node_id.0 == broker.node_id.0).or(brokers.first());
    let controller_id = controller.map_or(BrokerId(-1), |broker| broker.node_id);

    let include_operations = request.include_cluster_authorized_operations;
    MetadataResponse::default()
        .with_cluster_id(Some(StrBytes::from_string(broker.cluster_id.clone())))
        .with_controller_id(controller_id)
        .with_brokers(brokers)
        .with_cluster_authorized_operations(if include_operations {
            access.cluster_operations()
        } else {
            OPERATIONS_OMITTED
        })
        .with_topics(topics)
}

/// Builds the error response for a request that uses topic ids before version 12. Versions 10 and 11 have the topic
/// id field, but do not support using it.
fn refused(requested: &[MetadataRequestTopic]) -> MetadataResponse {
    let topics = requested.iter().map(|topic| {
        MetadataResponseTopic::default()
            .with_error_code(ResponseError::InvalidRequest.code())
            .with_name(Some(topic.name.clone().unwrap_or_default()))
            .with_topic_id(topic.topic_id)
    });
    MetadataResponse::default().with_topics(topics.collect())
}

/// Removes duplicate topics. As in Kafka, a request with any topic id ignores topic names.
fn distinct(mut requested: Vec<MetadataRequestTopic>) -> Vec<MetadataRequestTopic> {
    if requested.iter().any(|topic| !topic.topic_id.is_nil()) {
        requested.retain(|topic| !topic.topic_id.is_nil());
        requested.iter_mut().for_each(|topic| topic.name = None);
    }
    let mut seen = HashSet::new();
    requested.retain(|topic| seen.insert((topic.name.clone(), topic.topic_id)));
    requested
}

/// The outcome of auto-creating the topics that a Metadata request names but that do not exist.
#[derive(Default)]
struct Missing {
    /// The topics that were just auto-created. As in Kafka, this response still reports them as unknown, which gives
    /// their leaders time to create the logs before the client retries.
    created: HashSet<String>,
    /// The missing topics that the client may describe but not create.
    uncreatable: HashSet<String>,
}

/// Creates the missing topics that the client may describe and create.
async fn auto_create(
    broker: &Broker,
    context: &RequestContext,
    access: &Access,
    requested: &[MetadataRequestTopic],
) -> Missing {
    let (creatable, uncreatable): (Vec<_>, Vec<_>) = missing(&broker.image(), requested)
        .into_iter()
        .filter(|name| access.allows_quietly(Describe, Resource::topic(name)))
        .partition(|name| access.may_create(name));
    topic_creation::create_missing_for(broker, context, creatable.clone()).await;
    Missing { created: HashSet::from_iter(creatable), uncreatable: HashSet::from_iter(uncreatable) }
}

fn missing(image: &MetadataImage, requested: &[MetadataRequestTopic]) -> Vec<String> {
    let names =
        requested.iter().filter(|topic| topic.topic_id.is_nil()).filter_map(|topic| topic.name.as_ref());
    names.filter(|name| image.topic(name).is_none()).map(|name| name.to_string()).collect()
}

/// The metadata as one client sees it.
struct View<'a> {
    image: &'a MetadataImage,
    listener: &'a str,
    version: i16,
    access: &'a Access,
    missing: Missing,
    includes_operations: bool,
}

impl View<'_> {
    fn all(&self) -> Vec<MetadataResponseTopic> {
        let is_visible = |name: &str| self.access.allows_quietly(Describe, Resource::topic(name));
        self.image
            .topics()
            .filter(|topic| is_visible(topic.name.as_str()))
            .map(|topic| self.topic(topic))
            .collect()
    }

    fn operations(&self, topic: Option<&str>) -> i32 {
        let topic = topic.filter(|_| self.includes_operations);
        topic.map_or(OPERATIONS_OMITTED, |name| self.access.operations(Resource::topic(name)))
    }

    fn requested(&self, requested: MetadataRequestTopic) -> MetadataResponseTopic {
        let found = match &requested.name {
            Some(name) if requested.topic_id.is_nil() => self.image.topic(name),
            _ => self.image.topic_by_id(TopicId(requested.topic_id)),
        };
        let name =
            found.map(|topic| topic.name.as_str()).or(requested.name.as_ref().map(|name| name.as_str()));
        let is_uncreatable = name.is_some_and(|name| self.missing.uncreatable.contains(name));
        if is_uncreatable || name.is_some_and(|name| !self.access.allows(Describe, Resource::topic(name))) {
            return MetadataResponseTopic::default()
                .with_error_code(ResponseError::TopicAuthorizationFailed.code())
                .with_is_internal(is_uncreatable && name.is_some_and(topics::is_internal))
                .with_name(requested.name)
                .with_topic_id(requested.topic_id);
        }
        if let Some(topic) = found.filter(|topic| !self.missing.created.contains(topic.name.as_str())) {
            return self.topic(topic);
        }
        let error = match &requested.name {
            _ if !requested.topic_id.is_nil() => ResponseError::UnknownTopicId,
            Some(name) if !topics::is_valid_name(name) => ResponseError::InvalidTopicException,
            _ => ResponseError::UnknownTopicOrPartition,
        };
        MetadataResponseTopic::default()
            .with_error_code(error.code())
            .with_is_internal(requested.name.as_ref().is_some_and(|name| topics::is_internal(name)))
            .with_topic_authorized_operations(self.operations(name))
            .with_name(requested.name)
            .with_topic_id(requested.topic_id)
    }

    fn topic(&self, topic: &TopicImage) -> MetadataResponseTopic {
        let partitions = topic.partitions.iter().map(|(index, partition)| self.partition(*index, partition));
        MetadataResponseTopic::default()
            .with_name(Some(topics::name(&topic.name)))
            .with_topic_id(topic.id.0)
            .with_is_internal(topics::is_internal(topic.name.as_str()))
            .with_partitions(partitions.collect())
            .with_topic_authorized_operations(self.operations(Some(topic.name.as_str())))
    }

    fn partition(&self, index: i32, partition: &PartitionImage) -> MetadataResponsePartition {
        let leader = partition.leader.or_else(|| topics::explaining_broker(self.image, partition));
        let error = match leader {
            None => Some(ResponseError::LeaderNotAvailable),
            Some(leader) if self.image.endpoint(leader, self.listener).is_none() => {
                Some(if self.version >= 6 {
                    ResponseError::ListenerNotFound
                } else {
                    ResponseError::LeaderNotAvailable
                })
            }
            Some(_) => None,
        };
        let leader = leader.filter(|_| error.is_none());
        MetadataResponsePartition::default()
            .with_error_code(error.map_or(0, |error| error.code()))
            .with_partition_index(index)
            .with_leader_id(leader.map_or(BrokerId(-1), |leader| BrokerId(leader.0)))
            .with_leader_epoch(partition.leader_epoch.0)
            .with_replica_nodes(topics::ids(&partition.replicas))
            .with_isr_nodes(topics::ids(&partition.isr))
            .with_offline_replicas(topics::offline_replicas(self.image, partition))
    }
}
