//! Asks brokers what the user is authorized to do, so that a dry run fails where its command would.

use anyhow::ensure;
use kafka_protocol::messages::describe_topic_partitions_request::TopicRequest;
use kafka_protocol::messages::{
    DescribeClusterRequest, DescribeGroupsRequest, DescribeTopicPartitionsRequest,
};
use security::acl::Operation;

use super::{Admin, Error, Peer, Route, check, text, topic_name};
use crate::terminal::{Consent, printable};

/// The value of a field of authorized operations that the broker has not filled in.
const OMITTED: i32 = i32::MIN;
/// The last DescribeGroups version that reports no error for a group that is not classic, or does not exist.
const DESCRIBE_GROUPS_VERSION: i16 = 5;

/// A resource that ACLs guard.
#[derive(Clone, Copy)]
pub(crate) enum Guarded<'a> {
    Cluster,
    Topic(&'a str),
    Group(&'a str),
}

impl Admin {
    /// Whether the user may do `operation`. It is assumed so if the broker does not say.
    pub(crate) async fn is_allowed(
        &self,
        operation: Operation,
        resource: Guarded<'_>,
    ) -> Result<bool, Error> {
        let operations = match resource {
            Guarded::Cluster => {
                let request =
                    DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
                self.call(Route::Any, request, |response| {
                    check(response.error_code, response.error_message.as_deref())?;
                    Ok(response.cluster_authorized_operations)
                })
                .await?
            }
            Guarded::Topic(name) => {
                let request = DescribeTopicPartitionsRequest::default()
                    .with_topics(vec![TopicRequest::default().with_name(topic_name(name))])
                    .with_response_partition_limit(1);
                self.call(Route::Any, request, |response| {
                    let topic = response.topics.first().ok_or(Error::Omitted)?;
                    check(topic.error_code, None).map(|()| topic.topic_authorized_operations)
                })
                .await?
            }
            Guarded::Group(name) => {
                let describe = async |peer: &Peer| {
                    let request = DescribeGroupsRequest::default()
                        .with_groups(vec![text(name).into()])
                        .with_include_authorized_operations(true);
                    let response = peer.call_up_to(request, DESCRIBE_GROUPS_VERSION).await?;
                    let group = response.groups.first().ok_or(Error::Omitted)?;
                    check(group.error_code, None).map(|()| group.authorized_operations)
                };
                self.with_peer(Route::Group(name.to_owned()), describe).await?
            }
        };
        Ok(operations == OMITTED || operations & (1 << operation.code()) != 0)
    }

    /// Fails a dry run if the user may not do `operation`. A real run gets that error from the broker.
    pub(crate) async fn rehearse(
        &self,
        consent: Consent,
        operation: Operation,
        resource: Guarded<'_>,
    ) -> anyhow::Result<()> {
        let subject = match resource {
            Guarded::Cluster => "the cluster".to_owned(),
            Guarded::Topic(name) => format!("topic {}", printable(name)),
            Guarded::Group(name) => format!("group {}", printable(name)),
        };
        ensure!(
            !consent.is_dry_run() || self.is_allowed(operation, resource).await.unwrap_or(true),
            "the command would fail: no ACL allows {operation:?} on {subject}"
        );
        Ok(())
    }
}
