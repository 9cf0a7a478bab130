//! Authorization tests for what the comparison with Apache Kafka in `system-tests/conformance-acls` does not cover:
//! Plimsoll's own APIs, start-up, replication and full disks. All clients and nodes are `User:ANONYMOUS`, and a
//! resource with no ACL is open to everyone.

mod limits;
mod own_apis;
mod replicas;
mod start_up;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use security::acl::Permission::{Allow, Deny};
use security::acl::{AclFilter, Operation, Permission, Resource};
use wire::client::Client;

use crate::cluster::until;
use crate::one_node;

const AUTHORIZER: [(&str, &str); 2] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("allow.everyone.if.no.acl.found", "true"),
];

fn acl(permission: Permission, operation: Operation, resource: Resource<'_>) -> AclCreation {
    AclCreation::default()
        .with_resource_type(resource.kind.code())
        .with_resource_name(resource.name.to_owned().into())
        .with_principal("User:ANONYMOUS".into())
        .with_host("*".into())
        .with_operation(operation.code())
        .with_permission_type(permission.code())
}

/// Sends CreateAcls and returns each ACL's error code.
async fn try_create(client: &Client, acls: Vec<AclCreation>) -> Vec<i16> {
    let response = client.call(CreateAclsRequest::default().with_creations(acls)).await.unwrap();
    response.results.iter().map(|result| result.error_code).collect()
}

async fn create(client: &Client, acls: Vec<AclCreation>) {
    assert_eq!(try_create(client, acls.clone()).await, vec![0; acls.len()]);
}

/// Deletes all ACLs with `permission`, and returns their number or the error code.
async fn delete_all(client: &Client, permission: Permission) -> Result<usize, i16> {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(AclFilter::ANY)
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(AclFilter::ANY)
        .with_permission_type(permission.code());
    let response = client.call(DeleteAclsRequest::default().with_filters(vec![filter])).await.unwrap();
    let result = &response.filter_results[0];
    if result.error_code == 0 { Ok(result.matching_acls.len()) } else { Err(result.error_code) }
}

fn describe_all() -> DescribeAclsRequest {
    DescribeAclsRequest::default()
        .with_resource_type_filter(AclFilter::ANY)
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(AclFilter::ANY)
        .with_permission_type(AclFilter::ANY)
}

/// Waits until the client's broker has `count` ACLs.
async fn await_acls(client: &Client, count: usize) {
    until("the broker has the ACLs", async || {
        let resources = client.call(describe_all()).await.unwrap().resources;
        resources.iter().map(|resource| resource.acls.len()).sum::<usize>() == count
    })
    .await;
}
