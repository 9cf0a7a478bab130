//! A SCRAM user, and the ACL that lets it read one topic.

use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, CreateAclsRequest};
use security::acl::{Operation, Permission, Resource};
use security::sasl::ScramHash;
use wire::client::Client;

use super::server::Server;
use super::tiering::TOPIC;
use crate::disk_pressure::support::kcat;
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
    let login = [
        "security.protocol=SASL_PLAINTEXT",
        "sasl.mechanism=SCRAM-SHA-256",
        "sasl.username=reader",
        "sasl.password=secret",
    ];
    let arguments: Vec<_> = login.into_iter().flat_map(|setting| ["-X", setting]).chain(["-L"]).collect();
    let listed = kcat(server.sasl.as_ref().unwrap(), &arguments, "").await;
    assert!(listed.contains(" 1 topics:") && listed.contains(TOPIC), "{listed}");
}
