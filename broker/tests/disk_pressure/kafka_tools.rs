//! Runs a suggested command in bash. Kafka's tools need Java, so the requests that they would send for their
//! arguments are sent from here.

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, DeleteRecordsRequest, MetadataRequest,
    TopicName,
};
use kafka_protocol::protocol::StrBytes;
use regex::Regex;
use serde_json::Value;
use tokio::process::Command;

use super::support::{PLIMSOLL, stdout};
use crate::cluster::{Cluster, until};

/// Each tool prints its name and arguments, one per line, with the content in place of a file.
const PRELUDE: &str = r#"
plimsoll() { "$PLIMSOLL" "$@" >&2; }
show() { for word; do case $word in /dev/fd/*) cat "$word"; echo;; *) printf '%s\n' "$word";; esac; done; }
for tool in configs topics delete-records reassign-partitions; do eval "kafka-$tool() { show $tool \"\$@\"; }"; done
"#;

pub(crate) async fn execute(cluster: &Cluster, command: &str) {
    let output = Command::new("bash")
        .env("PLIMSOLL", PLIMSOLL)
        .args(["-c", &format!("{PRELUDE}{command}")])
        .output()
        .await;
    let output = stdout(output.unwrap());
    let words: Vec<_> = output.lines().collect();
    match words.as_slice() {
        [] => {}
        ["configs", _, _, "--alter", "--entity-type", "topics", name, "--add-config", configs] => {
            for found in Regex::new(r"([\w.]+)=(?:\[([^\]]*)\]|([^,]*))").unwrap().captures_iter(configs) {
                let (_, [key, value]) = found.extract();
                cluster.configure((2, name.strip_prefix("--entity-name=").unwrap()), key, value).await;
            }
        }
        ["topics", _, _, "--delete", topic] => {
            delete_topics(cluster, topic.strip_prefix("--topic=").unwrap()).await
        }
        ["delete-records", _, _, "--offset-json-file", file] => {
            delete_records(cluster, &only_partition(file)).await
        }
        ["reassign-partitions", _, _, "--execute", "--additional", "--reassignment-json-file", file] => {
            reassign(cluster, &only_partition(file)).await;
        }
        [
            "reassign-partitions",
            _,
            _,
            "--cancel",
            "--preserve-throttles",
            "--reassignment-json-file",
            file,
        ] => {
            alter_reassignment(cluster, &name(&only_partition(file)), None).await;
        }
        _ => panic!("unknown command {words:?}"),
    }
}

fn only_partition(file: &str) -> Value {
    let mut file: Value = serde_json::from_str(file).unwrap();
    assert!(
        file["version"] == 1 && file["partitions"][0]["partition"] == 0 && file["partitions"][1].is_null()
    );
    file["partitions"][0].take()
}

fn name(entry: &Value) -> TopicName {
    StrBytes::from_string(entry["topic"].as_str().unwrap().to_owned()).into()
}

async fn delete_topics(cluster: &Cluster, pattern: &str) {
    let pattern = Regex::new(&format!("^{pattern}$")).unwrap();
    let metadata = cluster.client(1).await.call(MetadataRequest::default().with_topics(None)).await.unwrap();
    for name in
        metadata.topics.into_iter().filter_map(|topic| topic.name).filter(|name| pattern.is_match(name))
    {
        cluster.delete_topic(&name, 1).await;
    }
}

async fn delete_records(cluster: &Cluster, entry: &Value) {
    let partition = DeleteRecordsPartition::default().with_offset(entry["offset"].as_i64().unwrap());
    let topic = DeleteRecordsTopic::default().with_name(name(entry)).with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000);
    until("the records are deleted", async || {
        let leader = cluster.partition(&name(entry), 1).await.unwrap().leader_id.0;
        leader > 0
            && cluster.client(leader).await.call(request.clone()).await.unwrap().topics[0].partitions[0]
                .error_code
                == 0
    })
    .await;
}

/// Without `brokers`, it cancels the reassignment of a topic's only partition.
pub(crate) async fn alter_reassignment(cluster: &Cluster, topic: &str, brokers: Option<&[i32]>) {
    let replicas = brokers.map(|brokers| brokers.iter().map(|id| (*id).into()).collect());
    let topic = ReassignableTopic::default()
        .with_name(StrBytes::from_string(topic.to_owned()).into())
        .with_partitions(vec![ReassignablePartition::default().with_replicas(replicas)]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    assert_eq!(cluster.client(1).await.call(request).await.unwrap().responses[0].partitions[0].error_code, 0);
}

async fn reassign(cluster: &Cluster, entry: &Value) {
    let brokers: Vec<i32> = serde_json::from_value(entry["replicas"].clone()).unwrap();
    alter_reassignment(cluster, &name(entry), Some(&brokers)).await;
    let paths: Vec<String> = serde_json::from_value(entry["log_dirs"].clone()).unwrap();
    for (broker, path) in brokers.into_iter().zip(paths).filter(|(_, path)| path != "any") {
        until("the directory is accepted", async || {
            alter_log_dir(cluster, broker, &name(entry), &path).await == 0
        })
        .await;
    }
}

/// Requests a directory for a topic's only partition, and returns the error code.
pub(crate) async fn alter_log_dir(cluster: &Cluster, broker: i32, topic: &str, path: &str) -> i16 {
    let topic = AlterReplicaLogDirTopic::default().with_name(StrBytes::from_string(topic.to_owned()).into());
    let directory = AlterReplicaLogDir::default().with_path(path.to_owned().into());
    let request = AlterReplicaLogDirsRequest::default()
        .with_dirs(vec![directory.with_topics(vec![topic.with_partitions(vec![0])])]);
    cluster.client(broker).await.call(request).await.unwrap().results[0].partitions[0].error_code
}
