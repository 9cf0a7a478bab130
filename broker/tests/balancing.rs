//! `plimsoll rebalance` and `plimsoll broker drain`. `system-tests/compat/rebalance` runs them under load.

use std::process::Stdio;

use quotafs::fault::{Effect, Operation, Rule};
use serde_json::Value;
use storage::MetaProperties;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command};
use wire::ids::{BrokerId, DirectoryId};

use crate::cluster::{Cluster, until};
use crate::commands::shell::Shell;
use crate::disk_pressure::support::authorizer;

const TOPICS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
const RECORD_BYTES: usize = 100_000;

fn spawn(cluster: &Cluster, arguments: &str) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_plimsoll"));
    command.args(arguments.split(' ')).env("PLIMSOLL_BROKER", cluster.address(1).to_string());
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap()
}

/// Waits for the command to exit. Returns its stdout on success, or all its output on failure.
async fn finish(child: Child) -> Result<String, String> {
    let output = child.wait_with_output().await.unwrap();
    let stdout = String::from_utf8(output.stdout).unwrap();
    if output.status.success() {
        Ok(stdout)
    } else {
        Err(stdout + &String::from_utf8(output.stderr).unwrap())
    }
}

async fn run(cluster: &Cluster, arguments: &str) -> Result<String, String> {
    finish(spawn(cluster, arguments)).await
}

async fn json(cluster: &Cluster, arguments: &str) -> Value {
    serde_json::from_str(&run(cluster, &format!("{arguments} --json")).await.unwrap()).unwrap()
}

async fn refusal(cluster: &Cluster, arguments: &str, expected: &str) {
    let output = run(cluster, arguments).await.unwrap_err();
    assert!(output.contains(expected), "{output}");
}

/// Creates the topics with `records` records each.
async fn fill(cluster: &Cluster, topics: &[&str], replicas: &[i32], records: usize) {
    for topic in topics {
        cluster.create_topic_on(topic, replicas).await;
        for key in 0..records {
            cluster.produce_until_accepted(topic, &key.to_string(), RECORD_BYTES).await;
        }
    }
}

async fn check_records(cluster: &Cluster, topics: &[&str], records: usize) {
    for topic in topics {
        assert_eq!(cluster.read_all(topic).await, Vec::from_iter((0..records).map(|key| key.to_string())));
    }
}

async fn replicas(cluster: &Cluster, topic: &str) -> Vec<i32> {
    cluster.partition(topic, 1).await.unwrap().replica_nodes.iter().map(|id| id.0).collect()
}

/// The value of a field of each broker in `plimsoll broker list`.
async fn of_brokers(cluster: &Cluster, field: &str) -> Vec<u64> {
    let brokers = json(cluster, "broker list").await;
    brokers.as_array().unwrap().iter().map(|broker| broker[field].as_u64().unwrap_or(0)).collect()
}

