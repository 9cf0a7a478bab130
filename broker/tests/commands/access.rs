//! `plimsoll acl` and `plimsoll user`, through a secured listener.

use serde_json::json;

use super::shell::{Shell, column};
use crate::sasl::server::Server;

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
    super.users=User:admin;User:ANONYMOUS\noffsets.topic.replication.factor=1\noffsets.topic.num.partitions=1";

/// Builds the `--command-config` argument that authenticates as `user` with SCRAM.
pub(crate) fn login(user: &str, password: &str) -> String {
    format!(
        "--command-config <(printf '%s\\n' security.protocol=SASL_PLAINTEXT sasl.mechanism=SCRAM-SHA-256 \
         'sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username={user} \
         password=\"{password}\";')"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_user_may_do_what_its_acls_allow_until_they_are_removed() {
    let directory = tempfile::tempdir().unwrap();
    let server = Server::start(directory.path(), AUTHORIZER).await;
    let shell = Shell::new(server.address("SASL_PLAINTEXT"));
    let admin = login("admin", "admin");
    let carol = login("carol", "a secret");

    shell.fails("plimsoll user list --timeout 2s", "needs --command-config").await;
    shell.fails(&format!("plimsoll topic list {carol}"), "uthentication").await;
    shell.fails(&format!("plimsoll user add carol {admin}"), "the password is empty").await;
    shell
        .ok(&format!(
            "echo 'a secret' | plimsoll user add carol {admin}; plimsoll topic create orders-eu {admin}"
        ))
        .await;
    let users = shell.json(&format!("plimsoll user list {admin}")).await;
    assert_eq!(column(&users, "user"), json!(["admin", "alice", "bob", "carol", "carol"]));

    let produce = format!("echo one | plimsoll topic produce orders-eu {carol}");
    shell.fails(&produce, "TOPIC_AUTHORIZATION_FAILED").await;
    shell
        .ok(&format!("plimsoll acl add {admin} --principal User:carol --producer --topic orders- --prefixed"))
        .await;
    shell.ok(&produce).await;
    let applying = shell.json(&format!("plimsoll acl list {admin} --topic orders-eu --applying")).await;
    assert_eq!(column(&applying, "operation"), json!(["write", "create", "describe"]));
    shell.fails(&format!("plimsoll acl list {carol}"), "CLUSTER_AUTHORIZATION_FAILED").await;
    // Trimming consumed records must fail, because carol may not be authorized to see every group, and a hidden group
    // could still need the records.
    shell
        .fails(&format!("plimsoll topic trim orders-eu --consumed --yes {carol}"), "some may be hidden")
        .await;

    shell.fails(&format!("plimsoll acl remove {admin} --yes"), "name a principal or a resource").await;
    shell.fails(&format!("plimsoll acl remove {admin} --topic orders- --yes"), "no ACL matches").await;
    shell.fails(&format!("plimsoll acl remove {admin} --principal User:carol"), "needs --yes").await;
    shell.ok(&format!("plimsoll acl remove {admin} --principal User:carol --operation write --yes")).await;
    assert_eq!(shell.json(&format!("plimsoll acl list {admin}")).await.as_array().unwrap().len(), 2);
    shell.fails(&produce, "AUTHORIZATION_FAILED").await;

    shell.ok(&format!("plimsoll user remove carol --yes {admin}")).await;
    shell.fails(&format!("plimsoll topic list {carol}"), "uthentication").await;
    server.0.stop().await;
}
