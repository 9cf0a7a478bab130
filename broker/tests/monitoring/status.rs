//! `plimsoll status`

use std::process::Stdio;

use kafka_protocol::ResponseError::KafkaStorageError;
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};

use super::process::{Process, started};
use super::requests::{create, produce_until};
use crate::wait::until;

async fn screen(node: &Process) -> String {
    let screen = String::from_utf8(node.run(&["status", "--broker", &node.address()]).await.stdout).unwrap();
    println!("{screen}");
    assert!(screen.lines().count() < 24 && screen.lines().all(|line| line.len() <= 80));
    screen
}

#[tokio::test(flavor = "multi_thread")]
async fn it_shows_a_full_disk_a_dead_node_the_partitions_at_risk_and_a_lost_quorum() {
    let [first, mut second, mut third] = started(["broker,controller"; 3], &[]).await;
    let client = first.client().await;
    let alone = create(&client, "alone", &[1], &[]).await;
    create(&client, "lost", &[3], &[]).await;
    create(&client, "strict", &[2, 3], &[("min.insync.replicas", "2")]).await;
    produce_until(&client, alone, 1, 0).await;
    let is_healthy = |status: &Value| status["healthy"] == true && status["partitions"]["total"] == 3;
    let status = first.until_status("the cluster is healthy", is_healthy).await;
    assert_eq!(status["quorum"]["voters"].as_array().unwrap().len(), 3);
    assert_eq!((&status["brokers"][2]["replicas"], &status["pauses"]), (&json!(2), &json!([])));
    assert!(screen(&first).await.contains(": healthy\n"));

    assert!(first.run(&["hold", "balancing", "--broker", &first.address()]).await.status.success());
    // Keep producing: the time-to-full estimate needs disk usage to grow between two measurements.
    until("there is a time to full", async || {
        produce_until(&client, alone, 100, 0).await;
        let status = first.until_status("there is a status", |_| true).await;
        status["brokers"][0]["directories"][0]["seconds_to_full"].is_u64()
    })
    .await;

    first.fill();
    produce_until(&client, alone, 100, KafkaStorageError.code()).await;
    third.stop(Signal::KILL).await;
    let problems = json!([
        "controller 3 does not respond",
        format!("{} on broker 1 is saturated", first.data().display()),
        "broker 3 is fenced",
        "partitions offline: 1",
        "partitions disk-full: 1",
        "partitions under-min-isr: 1",
    ]);
    let status = first.until_status("all problems are listed", |status| status["problems"] == problems).await;
    let strict = json!({
        "topic": "strict", "partition": 0, "risk": "under-min-isr", "leader": 2, "replicas": [2, 3], "isr": [2], "min_isr": 2,
    });
    assert_eq!((&status["partitions"]["at_risk"][2], &status["pauses"]), (&strict, &json!(["balancing"])));

    let leader = if status["quorum"]["leader"] == 1 { &first } else { &second };
    assert!(leader.metric("controller_voter_last_response_seconds{voter=\"3\"}").await > Some(4.0));
    assert!(leader.metric("controller_voter_lag_entries{voter=\"3\"}").await > Some(0.0));
    leader.until_logged(&["WARN lost contact with a controller", &third.host]).await;

    let shown = screen(&first).await;
    for expected in
        ["6 problems", "3 (no response)", "paused      balancing", "3  fenced", "1  saturated", "lost-0"]
    {
        assert!(shown.contains(expected), "{expected}");
    }

    second.stop(Signal::KILL).await;
    let status =
        first.until_status("the quorum is lost", |status| status["quorum"]["leader"].is_null()).await;
    assert_eq!(status["brokers"][0]["directories"][0]["state"], "saturated");
    assert_eq!(status["brokers"][1]["reachable"], false);
    assert_eq!(first.get("/health/ready").await.unwrap().0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_outlives_its_brokers_and_ends_with_its_reader() {
    let [mut first, mut second] = started(["broker,controller", "broker"], &[]).await;
    second.until_status("both brokers are known", |status| status["brokers"][1]["fenced"] == false).await;
    let command = first.command(&["status", "--json", "--watch", "0.1", "--broker", &second.address()]);
    let mut watch =
        tokio::process::Command::from(command).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(watch.stdout.take().unwrap()).lines();
    let mut next =
        async || serde_json::from_str::<Value>(&lines.next_line().await.unwrap().unwrap()).unwrap();
    assert_eq!(next().await["brokers"][1]["reachable"], true);
    second.stop(Signal::KILL).await;
    until("the other broker is asked", async || next().await["brokers"][1]["fenced"] == true).await;
    first.stop(Signal::KILL).await;
    until("the failure is reported", async || next().await["error"].is_string()).await;
    drop(lines);
    assert!(watch.wait().await.unwrap().success());
    assert!(
        first.refusal(&["status", "--watch", "--broker", &first.address()]).await.contains(&first.address())
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn it_logs_in_with_a_command_config() {
    const MODULE: &str =
        r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b""#;
    let variables = [
        ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"),
        ("KAFKA_INTER_BROKER_LISTENER_NAME", "PLAINTEXT"),
        ("KAFKA_SASL_ENABLED_MECHANISMS", "PLAIN"),
        ("KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL", "PLAIN"),
        ("KAFKA_LISTENER_NAME_PLAINTEXT_PLAIN_SASL_JAAS_CONFIG", &format!("{MODULE} user_a=\"b\";")),
    ];
    let [node] = started(["broker,controller"], &variables).await;
    assert!(node.refusal(&["status", "--broker", &node.address()]).await.contains("--command-config"));
    let login = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={MODULE};");
    std::fs::write(node.home.path().join("client.properties"), login).unwrap();
    let output = node
        .run(&["status", "--json", "--command-config", "client.properties", "--broker", &node.address()])
        .await;
    let status: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(
        (&status["quorum"]["leader"], &status["brokers"][0]["directories"][0]["state"]),
        (&json!(1), &json!("online"))
    );
}
