//! `plimsoll topic` and `plimsoll config`

use serde_json::json;

use super::shell::{Shell, column};
use crate::disk_pressure::support::{commit, start};

#[tokio::test(flavor = "multi_thread")]
async fn topics_are_created_grown_and_deleted_by_their_exact_names() {
    let cluster = start(1).await;
    let shell = Shell::new(cluster.address(1));
    shell.ok("plimsoll topic create --dry-run planned").await;
    shell.ok("plimsoll topic create -p 2 -c retention.ms=2h -- a.b a-b -dash").await;
    let created = shell.fails("plimsoll topic create a.b new", "TOPIC_ALREADY_EXISTS").await;
    assert!(created.contains("Created topic new"), "{created}");
    shell.ok("plimsoll topic create a.b --if-not-exists").await;
    shell.fails("plimsoll topic create wide -r 2", "INVALID_REPLICATION_FACTOR").await;

    shell
        .ok("plimsoll topic add-partitions a.b --count 1; plimsoll topic add-partitions a.b --total 3")
        .await;
    shell.fails("plimsoll topic add-partitions a.b --total 2", "none can be removed").await;
    shell.ok("seq 10 | plimsoll topic produce a.b -p 0").await;
    let described = shell.json("plimsoll topic describe a.b").await;
    assert_eq!(described["configs"], json!({"retention.ms": "7200000"}));
    assert_eq!(column(&described["partitions"], "end_offset"), json!([10, 0, 0]));
    assert_eq!(shell.json("plimsoll topic list --by-size").await[0]["topic"], "a.b");

    commit(&cluster, "reader", "a.b", 4).await;
    let preview = shell.json("plimsoll topic delete a.b --dry-run").await;
    assert_eq!(preview["loss"]["unread"], json!([{"group": "reader", "topic": "a.b", "records": 6}]));
    shell.fails("echo yes | plimsoll topic delete a.b", "needs --yes").await;
    shell.fails("plimsoll topic delete --yes a-b missing", "topic missing: no such topic").await;
    shell.fails("plimsoll topic delete --yes __consumer_offsets", "is internal").await;
    shell.ok("plimsoll topic delete --yes --if-exists -- a.b -dash missing").await;
    assert_eq!(column(&shell.json("plimsoll topic list").await, "topic"), json!(["a-b", "new"]));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_is_trimmed_by_offset_by_time_and_up_to_its_slowest_group() {
    let cluster = start(1).await;
    let shell = Shell::new(cluster.address(1));
    shell.ok("plimsoll topic create t -c retention.ms=-1; plimsoll topic create compacted -c cleanup.policy=compact").await;
    shell
        .ok(r#"seq -f '{"timestamp_ms": 1000000%03g000}' 0 99 | plimsoll topic produce t --format json"#)
        .await;
    let trim = async |options: &str| {
        shell.json(&format!("plimsoll topic trim t {options}")).await;
        shell.json("plimsoll topic describe t").await["partitions"][0]["start_offset"].as_i64().unwrap()
    };

    shell.fails("plimsoll topic trim t --consumed --yes", "no group reads topic t").await;
    shell.fails("plimsoll topic trim t --before 101 --yes", "beyond the end, which is 100").await;
    shell.fails("plimsoll topic trim t --offsets 0=101 --yes", "ends at offset 100").await;
    shell.fails("plimsoll topic trim t --offsets 1=5 --yes", "no partition 1").await;
    shell.fails("plimsoll topic trim t --before end", "needs --yes").await;
    shell.fails("plimsoll topic trim compacted --before end --yes", "only compacted").await;
    assert_eq!(trim("--before end --dry-run").await, 0);
    assert_eq!(trim("--before 2001-09-09 --yes").await, 0);
    assert_eq!(trim("--offsets 0=5 --yes").await, 5);
    assert_eq!(trim("--before 2001-09-09T01:46:50Z --yes").await, 10);

    commit(&cluster, "slow", "t", 20).await;
    commit(&cluster, "fast", "t", 30).await;
    assert_eq!(trim("--consumed --yes").await, 20);
    shell
        .fails("plimsoll topic trim t --consumed --group typo --yes", "group typo has no known offsets")
        .await;
    assert_eq!(trim("--consumed --group fast --yes").await, 30);
    assert_eq!(trim("--before end --yes").await, 100);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_config_that_deletes_more_needs_agreement() {
    let cluster = start(1).await;
    let shell = Shell::new(cluster.address(1));
    let value = async |resource: &str, key: &str| {
        shell.json(&format!("plimsoll config get {resource} {key}")).await[key]["value"].take()
    };
    shell.ok("plimsoll topic create t; seq 10 | plimsoll topic produce t").await;
    commit(&cluster, "reader", "t", 4).await;

    shell.ok("plimsoll config set topic/t retention.ms=30d segment.bytes=2MiB").await;
    assert_eq!(value("topic/t", "segment.bytes").await, "2097152");
    for command in [
        "set topic/t retention.ms=29d",
        "unset topic/t retention.ms",
        "set topic/t cleanup.policy+=compact",
        "set cluster log.retention.bytes=1GiB",
        "set broker/1 log.retention.bytes=1GiB",
    ] {
        shell.fails(&format!("plimsoll config {command}"), "needs --yes").await;
    }
    let preview = shell.json("plimsoll config set topic/t retention.bytes=0 --dry-run").await;
    assert_eq!(
        preview["deletion"]["loss"]["unread"],
        json!([{"group": "reader", "topic": "t", "records": 6}])
    );
    assert_eq!(value("topic/t", "retention.bytes").await, "-1");

    shell.ok("plimsoll config unset topic/t retention.ms --yes; plimsoll config set cluster log.retention.ms=8d").await;
    assert_eq!(shell.json("plimsoll config get topic/t").await["retention.ms"]["source"], "cluster");
    shell.ok("plimsoll config set broker/1 max.connections=500").await;
    assert_eq!(value("broker/1", "max.connections").await, "500");
    shell.ok("plimsoll config set group/g share.auto.offset.reset=earliest").await;
    assert_eq!(value("group/g", "share.auto.offset.reset").await, "earliest");

    shell.fails("plimsoll config set topic/t no.such.key=1", "INVALID_CONFIG").await;
    shell.fails("plimsoll config get topic/t no.such.key", "no such key in topic t").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs script"]
async fn questions_are_asked_and_records_are_escaped_on_a_terminal() {
    let cluster = start(1).await;
    let shell = Shell::new(cluster.address(1));
    shell.ok(r"plimsoll topic create t; printf '\033[2J\377\n' | plimsoll topic produce t").await;
    let (_, shown) = shell.on_terminal("plimsoll topic consume t", "").await;
    assert_eq!(shown.trim_end(), r"\u{1b}[2J\xff");

    let (is_done, shown) = shell.on_terminal("plimsoll topic delete t", "\n").await;
    assert!(
        !is_done && shown.contains("removes 1 record,") && shown.contains("nothing was changed"),
        "{shown}"
    );
    let (is_done, shown) = shell.on_terminal("plimsoll topic delete t", "y\n").await;
    assert!(is_done && shown.contains("Deleted topic t."), "{shown}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bash_completes_the_verbs_of_a_noun() {
    let script = r#"source <(plimsoll completions bash); COMP_WORDS=(plimsoll topic tr); COMP_CWORD=2
        _plimsoll plimsoll tr topic; echo "${COMPREPLY[@]}""#;
    assert_eq!(Shell::new("").ok(&format!("set +eu; {script}")).await, "trim\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retention_is_compared_with_that_of_each_broker() {
    let cluster = start(2).await;
    let shell = Shell::new(cluster.address(1));
    shell.ok("plimsoll topic create t --replicas 2; plimsoll config set broker/2 log.retention.ms=90d").await;
    for resource in ["broker/2 log.retention.ms", "topic/t retention.ms"] {
        shell.fails(&format!("plimsoll config set {resource}=30d"), "needs --yes").await;
        shell.ok(&format!("plimsoll config set {resource}=90d")).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_is_replaced_while_the_question_is_open_is_not_trimmed() {
    let cluster = start(1).await;
    let shell = Shell::new(cluster.address(1));
    let fill = "plimsoll topic create t; seq 10 | plimsoll topic produce t";
    shell.ok(fill).await;
    let shown = shell
        .ok(&format!(
            "coproc script --quiet --command 'plimsoll topic trim t --before end' /dev/null
             exec 3<&${{COPROC[0]}} 4>&${{COPROC[1]}}
             read -r -d '?' <&3; plimsoll topic delete t --yes; {fill}; echo y >&4; cat <&3"
        ))
        .await;
    assert!(shown.contains("deleted and created again"), "{shown}");
    shell.ok("cmp <(plimsoll topic consume t) <(seq 10)").await;
    cluster.stop().await;
}
