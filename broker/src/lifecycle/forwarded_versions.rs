//! The versions in which a controller serves the requests that brokers forward to it.

use kafka_protocol::messages;
use kafka_protocol::protocol::Request;
use wire::client::Client;
use wire::messages::ApiVersion;

/// For each forwarded API, its key and the controller's highest version, if it has one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ForwardedVersions(Vec<(i16, Option<i16>)>);

impl ForwardedVersions {
    pub(super) fn of(controller: &Client) -> Self {
        fn highest<R: Request>(controller: &Client) -> (i16, Option<i16>) {
            (R::KEY, controller.version::<R>().ok())
        }
        Self(vec![
            highest::<wire::messages::AddRaftVoterRequest>(controller),
            highest::<messages::AlterClientQuotasRequest>(controller),
            highest::<messages::AlterConfigsRequest>(controller),
            highest::<messages::AlterPartitionReassignmentsRequest>(controller),
            highest::<messages::AlterUserScramCredentialsRequest>(controller),
            highest::<messages::CreateAclsRequest>(controller),
            highest::<messages::CreateDelegationTokenRequest>(controller),
            highest::<messages::CreatePartitionsRequest>(controller),
            highest::<messages::CreateTopicsRequest>(controller),
            highest::<messages::DeleteAclsRequest>(controller),
            highest::<messages::DeleteTopicsRequest>(controller),
            highest::<messages::DescribeQuorumRequest>(controller),
            highest::<messages::ElectLeadersRequest>(controller),
            highest::<messages::ExpireDelegationTokenRequest>(controller),
            highest::<messages::IncrementalAlterConfigsRequest>(controller),
            highest::<messages::ListPartitionReassignmentsRequest>(controller),
            highest::<messages::RemoveRaftVoterRequest>(controller),
            highest::<messages::RenewDelegationTokenRequest>(controller),
            highest::<messages::UnregisterBrokerRequest>(controller),
            highest::<wire::messages::UnregisterControllerRequest>(controller),
            highest::<messages::UpdateFeaturesRequest>(controller),
        ])
    }

    /// Removes the versions from a broker's `apis` that this controller would refuse. Requests are forwarded unchanged.
    pub(crate) fn limit(&self, apis: &mut Vec<ApiVersion>) {
        apis.retain_mut(|api| match self.0.iter().find(|(key, _)| *key == api.api_key) {
            None => true,
            Some((_, None)) => false,
            Some((_, Some(highest))) => {
                api.max_version = api.max_version.min(*highest);
                api.min_version <= api.max_version
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_versions_that_both_serve_are_left_of_a_forwarded_api() {
        let controller = ForwardedVersions(vec![(1, Some(9)), (2, Some(3)), (3, Some(1)), (4, None)]);
        let mut apis = (0..5).map(|api_key| ApiVersion { api_key, min_version: 2, max_version: 5 }).collect();
        controller.limit(&mut apis);
        let left = Vec::from_iter(apis.iter().map(|api| (api.api_key, api.max_version)));
        assert_eq!(left, [(0, 5), (1, 5), (2, 3)]);
    }
}
