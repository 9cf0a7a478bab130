//! `format --add-scram` and the SCRAM credential APIs.

use std::os::unix::fs::PermissionsExt as _;

use kafka_protocol::ResponseError::*;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use quotafs::QuotaDir;
use security::sasl::ScramHash;
use wire::client::Client;

use super::server::{AUTHORIZER, Server, until};

fn upsertion(name: &'static str) -> ScramCredentialUpsertion {
    ScramCredentialUpsertion::default()
        .with_name(name.into())
        .with_mechanism(1)
        .with_iterations(5000)
        .with_salt("salt".into())
        .with_salted_password(ScramHash::Sha256.salted_password("new", b"salt", 5000).into())
}

/// Sends AlterUserScramCredentials and returns each user's error code.
async fn alter(
    client: &Client,
    deleted: &[&'static str],
    upsertions: Vec<ScramCredentialUpsertion>,
) -> Vec<i16> {
    let deletions = deleted
        .iter()
        .map(|name| ScramCredentialDeletion::default().with_name((*name).into()).with_mechanism(1));
    let request = AlterUserScramCredentialsRequest::default()
        .with_deletions(deletions.collect())
        .with_upsertions(upsertions);
    client.call(request).await.unwrap().results.iter().map(|result| result.error_code).collect()
}

/// Sends DescribeUserScramCredentials and returns each user's error code and iteration counts.
async fn describe(client: &Client, names: &[&'static str]) -> Vec<(i16, Vec<i32>)> {
    let users = names.iter().map(|name| UserName::default().with_name((*name).into()));
    let response =
        client.call(DescribeUserScramCredentialsRequest::default().with_users(Some(users.collect()))).await;
    let results = response.unwrap().results.into_iter();
    results
        .map(|result| {
            (result.error_code, result.credential_infos.iter().map(|info| info.iterations).collect())
        })
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_user_gets_its_own_result_on_both_listeners() {
    let directory = tempfile::tempdir().unwrap();
    let server = Server::start(directory.path(), "").await;

    for listener in ["PLAINTEXT", "CONTROLLER"] {
        let client = server.connect(listener).await;
        let upsertions = vec![
            upsertion(""),
            upsertion("alice"),
            upsertion("bob"),
            upsertion("few").with_iterations(4095),
            upsertion("hash").with_mechanism(3),
            upsertion("many").with_iterations(16385),
        ];
        let (unacceptable, duplicate, not_found) =
            (UnacceptableCredential.code(), DuplicateResource.code(), ResourceNotFound.code());
        let expected = [
            unacceptable,
            0,
            duplicate,
            unacceptable,
            UnsupportedSaslMechanism.code(),
            unacceptable,
            not_found,
        ];
        assert_eq!(alter(&client, &["bob", "nobody"], upsertions).await, expected);

        let all = [(0, vec![4096]), (0, vec![5000]), (0, vec![4096])];
        until("alice is changed", async || describe(&client, &[]).await == all).await;
        assert_eq!(
            describe(&client, &["bob", "bob", "few"]).await,
            [(duplicate, vec![]), (not_found, vec![])]
        );
    }
    server.0.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn users_change_on_a_full_disk_and_a_deleted_first_user_stays_deleted() {
    let disk = QuotaDir::builder().quota(512 << 20).build().unwrap();
    let server = Server::start(disk.path(), "").await;
    let mode = disk.path().join("bootstrap-credentials").metadata().unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    disk.set_quota(4096).unwrap();
    assert!(std::fs::write(disk.path().join("probe"), [0; 8192]).is_err());
    assert_eq!(alter(&server.user("admin").await, &["bob"], vec![upsertion("alice")]).await, [0, 0]);
    until("the new password works", async || server.log_in("username=alice password=new").await.is_some())
        .await;
    server.0.stop().await;

    let server = Server::start(disk.path(), "").await;
    assert!(server.log_in("username=alice password=new").await.is_some());
    for old in ["username=alice password=alice", "username=bob password=bob"] {
        assert!(server.log_in(old).await.is_none(), "{old}");
    }
    server.0.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn describing_and_changing_users_need_permissions() {
    let directory = tempfile::tempdir().unwrap();
    let server = Server::start(directory.path(), AUTHORIZER).await;
    let (alice, denied) = (server.user("alice").await, ClusterAuthorizationFailed.code());
    assert_eq!(alter(&alice, &["bob"], vec![upsertion("admin")]).await, [denied; 2]);
    assert_eq!(describe(&alice, &["bob"]).await, [(denied, vec![])]);
    assert_eq!(describe(&server.user("admin").await, &["bob"]).await, [(0, vec![4096])]);
    server.0.stop().await;
}
