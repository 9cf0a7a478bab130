//! Tests that commands guard against mistaken arguments and offsets that would have unintended effects.

use super::shell::Shell;
use crate::disk_pressure::support::{ALL_BROKERS, commit, start};

#[tokio::test(flavor = "multi_thread")]
async fn likely_mistakes_are_refused_and_delete_nothing() {
    let cluster = start(1).await;
    let shell = Shell::new(cluster.address(1));
    shell.ok("plimsoll topic create t; seq 10 | plimsoll topic produce t").await;
    for (command, cause) in [
        ("topic trim t --offsets 0=2,0=9 --yes", "names a partition twice"),
        ("topic trim t --before 2262-01-01 --yes", "in the future"),
        ("config unset topic/t retention.mss", "no key retention.mss"),
        ("config set cluster log.cleanup.policy+=compact --yes", "set its whole list"),
        ("user add User:alice", "without User:"),
        ("acl add --principal User:a --deny --topic '*' --prefixed --operation all", "no wildcard"),
    ] {
        shell.fails(&format!("plimsoll {command}"), cause).await;
    }

    commit(&cluster, "past the end", "t", 5000).await;
    shell.ok("plimsoll topic trim t --consumed --yes").await;
    assert_eq!(shell.json("plimsoll topic delete t --dry-run").await["loss"]["unread"][0]["records"], 10);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_is_changed_from_the_inherited_one() {
    let cluster = start(1).await;
    let shell = Shell::new(cluster.address(1));
    cluster.configure(ALL_BROKERS, "log.cleanup.policy", "compact").await;
    shell.ok("plimsoll topic create t; plimsoll config set topic/t cleanup.policy+=compact").await;
    let policy = shell.ok("plimsoll config get topic/t cleanup.policy").await;
    assert!(policy.contains("compact") && !policy.contains("delete"), "{policy}");
    cluster.stop().await;
}
