//! Tests that the ballast file (space set aside for when the disk fills) is large enough for a log directory with
//! many partitions.

use std::time::Duration;

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{CreateTopicsRequest, IncrementalAlterConfigsRequest};
use kafka_protocol::protocol::StrBytes;
use quotafs::QuotaDir;
use serde_json::Value;
use storage::{LogConfig, LogManager, MetaProperties, Placement, StorageConfig};
use tokio::process::{Child, Command};
use wire::client::Client;
use wire::ids::{BrokerId, DirectoryId, TopicId, TopicIdPartition, TopicPartition};

use super::support::*;
use crate::cluster::until;

#[tokio::test(flavor = "multi_thread")]
async fn the_ballast_follows_the_number_of_logs_as_far_as_there_is_room() {
    let disk = QuotaDir::builder().quota(64 * MIB).build().unwrap();
    let (log_dirs, cluster_id) = (vec![disk.path().to_owned()], Some("test".to_owned()));
    let config = StorageConfig { log_dirs, cluster_id, ballast_bytes: MIB, ..StorageConfig::default() };
    let locks = storage::DirectoryLocks::acquire(&config.log_dirs).unwrap();
    let logs = LogManager::start(locks, config).await.unwrap();
    let until_size = async |wanted: std::ops::Range<u64>| {
        until(&format!("the ballast has {wanted:?} bytes"), async || {
            wanted.contains(&logs.directories()[0].ballast_bytes)
        })
        .await;
    };
    for index in 0..65 {
        let partition = TopicIdPartition {
            topic_id: TopicId::random(),
            topic_partition: TopicPartition::new("t", index),
        };
        logs.create(&partition, Placement::Any, LogConfig::default()).await.unwrap();
    }
    leave_free(&disk, 6 * MIB);
    logs.scale_ballast(64 << 10);
    until_size(2 * MIB..4 * MIB).await;
    disk.set_quota(64 * MIB).unwrap();
    until_size(8 * MIB..8 * MIB + 1).await;
    assert!(logs.return_bytes(logs.directories()[0].id.unwrap()) > 8 * MIB);
    logs.delete(&TopicPartition::new("t", 0)).await.unwrap();
    until_size(4 * MIB..4 * MIB + 1).await;
    logs.stop(None).await;
}

/// Starts a node with the default ballast size in a separate process, because quotafs uses half of the test
/// process's file descriptor limit.
async fn start_node(disk: &QuotaDir) -> (Child, String) {
    let [a, b, c] = [(); 3].map(|()| rand::random_range(1..255));
    let address = format!("127.{a}.{b}.{c}:9092");
    let (cluster_id, directory_id) = ("test".to_owned(), Some(DirectoryId::random()));
    MetaProperties { cluster_id, node_id: BrokerId(1), directory_id }.write(disk.path()).unwrap();
    let properties = [
        ("process.roles", "broker,controller"),
        ("node.id", "1"),
        ("listeners", &format!("PLAINTEXT://{address},CONTROLLER://127.0.0.1:0")),
        ("controller.listener.names", "CONTROLLER"),
        ("controller.quorum.voters", "1@127.0.0.1:0"),
        ("log.dirs", disk.path().to_str().unwrap()),
        ("log.dir.stall.timeout.ms", "600000"),
    ];
    let overrides = properties.map(|(key, value)| format!("--override={key}={value}"));
    let node =
        Command::new(PLIMSOLL).args(["server", "/dev/null"]).args(overrides).kill_on_drop(true).spawn();
    until("the node responds", async || log_dirs(&address, &[]).await.status.success()).await;
    (node.unwrap(), address)
}

async fn until_reported(address: &str, what: &str, is_reached: impl Fn(&Value) -> bool) {
    let reached = async {
        while !is_reached(&json(address, &[]).await["directories"][0]) {
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
    };
    assert!(tokio::time::timeout(Duration::from_secs(900), reached).await.is_ok(), "waited in vain: {what}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn soak_retention_relieves_a_full_disk_with_10000_partitions() {
    const PARTITIONS: u64 = 10_000;
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).maximum;
    let disk = QuotaDir::builder().quota(4096 * MIB).build().unwrap();
    let (mut node, address) = start_node(&disk).await;
    let (address, name) = (address.as_str(), StrBytes::from_static_str("t"));
    let client = Client::connect(address, "test").await.unwrap();
    let topic = CreatableTopic::default().with_name(name.clone().into()).with_replication_factor(1);
    let request =
        CreateTopicsRequest::default().with_topics(vec![topic.with_num_partitions(PARTITIONS as i32)]);
    assert_eq!(client.call(request.with_timeout_ms(600_000)).await.unwrap().topics[0].error_code, 0);
    let is_scaled = |it: &Value| it["ballast_bytes"].as_u64() >= Some(PARTITIONS * 10 * 1024);
    until_reported(address, "the ballast has grown", |it| it["replicas"] == PARTITIONS && is_scaled(it))
        .await;

    // Write to as many partitions as the descriptor limit allows, so that retention has producer state to save for
    // each. Every such partition keeps three more files open in quotafs.
    let keys = limit.unwrap_or(u64::MAX) / 8;
    let records = (0..5 * PARTITIONS).map(|index| ((index % keys).to_string(), format!("{index:05000}")));
    let timeout = [("message.timeout.ms", "900000")];
    librdkafka::produce(address, "t", &timeout, records).await;
    leave_free(&disk, 0);
    let refused = librdkafka::produce(address, "t", &timeout, [("last".into(), "0".repeat(20_000))]);
    let relieve = async {
        until_reported(address, "the directory is saturated", |it| it["state"] == "saturated").await;
        let config =
            AlterableConfig::default().with_name("retention.bytes".into()).with_value(Some("0".into()));
        let resource = AlterConfigsResource::default().with_resource_type(2).with_resource_name(name);
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![resource.with_configs(vec![config])]);
        // The first connection may have been idle for `connections.max.idle.ms`.
        let client = Client::connect(address, "test").await.unwrap();
        assert_eq!(client.call(request).await.unwrap().responses[0].error_code, 0);
        until_reported(address, "the directory is online", |it| it["state"] == "online" && is_scaled(it))
            .await;
    };
    tokio::join!(refused, relieve);
    node.kill().await.unwrap();
}
