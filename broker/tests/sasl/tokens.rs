//! The delegation token APIs.

use bytes::Bytes;
use kafka_protocol::ResponseError::*;
use kafka_protocol::messages::create_delegation_token_request::CreatableRenewers;
use kafka_protocol::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use kafka_protocol::messages::*;
use security::sasl::TokenSettings;
use wire::client::Client;

use super::server::{AUTHORIZER, Server, until};

const ENABLED: &str = "delegation.token.secret.key=secret\n";
const DAY_MS: i64 = 86_400_000;

fn creation(owner: Option<&'static str>, renewers: &[&'static str]) -> CreateDelegationTokenRequest {
    let renewers = renewers.iter().map(|renewer| {
        let (kind, name) = renewer.split_once(':').unwrap();
        CreatableRenewers::default().with_principal_type(kind.into()).with_principal_name(name.into())
    });
    CreateDelegationTokenRequest::default()
        .with_owner_principal_type(Some("User".into()))
        .with_owner_principal_name(owner.map(Into::into))
        .with_renewers(renewers.collect())
}

async fn renew(client: &Client, hmac: &Bytes) -> (i16, i64) {
    let response = client.call(RenewDelegationTokenRequest::default().with_hmac(hmac.clone())).await.unwrap();
    (response.error_code, response.expiry_timestamp_ms)
}

async fn expire(client: &Client, hmac: &Bytes, period_ms: i64) -> i16 {
    let request =
        ExpireDelegationTokenRequest::default().with_hmac(hmac.clone()).with_expiry_time_period_ms(period_ms);
    client.call(request).await.unwrap().error_code
}

/// Sends DescribeDelegationToken and returns the owners of the tokens, sorted.
async fn owners(client: &Client, of: Option<&'static str>) -> Vec<String> {
    let owner = |name: &'static str| {
        DescribeDelegationTokenOwner::default()
            .with_principal_type("User".into())
            .with_principal_name(name.into())
    };
    let request = DescribeDelegationTokenRequest::default().with_owners(of.map(|name| vec![owner(name)]));
    let tokens = client.call(request).await.unwrap().tokens;
    let mut owners: Vec<_> = tokens.iter().map(|token| token.principal_name.to_string()).collect();
    owners.sort();
    owners
}

#[tokio::test(flavor = "multi_thread")]
async fn owners_renewers_and_requesters_have_their_own_rights() {
    let directory = tempfile::tempdir().unwrap();
    let server = Server::start(directory.path(), &format!("{ENABLED}{AUTHORIZER}")).await;
    let (admin, alice, bob) =
        (server.user("admin").await, server.user("alice").await, server.user("bob").await);
    let refusal =
        async |request| alice.call::<CreateDelegationTokenRequest>(request).await.unwrap().error_code;
    assert_eq!(refusal(creation(Some("bob"), &[])).await, DelegationTokenAuthorizationFailed.code());
    assert_eq!(refusal(creation(None, &["Group:all"])).await, InvalidPrincipalType.code());

    let own = alice.call_at(CreateDelegationTokenRequest::default(), 1).await.unwrap();
    assert_eq!(
        [own.expiry_timestamp_ms, own.max_timestamp_ms],
        [1, 7].map(|days| own.issue_timestamp_ms + days * DAY_MS)
    );
    let carols =
        admin.call(creation(Some("carol"), &["User:bob"]).with_max_lifetime_ms(DAY_MS / 2)).await.unwrap();
    assert_eq!((&*carols.principal_name, &*carols.token_requester_principal_name), ("carol", "admin"));
    until("both tokens are listed", async || owners(&admin, None).await == ["alice", "carol"]).await;
    assert_eq!(owners(&admin, Some("bob")).await, ["carol"]);
    assert_eq!(owners(&alice, None).await, ["alice"]);
    assert_eq!(owners(&bob, None).await, ["carol"]);
    assert_eq!(owners(&bob, Some("alice")).await, [""; 0]);

    assert_eq!(renew(&bob, &carols.hmac).await, (0, carols.max_timestamp_ms));
    assert_eq!(renew(&admin, &carols.hmac).await.0, DelegationTokenOwnerMismatch.code());
    assert_eq!(expire(&bob, &own.hmac, -1).await, DelegationTokenOwnerMismatch.code());
    assert_eq!(expire(&alice, &own.hmac, 0).await, 0);
    until("the token has expired", async || expire(&alice, &own.hmac, 0).await != 0).await;
    assert_eq!(renew(&alice, &own.hmac).await.0, DelegationTokenExpired.code());
    assert_eq!(expire(&alice, &own.hmac, -1).await, 0);
    assert_eq!(renew(&alice, &own.hmac).await.0, DelegationTokenNotFound.code());
    server.0.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_logs_in_until_it_is_removed_and_cannot_prolong_itself() {
    let directory = tempfile::tempdir().unwrap();
    let settings = format!("{ENABLED}delegation.token.expiry.check.interval.ms=50");
    let server = Server::start(directory.path(), &settings).await;
    let alice = server.user("alice").await;
    let token = alice.call(creation(None, &[])).await.unwrap();
    let key = TokenSettings::read(&wire::properties::parse(ENABLED.as_bytes())).unwrap().key.unwrap();
    assert_eq!(token.hmac, key.hmac(&token.token_id));
    let options = format!(
        "username='{}' password='{}' tokenauth=true",
        token.token_id,
        key.password(&token.token_id).expose()
    );
    until("the token logs in", async || server.log_in(&options).await.is_some()).await;
    let by_token = server.log_in(&options).await.unwrap();
    for client in [by_token, server.connect("PLAINTEXT").await, server.connect("CONTROLLER").await] {
        let codes = [
            client.call(creation(None, &[])).await.unwrap().error_code,
            client.call(DescribeDelegationTokenRequest::default()).await.unwrap().error_code,
            renew(&client, &token.hmac).await.0,
            expire(&client, &token.hmac, DAY_MS).await,
        ];
        assert_eq!(codes, [DelegationTokenRequestNotAllowed.code(); 4]);
    }
    assert_eq!(expire(&alice, &token.hmac, 0).await, 0);
    until("the token is removed", async || owners(&alice, None).await.is_empty()).await;
    assert!(server.log_in(&options).await.is_none());
    server.0.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_need_a_secret_key() {
    let directory = tempfile::tempdir().unwrap();
    let server = Server::start(directory.path(), "").await;
    let response = server.user("alice").await.call(creation(None, &[])).await.unwrap();
    assert_eq!(response.error_code, DelegationTokenAuthDisabled.code());
    server.0.stop().await;
}
