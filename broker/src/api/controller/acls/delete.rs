//! DeleteAcls. Each filter's result lists every ACL that the filter matches, even if another filter also matches it.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use kafka_protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};
use metadata::controller::{ApiError, Draft};
use security::acl::AclFilter;
use wire::records::metadata::{AccessControlEntryRecord, RemoveAccessControlEntryRecord};

use super::{CHANGES_MAX, not_controller, too_many};
use crate::api::acls::{invalid_filter, security_disabled, select};
use crate::api::controller::ControllerNode;
use crate::api::controller::decisions::{self, Decision};
use crate::network::{Answer, RequestContext};

/// The maximum number of ACLs in a response. An ACL counts once for each filter that matches it.
const MATCHES_MAX: usize = 10 * CHANGES_MAX;

pub(in crate::api::controller) async fn handle(
    node: &Arc<ControllerNode>,
    context: &RequestContext,
    request: DeleteAclsRequest,
) -> Answer<DeleteAclsResponse> {
    if !node.authorization.is_enabled() {
        return refused(&request, &security_disabled()).into();
    }
    if request.filters.len() > CHANGES_MAX {
        return refused(&request, &too_many()).into();
    }
    decisions::handle(node, context, request).await
}

/// The response with the same error for every filter.
pub(in crate::api::controller) fn refused(
    request: &DeleteAclsRequest,
    refusal: &ApiError,
) -> DeleteAclsResponse {
    DeleteAclsResponse::default().with_filter_results(vec![failure(refusal); request.filters.len()])
}

impl Decision for DeleteAclsRequest {
    fn decide(self, draft: &mut Draft<'_>) -> DeleteAclsResponse {
        let mut removed = BTreeSet::new();
        let mut matches = 0;
        let mut results = Vec::new();
        for filter in self.filters.iter().map(filter) {
            if !filter.is_valid() {
                results.push(failure(&invalid_filter()));
                continue;
            }
            let selected = select(draft.image(), &filter);
            removed.extend(selected.iter().map(|acl| acl.id));
            matches += selected.len();
            if removed.len() > CHANGES_MAX || matches > MATCHES_MAX {
                return refused(&self, &too_many());
            }
            let selected = selected.into_iter().map(matching).collect();
            results.push(
                DeleteAclsFilterResult::default().with_error_message(None).with_matching_acls(selected),
            );
        }
        for id in removed {
            draft.push(RemoveAccessControlEntryRecord { id });
        }
        DeleteAclsResponse::default().with_filter_results(results)
    }

    fn elsewhere(&self) -> DeleteAclsResponse {
        refused(self, &not_controller())
    }
}

fn filter(requested: &DeleteAclsFilter) -> AclFilter<'_> {
    AclFilter {
        resource_type: requested.resource_type_filter,
        resource_name: requested.resource_name_filter.as_deref(),
        pattern_type: requested.pattern_type_filter,
        principal: requested.principal_filter.as_deref(),
        host: requested.host_filter.as_deref(),
        operation: requested.operation,
        permission_type: requested.permission_type,
    }
}

fn matching(acl: &AccessControlEntryRecord) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl::default()
        .with_error_message(None)
        .with_resource_type(acl.resource_type)
        .with_resource_name(acl.resource_name.clone().into())
        .with_pattern_type(acl.pattern_type)
        .with_principal(acl.principal.clone().into())
        .with_host(acl.host.clone().into())
        .with_operation(acl.operation)
        .with_permission_type(acl.permission_type)
}

fn failure(refusal: &ApiError) -> DeleteAclsFilterResult {
    DeleteAclsFilterResult::default().with_error_code(refusal.error.code()).with_error_message(refusal.text())
}
