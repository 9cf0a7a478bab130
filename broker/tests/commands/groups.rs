//! `plimsoll group`

use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use serde_json::json;

use super::shell::{Shell, column};
use crate::cluster::{Cluster, until};
use crate::disk_pressure::support::{commit, saturate, start, write};

#[tokio::test(flavor = "multi_thread")]
async fn a_group_is_described_reset_and_deleted_whatever_its_name() {
    let cluster = start(1).await;
    let shell = Shell::new(cluster.address(1));
    shell.ok("plimsoll topic create t; seq 100 | plimsoll topic produce t").await;
    commit(&cluster, "a\n\u{1b}[2J", "t", 40).await;
    let group = r"$'a\n\e[2J'";

    let listed = shell.ok("plimsoll group list").await;
    assert_eq!(
        Vec::from_iter(listed.lines().last().unwrap().split_whitespace()),
        [r"a\n\u{1b}[2J", "classic", "Empty", "60", "t"]
    );
    let reset = async |options: &str| {
        let printed = shell.ok(&format!("plimsoll group reset {group} {options}")).await;
        assert!(!printed.contains('\u{1b}'), "{printed}");
        shell.json(&format!("plimsoll group describe {group}")).await["partitions"][0]["offset"]
            .as_i64()
            .unwrap()
    };
    shell.fails(&format!("plimsoll group reset {group} --to end"), "needs --yes").await;
    assert_eq!(reset("--to end --dry-run").await, 40);
    assert_eq!(reset("--shift -15 --yes").await, 25);
    shell.fails(&format!("plimsoll group reset {group} --to 1896112800000 --yes"), "beyond the end").await;
    assert!(
        shell
            .ok(&format!("plimsoll group reset {group} --shift 99 --dry-run"))
            .await
            .contains("goes to the end")
    );
    assert_eq!(reset("--to @0 --yes").await, 0);
    assert_eq!(reset("--to end --yes").await, 100);
    assert_eq!(reset("--to 1h --yes").await, 0);

    shell.fails("plimsoll group reset new --to start --yes", "no such group").await;
    shell.ok("plimsoll group reset new --topic t --to end --yes").await;
    shell
        .fails(&format!("plimsoll group delete --yes {group} missing"), "group missing: no such group")
        .await;
    shell.ok(&format!("plimsoll group delete --yes {group}")).await;
    assert_eq!(column(&shell.json("plimsoll group list").await, "group"), json!(["new"]));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_are_saved_deleted_by_topic_and_restored() {
    let cluster = start(1).await;
    let shell = Shell::new(cluster.address(1));
    shell
        .ok("plimsoll topic create t u; for topic in t u; do seq 100 | plimsoll topic produce $topic; done")
        .await;
    commit(&cluster, "g", "t", 40).await;
    commit(&cluster, "g", "u", 7).await;
    let offsets = async |group: &str| {
        column(&shell.json(&format!("plimsoll group describe {group}")).await["partitions"], "offset")
    };
    let file = tempfile::NamedTempFile::new().unwrap();
    let saved = file.path().display();
    shell.ok(&format!("plimsoll group describe g --json >{saved}")).await;

    shell.fails("plimsoll group delete-offsets g --topic t", "needs --yes").await;
    shell.ok("plimsoll group delete-offsets g --topic t --yes").await;
    assert_eq!(offsets("g").await, json!([7]));
    shell.ok(&format!("plimsoll group reset g --from-file {saved} --yes")).await;
    assert_eq!(offsets("g").await, json!([40, 7]));

    shell
        .ok("plimsoll group reset copy --from-file <(printf 't,0,5\\r\\nu,0,6\\r\\n') --topic u --yes")
        .await;
    assert_eq!(offsets("copy").await, json!([6]));
    shell
        .fails("plimsoll group reset g --from-file <(echo t,0,1; echo u,0,101) --yes", "beyond the end")
        .await;
    assert_eq!(offsets("g").await, json!([40, 7]));
    cluster.stop().await;
}

/// Joins the consumer group `live`, and waits until the new member is assigned topic `t`'s partition.
async fn join(cluster: &Cluster) {
    let client = cluster.client(1).await;
    let mut request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(crate::one_node::text("live"))
        .with_member_id("member".into())
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![crate::one_node::text("t")]))
        .with_topic_partitions(Some(Vec::new()));
    until("the member has a partition", async || {
        let response = client.call(request.clone()).await.unwrap();
        request.member_epoch = response.member_epoch;
        response.assignment.is_some_and(|assignment| !assignment.topic_partitions.is_empty())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_with_members_is_not_changed_and_counts_as_a_reader_before_it_commits() {
    let cluster = start(1).await;
    let shell = Shell::new(cluster.address(1));
    shell.ok("plimsoll topic create t; seq 10 | plimsoll topic produce t").await;
    commit(&cluster, "done", "t", 10).await;
    join(&cluster).await;

    let described = shell.json("plimsoll group describe live").await;
    assert_eq!(described["type"], "consumer");
    assert_eq!(described["partitions"][0]["members"], json!(["member"]));
    shell.fails("plimsoll group reset live -t t --to end --dry-run", "has members").await;
    shell.fails("plimsoll group delete live --yes", "has members").await;
    shell.fails("plimsoll group delete-offsets live -t t --yes", "has no offsets in topic t").await;
    for options in ["--consumed", "--consumed --offsets 0=5"] {
        assert_eq!(
            shell.ok(&format!("plimsoll topic trim t {options} --yes")).await,
            "No records to delete.\n"
        );
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_advice_counts_a_group_that_has_not_committed_as_a_reader() {
    let cluster = start(1).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[1], 8).await;
    commit(&cluster, "done", "t", 32).await;
    join(&cluster).await;
    saturate(&cluster, 1, "t").await;

    let advice = shell.json("plimsoll log-dirs --advise").await;
    let options = advice["directories"][0]["options"].as_array().unwrap();
    assert!(options.iter().all(|option| option["risk"] != "consumed_records"), "{advice}");
    assert!(options.iter().any(|option| option["unread"][0]["group"] == "live"), "{advice}");
    cluster.stop().await;
}