async fn check_no_throttle(cluster: &Cluster, resources: &str) {
    for resource in resources.split(',') {
        let configs = run(cluster, &format!("config get {resource}")).await.unwrap();
        assert!(!configs.contains("throttled") && !configs.contains("per.second"), "{resource}: {configs}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_rebalance_is_resumed_and_a_broker_is_drained() {
    let mut cluster = Cluster::start(3).await;
    fill(&cluster, &TOPICS, &[1, 2], 3).await;

    let plan = json(&cluster, "rebalance --dry-run").await;
    assert_eq!(plan["directories"][2]["replicas"], serde_json::json!({"before": 0, "after": 4}));
    refusal(&cluster, "rebalance", "needs --yes").await;
    assert_eq!(of_brokers(&cluster, "replicas").await, [6, 6, 0]);

    // Throttle the reassignments so that they are still running when the command is killed.
    let mut killed = spawn(&cluster, "rebalance --yes --throttle 1KiB");
    until("a move begins", async || of_brokers(&cluster, "replicas").await[2] > 0).await;
    killed.kill().await.unwrap();
    let configs = run(&cluster, "config get broker/3").await.unwrap();
    assert!(configs.contains("follower.replication.throttled.rate"), "{configs}");

    assert_eq!(json(&cluster, "rebalance --yes").await["is_done"], true);
    assert_eq!(of_brokers(&cluster, "replicas").await, [4, 4, 4]);
    until("the leaders are even", async || of_brokers(&cluster, "leaders").await == [2, 2, 2]).await;
    check_no_throttle(&cluster, "broker/1,broker/2,broker/3,topic/a,topic/b,topic/e,topic/f").await;

    // Set a replication throttle as an operator would. The drain applies its own throttle, and must restore this
    // value afterwards.
    cluster.configure((4, "1"), "leader.replication.throttled.rate", "77777777").await;
    run(&cluster, "broker drain 2 --yes").await.unwrap();
    assert_eq!(of_brokers(&cluster, "replicas").await, [6, 0, 6]);
    assert!(run(&cluster, "config get broker/1").await.unwrap().contains("77777777"));
    assert_eq!(
        json(&cluster, "rebalance --dry-run").await["copied_bytes"],
        0,
        "a drained broker stays empty"
    );

    cluster.stop_member(2).await;
    run(&cluster, "broker remove 2 --yes").await.unwrap();
    check_records(&cluster, &TOPICS, 3).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_keeps_racks_and_holds_and_replaces_a_dead_broker() {
    let rack = |id: i32| vec![("broker.rack", if id == 2 { "b" } else { "a" }.to_owned())];
    let mut cluster = Cluster::start_with(3, rack).await;
    fill(&cluster, &["a"], &[1, 2], 1).await;
    cluster.stop_member(2).await;

    refusal(&cluster, "broker drain 9 --yes", "no broker 9; it has 1,2,3").await;
    refusal(&cluster, "broker drain 1 --directory /none --yes", "no log directory /none").await;
    refusal(&cluster, "broker drain 2 --yes", "a-0: it would be in fewer racks").await;
    let drain = "broker drain 2 --yes --allow-fewer-racks";
    for (hold, expected) in [("reassignment", "reassignments are paused"), ("placement:3", "add a broker")] {
        run(&cluster, &format!("hold {hold} --broker {}", cluster.address(1))).await.unwrap();
        until("the hold applies", async || run(&cluster, "config get cluster").await.unwrap().contains(hold))
            .await;
        refusal(&cluster, drain, expected).await;
    }
    assert_eq!(replicas(&cluster, "a").await, [1, 2]);

    run(&cluster, "config unset cluster movements.held").await.unwrap();
    run(&cluster, drain).await.unwrap();
    assert_eq!(replicas(&cluster, "a").await, [1, 3]);
    check_records(&cluster, &["a"], 1).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_is_cancelled_when_its_target_reaches_the_low_watermark() {
    let mut cluster = Cluster::start(2).await;
    fill(&cluster, &["a"], &[1], 30).await;

    let drain = spawn(&cluster, "broker drain 1 --yes --throttle 1KiB");
    until("the move begins", async || replicas(&cluster, "a").await.len() == 2).await;
    let other_file = std::fs::File::create(cluster.member(2).disk.path().join("other")).unwrap();
    tokio::task::spawn_blocking(move || std::io::Write::write_all(&mut &other_file, &vec![1; 20 << 20]))
        .await
        .unwrap()
        .unwrap();
    // Leave an eighth of the disk free, which puts its usage between the low and high disk watermarks.
    let used_bytes = cluster.member(2).disk.status().unwrap().mount.used_bytes;
    cluster.member(2).leave_free(used_bytes / 7);

    let output = finish(drain).await.unwrap_err();
    assert!(output.contains("cancelled") && output.contains("no log directory has room"), "{output}");
    assert_eq!(replicas(&cluster, "a").await, [1]);
    check_no_throttle(&cluster, "broker/1,broker/2,topic/a").await;
    check_records(&cluster, &["a"], 30).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_go_to_the_planned_directory_and_one_directory_is_drained() {
    let mut cluster = Cluster::start(1).await;
    fill(&cluster, &TOPICS[..4], &[1], 2).await;

    let cluster_id = MetaProperties::read(cluster.member(1).disk.path()).unwrap().unwrap().cluster_id;
    let disks = [(); 2].map(|()| quotafs::QuotaDir::builder().quota(512 << 20).build().unwrap());
    for disk in &disks {
        let directory_id = Some(DirectoryId::random());
        MetaProperties { cluster_id: cluster_id.clone(), node_id: BrokerId(2), directory_id }
            .write(disk.path())
            .unwrap();
    }
    let [first, second] = disks.each_ref().map(|disk| disk.path().display().to_string());
    cluster.add_member(2, &cluster_id, vec![("log.dirs", format!("{first},{second}"))]).await;
    let counts = async || {
        let plan = json(&cluster, "rebalance --dry-run").await;
        let count = |path: &str| {
            let directory = plan["directories"].as_array().unwrap().iter().find(|it| it["path"] == path);
            directory.unwrap()["replicas"]["before"].as_u64().unwrap()
        };
        [count(&first), count(&second)]
    };

    run(&cluster, "broker drain 1 --yes").await.unwrap();
    assert_eq!(counts().await, [2, 2]);
    run(&cluster, &format!("broker drain 2 --directory {first} --yes")).await.unwrap();
    assert_eq!(counts().await, [0, 4]);
    check_records(&cluster, &TOPICS[..4], 2).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_of_a_directory_names_the_logs_that_are_not_open() {
    let mut cluster = Cluster::start(2).await;
    fill(&cluster, &["a", "b"], &[2], 1).await;
    cluster.stop_member(2).await;
    let path = cluster.member(2).disk.path().to_owned();
    let segment = path.join("a-0/00000000000000000000.log");
    std::fs::create_dir(path.join("unknown-0")).unwrap();
    std::fs::copy(&segment, path.join("unknown-0/00000000000000000000.log")).unwrap();
    std::fs::remove_file(&segment).unwrap();
    std::fs::create_dir(&segment).unwrap();
    cluster.start_member(2).await;
    cluster.produce_until_accepted("b", "1", 1).await;
    until("the stray is known", async || cluster.strays(2).await.len() == 1).await;

    let output =
        run(&cluster, &format!("broker drain 2 --directory {} --yes", path.display())).await.unwrap_err();
    assert!(output.contains("a-0: its log is not open") && !output.contains("has no replica"), "{output}");
    assert!(output.contains("1 stray log"), "{output}");
    assert_eq!(replicas(&cluster, "b").await, [1]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs script"]
async fn throttles_and_cordons_change_only_with_agreement() {
    let cluster = Cluster::start(2).await;
    fill(&cluster, &["a"], &[1], 1).await;
    let configs = async |resource: &str| run(&cluster, &format!("config get {resource}")).await.unwrap();

    refusal(&cluster, "broker drain 2", "needs --yes").await;
    assert!(!configs("broker/2").await.contains("cordoned"));

    cluster.configure((2, "a"), "leader.replication.throttled.replicas", "0:1").await;
    until("the list is set", async || configs("topic/a").await.contains("throttled")).await;
    assert!(run(&cluster, "rebalance --dry-run").await.unwrap().contains("throttled replicas"));
    refusal(&cluster, "rebalance", "needs --yes").await;
    assert!(configs("topic/a").await.contains("throttled"));

    let shell = Shell::new(cluster.address(1));
    let interrupt = "coproc script --quiet --command 'plimsoll rebalance' /dev/null
                     exec 3<&${COPROC[0]} 4>&${COPROC[1]}
                     read -r -d '?' <&3; printf '\\3' >&4; cat <&3";
    assert!(shell.ok(interrupt).await.contains("interrupted"));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs script"]
async fn no_batch_begins_while_another_command_has_throttles_set() {
    let cluster = Cluster::start(2).await;
    fill(&cluster, &["a"], &[1], 1).await;
    let shell = Shell::new(cluster.address(1));
    let shown = shell
        .ok("coproc script --quiet --command 'plimsoll broker drain 1 --stall-timeout 1s' /dev/null
             exec 3<&${COPROC[0]} 4>&${COPROC[1]}
             read -r -d '?' <&3
             plimsoll config set topic/a leader.replication.throttled.replicas=0:1; echo y >&4; cat <&3")
        .await;
    assert!(shown.contains("other moves are throttled"), "{shown}");
    assert_eq!(replicas(&cluster, "a").await, [1]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs script"]
async fn a_drain_moves_a_topic_that_is_created_during_its_question_on_a_terminal() {
    let cluster = Cluster::start(2).await;
    let shown = Shell::new(cluster.address(1))
        .ok("coproc script --quiet --command 'plimsoll broker drain 2' /dev/null
             exec 3<&${COPROC[0]} 4>&${COPROC[1]}
             read -r -d '?' <&3
             plimsoll topic create a --partitions 2 --replication-factor 1; printf 'y\\ny\\n' >&4; cat <&3")
        .await;
    assert!(shown.contains("Carry out this plan?") && shown.contains("has no replica"), "{shown}");
    assert_eq!(of_brokers(&cluster, "replicas").await, [2, 0]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_returns_during_its_drain_is_cordoned() {
    let mut cluster = Cluster::start(3).await;
    fill(&cluster, &["a"], &[1, 3], 10).await;
    cluster.stop_member(3).await;
    let hang = Rule::new("hang", Effect::Hang).on([Operation::Write]).at("**/a-0/*.log");
    cluster.member(2).disk.faults().replace(vec![hang]).unwrap();
    let drain = spawn(&cluster, "broker drain 3 --yes");
    until("the move has begun", async || replicas(&cluster, "a").await.contains(&2)).await;
    cluster.start_member(3).await;
    cluster.member(2).disk.faults().clear();

    let output = finish(drain).await.unwrap();
    assert_eq!(output.matches("Set cordoned.log.dirs of broker 3").count(), 1, "{output}");
    cluster.stop().await;
}

fn hang(path: &str) -> Rule {
    Rule::new("hang", Effect::Hang).on([Operation::Write]).at(path)
}

/// Starts a throttled move of `a-0` to broker 2, whose writes to that log hang.
async fn start_stuck_move(cluster: &mut Cluster) {
    fill(cluster, &["a"], &[1], 1).await;
    cluster.member(2).disk.faults().add(hang("**/a-0/*.log")).unwrap();
    cluster.configure((2, "a"), "leader.replication.throttled.replicas", "0:1").await;
    run(cluster, "partition move a-0 --replicas 1,2").await.unwrap();
    until("the move has begun", async || replicas(cluster, "a").await == [1, 2]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resumed_rebalance_does_not_wait_for_a_missing_acl() {
    let mut cluster = Cluster::start_with(2, |_| authorizer()).await;
    start_stuck_move(&mut cluster).await;
    for acl in ["--operation all", "--operation alter-configs --deny"] {
        run(&cluster, &format!("acl add --principal User:ANONYMOUS --cluster {acl}")).await.unwrap();
    }

    let output = run(&cluster, "rebalance --yes --stall-timeout 10s").await.unwrap_err();
    assert!(output.contains("CLUSTER_AUTHORIZATION_FAILED") && !output.contains("no progress"), "{output}");
    cluster.member(2).disk.faults().clear();
    cluster.stop().await;
}

async fn read_until(child: &mut Child, text: &str) {
    let mut shown = Vec::new();
    while !shown.ends_with(text.as_bytes()) {
        let byte = child.stdout.as_mut().unwrap().read_u8().await;
        shown.push(byte.unwrap_or_else(|_| panic!("no {text:?} in {}", String::from_utf8_lossy(&shown))));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs script"]
async fn a_resumed_rebalance_waits_for_the_controller_on_a_terminal() {
    let mut cluster = Cluster::start(2).await;
    start_stuck_move(&mut cluster).await;

    let mut script = Shell::new(cluster.address(1)).command("script");
    script.args(["--quiet", "--return", "--command", "plimsoll rebalance --timeout 4s", "/dev/null"]);
    let mut rebalance = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    read_until(&mut rebalance, "Remove them?").await;
    cluster.member(1).disk.faults().add(hang("**/__cluster_metadata-0/**")).unwrap();
    rebalance.stdin.as_mut().unwrap().write_all(b"y\n").await.unwrap();
    read_until(&mut rebalance, "Waiting for the cluster").await;

    cluster.member(1).disk.faults().clear();
    cluster.member(2).disk.faults().clear();
    finish(rebalance).await.unwrap();
    assert!(!run(&cluster, "config get topic/a").await.unwrap().contains("throttled"));
    cluster.stop().await;
}
