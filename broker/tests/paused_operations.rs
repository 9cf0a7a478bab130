//! Paused automatic operations stay paused, also under the next controller.

use crate::cluster::{Cluster, until};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{CreateTopicsRequest, IncrementalAlterConfigsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

/// Sets a config of one broker, or of all where `broker` is empty.
async fn set(
    cluster: &Cluster,
    broker: &'static str,
    key: &'static str,
    value: &str,
) -> Option<ResponseError> {
    let config = AlterableConfig::default()
        .with_name(StrBytes::from_static_str(key))
        .with_value(Some(StrBytes::from_string(value.to_owned())));
    let resource = AlterConfigsResource::default()
        .with_resource_type(4)
        .with_resource_name(StrBytes::from_static_str(broker))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let answer = cluster.client(broker.parse().unwrap_or(1)).await.call(request).await.unwrap();
    ResponseError::try_from_code(answer.responses[0].error_code)
}

async fn create(cluster: &Cluster, name: &str, replicas: i16) -> Option<ResponseError> {
    let topic = CreatableTopic::default()
        .with_name(TopicName(StrBytes::from_string(name.to_owned())))
        .with_num_partitions(1)
        .with_replication_factor(replicas);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let answer = cluster.client(1).await.call(request).await.unwrap();
    ResponseError::try_from_code(answer.topics[0].error_code)
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_new_is_placed_where_that_is_held_or_cordoned() {
    let mut cluster = Cluster::start(2).await;
    assert_eq!(set(&cluster, "", "movements.held", "everything").await, Some(ResponseError::InvalidConfig));
    assert_eq!(set(&cluster, "", "movements.held", "placement@2100-01-01T00:00:00Z").await, None);
    // Restart the controller, to check that the `movements.held` setting survives. Broker 2 must restart too, because
    // the controller comes back on a different port.
    for id in [2, 1] {
        cluster.stop_member(id).await;
    }
    for id in [1, 2] {
        cluster.start_member(id).await;
    }
    assert_eq!(create(&cluster, "a", 1).await, Some(ResponseError::PolicyViolation));
    assert_eq!(set(&cluster, "", "movements.held", "placement@2020-01-01T00:00:00Z").await, None);
    until("both brokers take replicas", async || {
        matches!(create(&cluster, "a", 2).await, None | Some(ResponseError::TopicAlreadyExists))
    })
    .await;

    let elsewhere = Some(ResponseError::InvalidConfig);
    assert_eq!(set(&cluster, "2", "cordoned.log.dirs", "/somewhere/else").await, elsewhere);
    assert_eq!(set(&cluster, "2", "cordoned.log.dirs", "*").await, None);
    let mut topics = 0;
    until("broker 2 takes no new replica", async || {
        topics += 1;
        create(&cluster, &format!("b{topics}"), 2).await == Some(ResponseError::InvalidReplicationFactor)
    })
    .await;
    cluster.produce_until_accepted("a", "what is there goes on", 100).await;
    assert_eq!(set(&cluster, "2", "cordoned.log.dirs", "").await, None);
    until("broker 2 takes replicas again", async || create(&cluster, "c", 2).await.is_none()).await;
    cluster.stop().await;
}
