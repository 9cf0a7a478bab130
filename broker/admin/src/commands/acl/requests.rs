//! The requests that list, create and delete ACLs.

use std::collections::BTreeSet;

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use security::acl::AclFilter;

use super::binding::Binding;
use crate::client::{Admin, Error, Peer, Results, Route, check, text};

pub(super) async fn list(admin: &Admin) -> Result<BTreeSet<Binding>, Error> {
    admin.with_peer(Route::Any, describe).await
}

pub(super) async fn describe(peer: &Peer) -> Result<BTreeSet<Binding>, Error> {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(AclFilter::ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(AclFilter::ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(AclFilter::ANY)
        .with_permission_type(AclFilter::ANY);
    let response = peer.call(request).await?;
    check(response.error_code, response.error_message.as_deref())?;

    let acls = response.resources.iter().flat_map(|resource| {
        resource.acls.iter().map(|acl| Binding {
            principal: acl.principal.to_string(),
            resource_type: resource.resource_type,
            name: resource.resource_name.to_string(),
            pattern_type: resource.pattern_type,
            operation: acl.operation,
            permission: acl.permission_type,
            host: acl.host.to_string(),
        })
    });
    Ok(acls.collect())
}

pub(super) async fn create(admin: &Admin, acls: &BTreeSet<Binding>) -> Results<Binding, ()> {
    let encode = |acl: &Binding| {
        AclCreation::default()
            .with_resource_type(acl.resource_type)
            .with_resource_name(text(&acl.name))
            .with_resource_pattern_type(acl.pattern_type)
            .with_principal(text(&acl.principal))
            .with_host(text(&acl.host))
            .with_operation(acl.operation)
            .with_permission_type(acl.permission)
    };
    let send = async |peer: &Peer, acls: &[Binding]| {
        let response =
            peer.call(CreateAclsRequest::default().with_creations(acls.iter().map(encode).collect())).await?;
        let results =
            response.results.iter().map(|result| check(result.error_code, result.error_message.as_deref()));
        Ok(acls.iter().cloned().zip(results).collect())
    };
    admin.call_each(acls.iter().cloned(), |_| Route::Any, send).await
}

/// Deletes the ACLs with one exact filter each, so that only the ACLs shown to the user are deleted.
pub(super) async fn delete(admin: &Admin, acls: &BTreeSet<Binding>) -> Results<Binding, ()> {
    let encode = |acl: &Binding| {
        DeleteAclsFilter::default()
            .with_resource_type_filter(acl.resource_type)
            .with_resource_name_filter(Some(text(&acl.name)))
            .with_pattern_type_filter(acl.pattern_type)
            .with_principal_filter(Some(text(&acl.principal)))
            .with_host_filter(Some(text(&acl.host)))
            .with_operation(acl.operation)
            .with_permission_type(acl.permission)
    };
    let send = async |peer: &Peer, acls: &[Binding]| {
        let response =
            peer.call(DeleteAclsRequest::default().with_filters(acls.iter().map(encode).collect())).await?;
        let results = response.filter_results.iter().map(|result| {
            check(result.error_code, result.error_message.as_deref())?;
            result
                .matching_acls
                .iter()
                .try_for_each(|acl| check(acl.error_code, acl.error_message.as_deref()))
        });
        Ok(acls.iter().cloned().zip(results).collect())
    };
    admin.call_each(acls.iter().cloned(), |_| Route::Any, send).await
}
