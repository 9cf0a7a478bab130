//! The limits of the ACL APIs.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_request_changes_at_most_ten_thousand_acls_and_all_or_none() {
    let directory = tempfile::tempdir().unwrap();
    one_node::format(directory.path());
    let (node, client) = one_node::start_with(directory.path(), &AUTHORIZER).await;
    let mut acls: Vec<_> = (0..=10_000)
        .map(|index| acl(Allow, Operation::Read, Resource::topic(&format!("t{index}"))))
        .collect();
    let too_many = ResponseError::InvalidRequest.code();
    assert_eq!(try_create(&client, acls.clone()).await, vec![too_many; acls.len()]);

    let last = acls.split_off(10_000);
    create(&client, acls).await;
    create(&client, last).await;
    assert_eq!(delete_all(&client, Allow).await, Err(too_many));
    await_acls(&client, 10_001).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_an_authorizer_no_acl_is_stored() {
    let directory = tempfile::tempdir().unwrap();
    one_node::format(directory.path());
    let (node, client) = one_node::start(directory.path()).await;
    let disabled = ResponseError::SecurityDisabled.code();
    assert_eq!(try_create(&client, vec![acl(Deny, Operation::All, Resource::CLUSTER)]).await, [disabled]);
    assert_eq!(delete_all(&client, Deny).await, Err(disabled));
    assert_eq!(client.call(describe_all()).await.unwrap().error_code, disabled);
    node.stop().await;
}
