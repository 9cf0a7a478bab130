//! DescribeAcls, which brokers and controllers answer alike.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use metadata::MetadataImage;
use metadata::controller::ApiError;
use security::acl::AclFilter;
use wire::records::metadata::AccessControlEntryRecord;

use super::policy::Authorization;

/// The longest resource name for which a `MATCH` filter looks up every prefix in the ACL index. The cost is
/// quadratic in the name's length.
const PREFIXES_MAX: usize = 256;

pub(super) fn security_disabled() -> ApiError {
    ApiError::new(
        ResponseError::SecurityDisabled,
        "no authorizer is configured: set authorizer.class.name on every node",
    )
}

pub(super) fn invalid_filter() -> ApiError {
    let message = "the filter has an unknown resource type, pattern type, operation or permission";
    ApiError::new(ResponseError::InvalidRequest, message)
}

pub(super) fn describe(
    authorization: &Authorization,
    image: &MetadataImage,
    request: &DescribeAclsRequest,
) -> DescribeAclsResponse {
    let filter = AclFilter {
        resource_type: request.resource_type_filter,
        resource_name: request.resource_name_filter.as_deref(),
        pattern_type: request.pattern_type_filter,
        principal: request.principal_filter.as_deref(),
        host: request.host_filter.as_deref(),
        operation: request.operation,
        permission_type: request.permission_type,
    };
    let refusal = match (authorization.is_enabled(), filter.is_valid()) {
        (true, true) => return DescribeAclsResponse::default().with_resources(resources(image, &filter)),
        (true, false) => invalid_filter(),
        (false, _) => security_disabled(),
    };
    DescribeAclsResponse::default().with_error_code(refusal.error.code()).with_error_message(refusal.text())
}

/// The ACLs that match a filter. All ACLs are scanned only if no index applies to the filter.
pub(super) fn select<'a>(
    image: &'a MetadataImage,
    filter: &AclFilter<'_>,
) -> Vec<&'a AccessControlEntryRecord> {
    let named = |name| image.acls_with(Some(name), filter.principal, filter.host);
    let mut candidates = match filter.resource_name {
        Some(name) if filter.pattern_type != AclFilter::MATCH => named(name),
        Some(name) if name.len() <= PREFIXES_MAX => {
            let prefixes = (0..=name.len()).filter_map(|length| name.get(..length));
            let names: BTreeSet<_> = prefixes.chain(["*"]).collect();
            names.into_iter().flat_map(named).collect()
        }
        _ => image.acls_with(None, filter.principal, filter.host),
    };
    candidates.retain(|acl| filter.matches(acl));
    candidates
}

fn resources(image: &MetadataImage, filter: &AclFilter<'_>) -> Vec<DescribeAclsResource> {
    let mut resources = BTreeMap::<_, Vec<_>>::new();
    for acl in select(image, filter) {
        resources.entry((acl.resource_type, &acl.resource_name, acl.pattern_type)).or_default().push(
            AclDescription::default()
                .with_principal(acl.principal.clone().into())
                .with_host(acl.host.clone().into())
                .with_operation(acl.operation)
                .with_permission_type(acl.permission_type),
        );
    }
    let resources = resources.into_iter().map(|((kind, name, pattern), acls)| {
        DescribeAclsResource::default()
            .with_resource_type(kind)
            .with_resource_name(name.clone().into())
            .with_pattern_type(pattern)
            .with_acls(acls)
    });
    resources.collect()
}
