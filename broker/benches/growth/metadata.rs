//! Benchmarks with many topics or ACLs.

use std::ops::Range;

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;

use crate::Costs;
use crate::Growth::{Constant, Linear, Linearithmic};
use crate::node::{Node, name, repeat};

const TOPIC_RESOURCE: i8 = 2;
const LITERAL: i8 = 3;
const ALL_OPERATIONS: i8 = 2;
const ALLOW: i8 = 3;
/// The number of topics or ACLs to create per request.
const CHUNK: usize = 1000;

fn chunk(number: usize) -> Range<usize> {
    number * CHUNK..(number + 1) * CHUNK
}

pub(crate) async fn topics(node: &mut Node, size: usize) -> Costs {
    let create_all = repeat(size / CHUNK, async |it| create_topics(node, chunk(it), 1).await);
    let create_one = async |it| create_topics(node, size + it..size + it + 1, 1).await;
    vec![
        ("create all", Linear, node.cost(create_all).await),
        ("create one", Constant, node.cost_of_one(create_one).await),
        ("describe one", Constant, node.cost_of_one(async |it| describe_topic(node, it).await).await),
        (
            "configure one",
            Constant,
            node.cost_of_one(async |it| configure_topic(node, it, "retention.ms", "-1").await).await,
        ),
        ("delete one", Constant, node.cost_of_one(async |it| delete_topic(node, it).await).await),
        ("an idle second", Linear, node.idle_second().await),
        ("start", Linear, node.restart().await),
    ]
}

/// The field in which the ACLs differ.
#[derive(Clone, Copy)]
pub(crate) enum AclKey {
    Resource,
    Principal,
}

impl AclKey {
    fn resource(self, number: usize) -> StrBytes {
        match self {
            Self::Resource => name(number),
            Self::Principal => "shared".into(),
        }
    }

    fn principal(self, number: usize) -> Option<StrBytes> {
        matches!(self, Self::Principal).then(|| format!("User:{number}").into())
    }
}

pub(crate) async fn acls(node: &mut Node, key: AclKey, size: usize) -> Costs {
    create_topics(node, 0..1, 1).await;
    let create_all = repeat(size / CHUNK, async |it| create_acls(node, key, chunk(it)).await);
    let create_one = async |it| create_acls(node, key, size + it..size + it + 1).await;
    let delete_one = async |it| delete_acls(node, key, size + it..size + it + 1).await;
    let delete_all = repeat(size / CHUNK, async |it| delete_acls(node, key, chunk(it)).await);
    vec![
        ("create all", Linearithmic, node.cost(create_all).await),
        ("create one", Constant, node.cost_of_one(create_one).await),
        ("describe one", Constant, node.cost_of_one(async |it| describe_acl(node, key, it).await).await),
        ("describe a topic", Constant, node.cost_of_one(async |_| describe_topic(node, 0).await).await),
        ("delete one", Constant, node.cost_of_one(delete_one).await),
        ("delete all", Linearithmic, node.cost(delete_all).await),
    ]
}

/// Creates topics whose segments roll after one second, measured by record timestamps.
pub(crate) async fn create_topics(node: &Node, numbers: Range<usize>, partitions: usize) {
    let config =
        CreatableTopicConfig::default().with_name("segment.ms".into()).with_value(Some("1000".into()));
    let topic = CreatableTopic::default().with_num_partitions(partitions as i32).with_replication_factor(1);
    let topics =
        numbers.map(|number| topic.clone().with_name(name(number)).with_configs(vec![config.clone()]));
    let response = node.call(CreateTopicsRequest::default().with_topics(topics.collect())).await;
    response.topics.iter().for_each(|topic| assert_eq!(topic.error_code, 0));
}

async fn describe_topic(node: &Node, number: usize) {
    let topic = MetadataRequestTopic::default().with_name(Some(name(number)));
    let response = node.call(MetadataRequest::default().with_topics(Some(vec![topic]))).await;
    assert_eq!(response.topics[0].error_code, 0);
}

pub(crate) async fn configure_topic(node: &Node, number: usize, key: &'static str, value: &'static str) {
    let config = AlterableConfig::default().with_name(key.into()).with_value(Some(value.into()));
    let topic = AlterConfigsResource::default().with_resource_type(TOPIC_RESOURCE);
    let topic = topic.with_resource_name(name(number)).with_configs(vec![config]);
    let response = node.call(IncrementalAlterConfigsRequest::default().with_resources(vec![topic])).await;
    assert_eq!(response.responses[0].error_code, 0);
}

async fn delete_topic(node: &Node, number: usize) {
    let topic = DeleteTopicState::default().with_name(Some(name(number)));
    let response =
        node.call(DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000)).await;
    assert_eq!(response.responses[0].error_code, 0);
}

async fn create_acls(node: &Node, key: AclKey, numbers: Range<usize>) {
    let acl = AclCreation::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_pattern_type(LITERAL)
        .with_host("*".into())
        .with_operation(ALL_OPERATIONS)
        .with_permission_type(ALLOW);
    let acls = numbers.map(|number| {
        let principal = key.principal(number).unwrap_or_else(|| "User:ANONYMOUS".into());
        acl.clone().with_resource_name(key.resource(number)).with_principal(principal)
    });
    let response = node.call(CreateAclsRequest::default().with_creations(acls.collect())).await;
    response.results.iter().for_each(|result| assert_eq!(result.error_code, 0));
}

async fn describe_acl(node: &Node, key: AclKey, number: usize) {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(TOPIC_RESOURCE)
        .with_resource_name_filter(Some(key.resource(number)))
        .with_principal_filter(key.principal(number))
        .with_pattern_type_filter(LITERAL)
        .with_host_filter(None)
        .with_operation(ALL_OPERATIONS)
        .with_permission_type(ALLOW);
    assert_eq!(node.call(request).await.resources.len(), 1);
}

async fn delete_acls(node: &Node, key: AclKey, numbers: Range<usize>) {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(TOPIC_RESOURCE)
        .with_pattern_type_filter(LITERAL)
        .with_host_filter(None)
        .with_operation(ALL_OPERATIONS)
        .with_permission_type(ALLOW);
    let filters = numbers.map(|number| {
        filter
            .clone()
            .with_resource_name_filter(Some(key.resource(number)))
            .with_principal_filter(key.principal(number))
    });
    let response = node.call(DeleteAclsRequest::default().with_filters(filters.collect())).await;
    response.filter_results.iter().for_each(|result| assert_eq!(result.matching_acls.len(), 1));
}
