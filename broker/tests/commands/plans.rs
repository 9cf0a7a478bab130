//! What the plans of destructive commands say, and what the commands report when they are cut short.

use kafka_protocol::messages::ApiKey;
use quotafs::fault::{Effect, Operation, Rule};
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::shell::Shell;
use super::transactions::begin;
use crate::cluster::{Cluster, until};
use crate::disk_pressure::support::*;
use crate::requests::support::Setup;

#[tokio::test(flavor = "multi_thread")]
async fn a_size_limit_deletes_what_its_plan_says_although_records_differ_in_size() {
    let cluster = start(1).await;
    let shell = Shell::new(cluster.address(1));
    shell.ok("plimsoll topic create t; seq 20000 | plimsoll topic produce t").await;
    commit(&cluster, "reader", "t", 20_000).await;
    shell.ok("seq -f %010000g 800 | plimsoll topic produce t").await;

    let loss =
        shell.json("plimsoll config set topic/t retention.bytes=2MiB --yes").await["deletion"]["loss"].take();
    let records = loss["records"].as_i64().unwrap();
    assert_eq!(
        (&loss["bound"], &loss["unread"][0]["records"]),
        (&json!("at_most"), &json!(records - 20_000))
    );
    until("retention has deleted them", async || shell.start_offset("t").await >= records).await;
    assert_eq!(shell.start_offset("t").await, records);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_config_change_names_its_side_effects_and_its_exact_undo() {
    let cluster = start(1).await;
    let shell = Shell::new(cluster.address(1));
    shell.ok("plimsoll topic create t -c retention.ms=1d; seq 10 | plimsoll topic produce t").await;
    let before = shell.json("plimsoll config get topic/t").await;

    let plan = shell.fails("plimsoll config set topic/t cleanup.policy=compact", "needs --yes").await;
    assert!(plan.contains("every record without a key") && plan.contains("at most 10 records"), "{plan}");
    let change = "cleanup.policy=compact min.compaction.lag.ms=7d retention.ms=2d";
    let undo = shell.json(&format!("plimsoll config set topic/t {change} --yes")).await["undo"].take();
    shell.fails("plimsoll config set topic/t min.compaction.lag.ms=1h", "needs --yes").await;
    let undo = undo.as_str().unwrap();
    assert_eq!(undo.matches("plimsoll").count(), 1, "one request undoes it: {undo}");
    shell.fails(&format!("{undo} --yes >/dev/full"), "To undo the change").await;
    assert_eq!(shell.json("plimsoll config get topic/t").await, before);

    shell.fails("plimsoll config unset broker/1 nonsense", "has no key nonsense").await;
    shell.fails("plimsoll config unset cluster nonsense", "have no key nonsense").await;
    shell.ok("echo 600 | plimsoll config set broker/1 --password max.connections").await;
    assert_eq!(shell.json("plimsoll config get broker/1").await["max.connections"]["value"], "600");
    shell
        .fails(
            "plimsoll acl add --principal User:a --cluster --operation all --host 10.0.0.0/99 --dry-run",
            "CIDR",
        )
        .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_stops_at_its_limit_and_at_records_of_unknown_age() {
    let cluster = start(1).await;
    let shell = Shell::new(cluster.address(1));
    shell.ok("plimsoll topic create t -c retention.ms=-1").await;
    shell.ok(r#"yes '{"timestamp_ms": -1}' | head -5 | plimsoll topic produce t --format json || [ $? = 141 ]"#).await;

    shell.fails("plimsoll topic trim t --before 2d --yes", "without a timestamp").await;
    shell
        .fails("plimsoll topic trim t --before end --max-records 4 --yes", "the loss is now 5 records")
        .await;
    shell.fails("plimsoll topic delete t --max-records 4 --yes", "the loss is now 5 records").await;
    assert_eq!(shell.start_offset("t").await, 0);
    shell.ok("plimsoll topic delete t --max-records 5 --yes").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_knows_every_brokers_defaults() {
    let mut cluster = Cluster::start_with(2, |id| {
        [settings(), vec![("log.retention.hours", (3 - id).to_string())]].concat()
    })
    .await;
    let shell = Shell::new(cluster.address(1));
    shell.ok("plimsoll topic create t --replicas 1,2 -c retention.ms=90m").await;
    shell.fails("plimsoll config unset topic/t retention.ms", "needs --yes").await;

    cluster.stop_member(2).await;
    until("broker 1 is alone in the ISR", async || {
        cluster.partition("t", 1).await.unwrap().isr_nodes.len() == 1
    })
    .await;
    let plan = shell.fails("plimsoll config unset topic/t retention.ms", "needs --yes").await;
    assert!(plan.contains("inherited value is unknown"), "{plan}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs script"]
async fn what_changes_during_a_prompt_on_a_terminal_is_neither_deleted_nor_overwritten() {
    let cluster = start(1).await;
    let shell = Shell::new(cluster.address(1));
    shell.ok("plimsoll topic create empty; plimsoll topic create t -c cleanup.policy=compact").await;
    shell.ok("echo k:v | plimsoll topic produce t --key-separator :").await;
    for (command, meanwhile, refusal) in [
        (
            "topic delete empty --max-records 0",
            "echo a | plimsoll topic produce empty",
            "the loss is now 1 record",
        ),
        (
            "topic trim t --before end --allow-compacted",
            "plimsoll config set topic/t retention.ms=30d",
            "have changed",
        ),
    ] {
        let screen = tempfile::NamedTempFile::new().unwrap();
        let screen = screen.path().display();
        let keys = format!("until grep -q y/N {screen}; do sleep 0.1; done; {meanwhile} >&2; echo y");
        shell.fails(&format!("({keys}) | script -qefc 'plimsoll {command}' {screen} >&2"), refusal).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trim_names_the_open_transaction_that_it_cuts() {
    let setup = Setup::start().await;
    let shell = Shell::new(setup.node.addresses()[0].1);
    begin(&setup, "id").await;

    assert!(shell.ok("plimsoll topic trim t --before end --dry-run").await.contains("open transaction"));
    shell.ok("plimsoll transaction abort id --yes").await;
    until("the transaction has ended", async || {
        !shell.ok("plimsoll topic trim t --before end --dry-run").await.contains("open transaction")
    })
    .await;
    setup.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trim_that_a_follower_holds_up_reports_its_deletion_and_puts_the_policy_back() {
    let session = vec![
        ("broker.session.timeout.ms", "600000".to_owned()),
        ("replica.lag.time.max.ms", "600000".to_owned()),
        ("log.dir.stall.timeout.ms", "600000".to_owned()),
    ];
    let cluster = Cluster::start_with(2, |_| [settings(), session.clone()].concat()).await;
    let shell = Shell::new(cluster.address(1));
    shell.ok("plimsoll topic create t --replicas 1,2 -c cleanup.policy=compact -c retention.ms=1d").await;
    shell.ok("seq -f %g:v 100 | plimsoll topic produce t --key-separator :").await;
    let before = shell.json("plimsoll config get topic/t").await;
    // The follower stays in the ISR, but is stuck in an append.
    disk(&cluster, 2)
        .faults()
        .add(Rule::new("hang", Effect::Hang).on([Operation::Write]).at("**/t-0/*"))
        .unwrap();
    shell.fails("echo k:v | plimsoll topic produce t --key-separator : --timeout 1s", "t-0").await;

    let plan = shell.json("plimsoll topic delete t --dry-run").await;
    assert_eq!(plan["loss"]["records"], 101, "a record beyond the high watermark counts");

    let trim = "plimsoll topic trim t --allow-compacted --yes";
    let printed = shell.fails(&format!("{trim} --before 10 --timeout 3s"), "the records are deleted").await;
    assert!(printed.contains("Trimmed 1 partition"), "{printed}");
    assert_eq!(shell.json("plimsoll config get topic/t").await, before);

    let interrupt =
        "until plimsoll config get topic/t | grep compact,delete; do sleep 0.1; done; kill $!; wait $!";
    shell.fails(&format!("{trim} --before 20 --timeout 10m & {interrupt}"), "interrupted").await;
    assert_eq!(shell.json("plimsoll config get topic/t").await, before);
    disk(&cluster, 2).faults().clear();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_names_the_writes_that_it_stops_and_the_metadata_that_it_leaves() {
    let cluster = start(2).await;
    let shell = Shell::new(cluster.address(1));
    shell.ok("plimsoll topic create strict --replicas 2 -c min.insync.replicas=2").await;
    shell.ok("plimsoll topic create lax --replicas 2").await;

    for command in ["broker drain 2", "partition move strict-0 lax-0 --replicas 1"] {
        let plan = shell.ok(&format!("plimsoll {command} --dry-run")).await;
        assert!(plan.contains("\nstrict-0: writes with acks=all stop"), "{plan}");
    }
    let directory = disk(&cluster, 1).path().display();
    let plan = shell.ok(&format!("plimsoll broker drain 1 --directory {directory} --dry-run")).await;
    assert!(plan.contains("also holds the metadata of node 1"), "{plan}");
    cluster.stop().await;
}

/// Forwards ApiVersions to `broker`, and answers no other request.
async fn relay_only_api_versions(mut client: TcpStream, broker: std::net::SocketAddr) -> std::io::Result<()> {
    let mut broker = TcpStream::connect(broker).await?;
    let read_frame = async |stream: &mut TcpStream| {
        let size = stream.read_u32().await?;
        let mut frame = [size.to_be_bytes().to_vec(), vec![0; size as usize]].concat();
        stream.read_exact(&mut frame[4..]).await.map(|_| frame)
    };
    loop {
        let request = read_frame(&mut client).await?;
        if request[4..6] == (ApiKey::ApiVersions as i16).to_be_bytes() {
            broker.write_all(&request).await?;
            client.write_all(&read_frame(&mut broker).await?).await?;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_command_gives_up_on_a_silent_broker() {
    let cluster = start(1).await;
    let (listener, broker) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), cluster.address(1));
    let shell = Shell::new(listener.local_addr().unwrap());
    let accepting = tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(relay_only_api_versions(client, broker));
        }
    });

    for command in [
        "status",
        "log-dirs",
        "log-dirs --advise",
        "log-dirs --restore",
        "hold",
        "hold all",
        "rebuild-topics",
        "free",
    ] {
        shell.fails(&format!("plimsoll {command} --timeout 500ms"), "no response from").await;
    }
    accepting.abort();
    cluster.stop().await;
}
