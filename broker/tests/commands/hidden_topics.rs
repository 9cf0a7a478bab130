//! Commands that need every topic, run by a user from whom an ACL hides one.

use serde_json::json;

use super::shell::Shell;
use crate::cluster::{Cluster, until};
use crate::disk_pressure::support::{authorizer, commit, saturate, settings, write};

#[tokio::test(flavor = "multi_thread")]
async fn no_command_takes_a_filtered_listing_for_a_complete_one() {
    let mut cluster = Cluster::start_with(2, |_| [settings(), authorizer()].concat()).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "payroll", &[2], 2).await;
    write(&cluster, "shop", &[2], 0).await;
    assert_eq!(shell.json("plimsoll status").await["partitions"]["hidden"], json!([]));
    shell.ok("plimsoll acl add --principal User:other --operation all --topic pay --prefixed").await;

    assert_eq!(shell.json("plimsoll status").await["healthy"], false);
    assert!(shell.ok("plimsoll status").await.contains("ACLs may hide others"));
    for command in [
        "broker list",
        "rebalance --dry-run",
        "partition elect --all",
        "broker drain 2 --dry-run",
        "transaction list",
    ] {
        shell.fails(&format!("plimsoll {command}"), "topic payroll: hidden").await;
    }
    let preview = shell.json("plimsoll config set cluster log.retention.ms=1 --dry-run").await;
    assert_eq!(preview["deletion"]["loss"]["bound"], "unknown");

    saturate(&cluster, 2, "shop").await;
    let listed = shell.ok("plimsoll free --dry-run").await;
    assert!(listed.contains("ACLs hide from this user") && !listed.contains("payroll"), "{listed}");
    cluster.member(2).enlarge();

    let printed = shell.fails("plimsoll broker drain 2 --yes", "topic payroll: hidden").await;
    assert!(!printed.contains("has no replica"), "{printed}");
    assert_eq!(shell.json("plimsoll topic describe shop").await["partitions"][0]["replicas"], json!([1]));
    cluster.stop_member(2).await;
    until("the removal is refused", async || {
        let output = shell.run("plimsoll broker remove 2 --yes").await;
        assert!(!output.status.success());
        String::from_utf8_lossy(&output.stderr).contains("may have the only copy")
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_fails_for_a_user_who_may_only_describe() {
    let cluster = Cluster::start_with(1, |_| [settings(), authorizer()].concat()).await;
    let shell = Shell::new(cluster.address(1));
    write(&cluster, "t", &[1], 1).await;
    commit(&cluster, "g", "t", 1).await;
    let commands = [
        "topic delete t",
        "topic trim t --before 1",
        "group reset g --to start",
        "group delete g",
        "group delete-offsets g --topic t",
        "acl add --principal User:a --cluster --operation all",
        "rebalance",
    ];
    for command in commands {
        shell.ok(&format!("plimsoll {command} --dry-run")).await;
    }
    assert_eq!(shell.json("plimsoll group describe g").await["may_hide_topics"], false);

    shell.ok("plimsoll acl add --principal User:other --operation all --topic secret").await;
    for resource in ["--topic t", "--group g", "--cluster"] {
        shell
            .ok(&format!("plimsoll acl add --principal User:ANONYMOUS --operation describe {resource}"))
            .await;
    }
    for command in commands {
        shell.fails(&format!("plimsoll {command} --dry-run"), "the command would fail").await;
    }
    assert_eq!(shell.json("plimsoll group describe g").await["may_hide_topics"], true);
    cluster.stop().await;
}
