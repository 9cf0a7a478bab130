//! The ACLs of a secured cluster. Only the nodes are super users.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{CreateAclsRequest, DescribeAclsRequest};
use kafka_protocol::protocol::{Request, StrBytes};

use super::{APPLICATION, NODE, OPERATOR, Security, UNPRIVILEGED, password_of};
use crate::protocol::security::plain_login;
use crate::protocol::{Connection, Endpoint};
use crate::wait::{self, Probe, TIMEOUT};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

// The protocol's codes for resource types, operations, pattern types and permissions.
const ANY: i8 = 1;
const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const CLUSTER: i8 = 4;
const TRANSACTIONAL_ID: i8 = 5;
const READ: i8 = 3;
const WRITE: i8 = 4;
const CREATE: i8 = 5;
const DELETE: i8 = 6;
const ALTER: i8 = 7;
const ALTER_CONFIGS: i8 = 11;
const LITERAL: i8 = 3;
const ALLOW: i8 = 3;

/// The ACLs to create. Each entry gives a user, a resource type and the operations that the user may perform on every
/// resource of that type.
const GRANTS: &[(&str, i8, &[i8])] = &[
    (APPLICATION, TOPIC, &[READ, WRITE]),
    (APPLICATION, GROUP, &[READ]),
    (APPLICATION, TRANSACTIONAL_ID, &[WRITE]),
    (OPERATOR, TOPIC, &[READ, CREATE, DELETE, ALTER, ALTER_CONFIGS]),
    (OPERATOR, GROUP, &[READ, ALTER_CONFIGS]),
    (OPERATOR, CLUSTER, &[ALTER, ALTER_CONFIGS]),
];

/// Creates the ACLs, waits until every broker has them, and checks that each broker denies a user who has no ACLs.
pub(super) fn create(security: &Security, brokers: &[SocketAddr]) -> anyhow::Result<()> {
    let first = *brokers.first().context("there is no broker")?;
    let request = CreateAclsRequest::default().with_creations(creations());
    wait::until(TIMEOUT, || {
        let results = request_as(security, first, NODE, &request)?.results;
        Ok(Probe::holds(results.iter().all(|result| result.error_code == 0), || format!("{results:?}")))
    })?;
    let describe = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    for broker in brokers {
        wait::until(TIMEOUT, || {
            let resources = request_as(security, *broker, NODE, &describe)?.resources;
            let count: usize = resources.iter().map(|resource| resource.acls.len()).sum();
            Ok(Probe::holds(count == request.creations.len(), || format!("{broker} has {count} ACLs")))
        })?;
        let code = request_as(security, *broker, UNPRIVILEGED, &describe)?.error_code;
        ensure!(
            code == ResponseError::ClusterAuthorizationFailed.code(),
            "{broker} serves a user without ACLs"
        );
    }
    Ok(())
}

fn creations() -> Vec<AclCreation> {
    let grants = GRANTS.iter().flat_map(|(user, resource, operations)| {
        operations.iter().map(move |operation| {
            AclCreation::default()
                .with_resource_type(*resource)
                .with_resource_name(StrBytes::from_static_str(if *resource == CLUSTER {
                    "kafka-cluster"
                } else {
                    "*"
                }))
                .with_resource_pattern_type(LITERAL)
                .with_principal(StrBytes::from_string(format!("User:{user}")))
                .with_host(StrBytes::from_static_str("*"))
                .with_operation(*operation)
                .with_permission_type(ALLOW)
        })
    });
    grants.collect()
}

/// Sends version 3 of an ACL request as `user`.
fn request_as<R: Request>(
    security: &Security,
    broker: SocketAddr,
    user: &str,
    request: &R,
) -> anyhow::Result<R::Response> {
    let endpoint = Endpoint { tls: Some(security.tls.clone()), ..broker.into() };
    let mut connection = Connection::open(endpoint, REQUEST_TIMEOUT)?;
    for (step, check) in plain_login(user, &password_of(user, &security.secret))? {
        connection.send_encoded(&step)?;
        check(connection.receive_frame()?).with_context(|| format!("logging in to {broker} as {user}"))?;
    }
    Ok(connection.call(request, 3)?)
}
