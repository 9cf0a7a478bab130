//! Authorization for the APIs for the cluster, its configs and its log directories.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::*;
use security::acl::Operation::{Alter, AlterConfigs, Describe, DescribeConfigs};
use security::acl::Resource;
use wire::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};

use super::BrokerPolicy;
use crate::api::describe_cluster::with_operations;
use crate::api::loggers::BROKER_LOGGER;
use crate::api::policy::refusal::with_error;
use crate::api::policy::{Access, configs};
use crate::network::Screening;

impl BrokerPolicy for DescribeClusterRequest {
    fn screen(&mut self, access: &Access) -> Screening<DescribeClusterResponse> {
        with_operations(access)
    }
}

impl BrokerPolicy for DescribeAclsRequest {
    fn screen(&mut self, access: &Access) -> Screening<DescribeAclsResponse> {
        access.require(Describe, Resource::CLUSTER, with_error!(DescribeAclsResponse))
    }
}

impl BrokerPolicy for DescribeLogDirsRequest {
    fn screen(&mut self, access: &Access) -> Screening<DescribeLogDirsResponse> {
        access.require(Describe, Resource::CLUSTER, with_error!(DescribeLogDirsResponse))
    }
}

impl BrokerPolicy for AlterReplicaLogDirsRequest {
    fn screen(&mut self, access: &Access) -> Screening<AlterReplicaLogDirsResponse> {
        access.require(Alter, Resource::CLUSTER, |error| {
            let refused = AlterReplicaLogDirPartitionResult::default().with_error_code(error.code());
            let topics = self.dirs.iter().flat_map(|directory| &directory.topics).map(|topic| {
                let partitions =
                    topic.partitions.iter().map(|index| refused.clone().with_partition_index(*index));
                AlterReplicaLogDirTopicResult::default()
                    .with_topic_name(topic.name.clone())
                    .with_partitions(partitions.collect())
            });
            AlterReplicaLogDirsResponse::default().with_results(topics.collect())
        })
    }
}

impl BrokerPolicy for ListConfigResourcesRequest {
    fn screen(&mut self, access: &Access) -> Screening<ListConfigResourcesResponse> {
        access.require(DescribeConfigs, Resource::CLUSTER, with_error!(ListConfigResourcesResponse))
    }
}

impl BrokerPolicy for DescribeClientQuotasRequest {
    fn screen(&mut self, access: &Access) -> Screening<DescribeClientQuotasResponse> {
        access.require(DescribeConfigs, Resource::CLUSTER, |error| {
            DescribeClientQuotasResponse::default().with_error_code(error.code()).with_entries(None)
        })
    }
}

impl BrokerPolicy for DescribeConfigsRequest {
    fn screen(&mut self, access: &Access) -> Screening<DescribeConfigsResponse> {
        configs::describe(self, access)
    }
}

impl BrokerPolicy for AlterConfigsRequest {
    fn screen(&mut self, access: &Access) -> Screening<AlterConfigsResponse> {
        configs::alter(self, |kind, _| check_own_configs(access, kind))
    }
}

impl BrokerPolicy for IncrementalAlterConfigsRequest {
    fn screen(&mut self, access: &Access) -> Screening<IncrementalAlterConfigsResponse> {
        configs::alter_incrementally(self, |kind, _| check_own_configs(access, kind))
    }
}

/// Requires `AlterConfigs` on the cluster for a `BROKER` or `BROKER_LOGGER` resource. Other resource types are
/// authorized by the controller, but the broker acts on these two before it forwards the request: it sets log levels,
/// and opens files to validate new configs.
fn check_own_configs(access: &Access, kind: i8) -> Result<(), ResponseError> {
    if [configs::BROKER, BROKER_LOGGER].contains(&kind) {
        access.check(AlterConfigs, Resource::CLUSTER)
    } else {
        Ok(())
    }
}
