//! A SCRAM user, and the ACL that lets it read one topic.

use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, CreateAclsRequest};
use security::acl::{Operation, Permission, Resource};
use security::sasl::ScramHash;
use wire::client::Client;

use super::server::Server;
use super::tiering::TOPIC;
use crate::commands::access::login;
use crate::commands::shell::{Shell, column};
use crate::one_node::ask;

pub(crate) async fn write(client: &Client) {
    let user = ScramCredentialUpsertion::default()
        .with_name("reader".into())
        .with_mechanism(1)
        .with_iterations(4096)
        .with_salt("salt".into())
        .with_salted_password(ScramHash::Sha256.salted_password("secret", b"salt", 4096).into());
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![user]);
    ask(client, request, |response| response.results[0].error_code).await;

    let acl = AclCreation::default()
        .with_resource_type(Resource::topic(TOPIC).kind.code())
        .with_resource_name(TOPIC.into())
        .with_principal("User:reader".into())
        .with_host("*".into())
        .with_operation(Operation::Read.code())
        .with_permission_type(Permission::Allow.code());
    ask(client, CreateAclsRequest::default().with_creations(vec![acl]), |response| {
        response.results[0].error_code
    })
    .await;
}

pub(crate) async fn verify(server: &Server) {
    let shell = Shell::new(server.sasl.as_ref().unwrap());
    // The user may list its topic, but not the log directories, which have the sizes.
    let command = format!("plimsoll topic list --internal --json {}", login("reader", "secret"));
    let listed = shell.fails(&command, "CLUSTER_AUTHORIZATION_FAILED").await;
    assert_eq!(column(&serde_json::from_str(&listed).unwrap(), "topic"), serde_json::json!([TOPIC]));
}
