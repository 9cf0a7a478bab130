//! `plimsoll transaction`

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{AddPartitionsToTxnRequest, DeleteTopicsRequest};
use serde_json::json;

use super::shell::{Shell, column};
use crate::cluster::until;
use crate::one_node::{locate, text};
use crate::requests::support::{Setup, request, transactional};

/// Begins a transaction, and writes one record to `t`.
pub(super) async fn begin(setup: &Setup, id: &'static str) {
    locate(&setup.client, 1, id).await;
    let producer = setup.init(id).await;
    let topic = AddPartitionsToTxnTopic::default().with_name(text("t")).with_partitions(vec![0]);
    let add = AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(text(id))
        .with_v3_and_below_producer_id(producer.0.into())
        .with_v3_and_below_producer_epoch(producer.1)
        .with_v3_and_below_topics(vec![topic]);
    setup.client.call_at(add, 3).await.unwrap();
    assert_eq!(setup.produce_errors(request(Some(id), "t", [transactional(producer, 0)]), 11).await, [None]);
}

#[tokio::test(flavor = "multi_thread")]
async fn open_and_hanging_transactions_are_listed_and_aborted() {
    let setup = Setup::start().await;
    let shell = Shell::new(setup.node.addresses()[0].1);
    begin(&setup, "lost").await;
    let state = DeleteTopicState::default().with_name(Some(text("__transaction_state")));
    let delete = DeleteTopicsRequest::default().with_topics(vec![state]).with_timeout_ms(30_000);
    assert_eq!(setup.client.call(delete).await.unwrap().responses[0].error_code, 0);
    until("the coordinator has lost its state", async || {
        shell.ok("plimsoll transaction list").await.contains("Hanging")
    })
    .await;
    begin(&setup, "id").await;
    shell.ok("echo after | plimsoll topic produce t").await;

    let listed = shell.json("plimsoll transaction list").await;
    assert_eq!(column(&listed, "state"), json!(["Hanging", "Ongoing"]));
    assert_eq!(shell.ok("plimsoll topic consume t").await, "value\n");
    assert_eq!(shell.ok("plimsoll topic consume t --read-uncommitted").await.lines().count(), 4);

    shell.fails("plimsoll transaction abort id", "needs --yes").await;
    shell.fails("plimsoll transaction abort missing --yes", "no such transactional id").await;
    shell
        .fails("plimsoll transaction abort --partition t-0 --start-offset 0 --yes", "no open transaction")
        .await;
    let aborted = shell.json("plimsoll transaction abort --partition t-0 --start-offset 2 --yes").await;
    assert_eq!(aborted["transactional_id"], "id", "a transaction that a coordinator knows is aborted there");
    shell.fails("plimsoll transaction abort id --yes", "no transaction to abort").await;

    let hanging = shell.ok("plimsoll transaction list --hanging").await;
    shell.ok(&format!("{} --yes", hanging.lines().last().unwrap())).await;
    assert_eq!(shell.json("plimsoll transaction list").await, json!([]));
    assert_eq!(shell.ok("plimsoll topic consume t").await, "value\nafter\n");
    setup.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hidden_transaction_with_old_timestamps_is_aborted_only_by_force() {
    let setup = Setup::start_with(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ])
    .await;
    let shell = Shell::new(setup.node.addresses()[0].1);
    // The transaction's record has a timestamp in 1970, so it is old enough to look like a hanging transaction.
    begin(&setup, "id").await;
    shell.ok("plimsoll acl add --principal User:other --operation write --transactional-id id").await;
    until("the ACL hides the id", async || !shell.ok("plimsoll transaction list").await.contains("Ongoing"))
        .await;
    assert_eq!(column(&shell.json("plimsoll transaction list").await, "state"), json!(["Unknown"]));

    let listed = shell.ok("plimsoll transaction list --hanging").await;
    let abort = listed.lines().last().unwrap();
    shell.fails(&format!("{abort} --yes"), "needs --force: ACLs may hide").await;
    shell.ok(&format!("{abort} --yes --force")).await;
    assert_eq!(shell.json("plimsoll transaction list").await, json!([]));
    setup.node.stop().await;
}
