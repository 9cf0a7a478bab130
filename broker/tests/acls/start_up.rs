//! Start-up with an authorizer.

use std::net::TcpListener;
use std::path::Path;

use broker::node::{Node, StartError};
use wire::client::CallError;

use super::*;

/// Starts one of two voters. The other never responds, so the ACLs are never loaded.
async fn start_controller(
    directory: &Path,
    other: &TcpListener,
    extra: (&str, &str),
) -> Result<Node, StartError> {
    one_node::format(directory);
    let voters = format!("1@127.0.0.1:0,2@{}", other.local_addr().unwrap());
    let properties = [
        ("process.roles", "controller"),
        ("node.id", "1"),
        ("listeners", "CONTROLLER://127.0.0.1:0"),
        ("controller.listener.names", "CONTROLLER"),
        ("controller.quorum.voters", &voters),
        ("log.dirs", directory.to_str().unwrap()),
    ];
    let properties = properties.into_iter().chain(AUTHORIZER).chain([extra]);
    Node::start(properties.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn before_its_acls_are_loaded_a_controller_serves_only_super_users() {
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    for (super_users, is_served) in [("User:root", false), ("User:root; User:ANONYMOUS;", true)] {
        let directory = tempfile::tempdir().unwrap();
        let node = start_controller(directory.path(), &other, ("super.users", super_users)).await.unwrap();
        let client = Client::connect(node.addresses()[0].1, "test").await.unwrap();
        match client.call(describe_all()).await {
            Ok(response) => assert!(is_served && response.error_code == 0),
            Err(error) => assert!(!is_served && matches!(error, CallError::Closed)),
        }
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_setting_that_cannot_be_enforced_stops_start_up() {
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    for (key, value) in [
        ("authorizer.class.name", "kafka.security.authorizer.AclAuthorizer"),
        ("super.users", "User:a;admin"),
        ("allow.everyone.if.no.acl.found", "no"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        match start_controller(directory.path(), &other, (key, value)).await.unwrap_err() {
            StartError::Config(error) => assert_eq!(error.key, key),
            error => unreachable!("{error}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_is_not_authorized_logs_the_remedy() {
    let (directory, home) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    one_node::format(directory.path());
    let (file, log) = (home.path().join("server.properties"), home.path().join("log"));
    let properties = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=CONTROLLER
        listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0\ncontroller.quorum.voters=1@127.0.0.1:0
        log.dirs={}\nlog.dir.ballast.bytes=0\nauthorizer.class.name={}\nsuper.users=User:admin",
        directory.path().display(),
        AUTHORIZER[0].1
    );
    std::fs::write(&file, properties).unwrap();
    let mut server = tokio::process::Command::new(env!("CARGO_BIN_EXE_plimsoll"));
    server.arg("server").arg(file).stderr(std::fs::File::create(&log).unwrap()).kill_on_drop(true);
    let mut server = server.spawn().unwrap();
    until("the remedy is logged", async || {
        std::fs::read_to_string(&log).unwrap().contains("add its principal to the controllers' super.users")
    })
    .await;
    server.kill().await.unwrap();
}
