//! A cluster with tiered storage, and the requests that these tests share.

use std::ops::Range;
use std::path::{Path, PathBuf};

use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{DeleteRecordsRequest, IncrementalAlterConfigsRequest, TopicName};
use quotafs::QuotaDir;
use quotafs::fault::{Effect, Operation, Rule};
use serde_json::Value;
use wire::ids::{BrokerId, LeaderEpoch};
use wire::messages::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};

use crate::cluster::{Cluster, until};
use crate::disk_pressure::support::*;

pub(crate) const EARLIEST: i64 = -2;
pub(crate) const MAX_TIMESTAMP: i64 = -3;
pub(crate) const EARLIEST_LOCAL: i64 = -4;
pub(crate) const LATEST_TIERED: i64 = -5;
pub(crate) const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// Topic configs that enable tiering and keep only the active segment on the local disk.
pub(crate) const OFFLOAD: [(&str, &str); 2] =
    [("remote.storage.enable", "true"), ("local.retention.bytes", "1")];

pub(crate) struct Store(pub(crate) QuotaDir);

impl Store {
    pub(crate) fn new() -> Self {
        let disk = QuotaDir::builder().quota(1024 * MIB).build().unwrap();
        std::fs::create_dir(disk.path().join("cold")).unwrap();
        Self(disk)
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.0.path().join("cold")
    }

    pub(crate) fn settings(&self) -> Settings {
        let mut settings = settings();
        settings.push(("remote.log.storage.system.enable", "true".to_owned()));
        settings.push(("remote.log.storage.url", self.path().display().to_string()));
        settings.push(("remote.log.manager.task.interval.ms", "100".to_owned()));
        settings
    }

    pub(crate) async fn start(&self, brokers: i32) -> Cluster {
        Cluster::start_with(brokers, |_| self.settings()).await
    }

    /// Lists the files in remote storage whose paths contain `part`, sorted.
    pub(crate) fn objects(&self, part: &str) -> Vec<PathBuf> {
        fn walk(path: &Path) -> Vec<PathBuf> {
            match path.read_dir() {
                Ok(entries) => entries.flatten().flat_map(|entry| walk(&entry.path())).collect(),
                Err(_) => Vec::from_iter(path.is_file().then(|| path.to_owned())),
            }
        }
        let mut found = walk(&self.path());
        found.retain(|path| path.to_str().is_some_and(|path| path.contains(part) && !path.contains('#')));
        found.sort();
        found
    }

    pub(crate) async fn until_segments(&self, count: usize) {
        let is_done =
            async || self.objects("/segments/").len() == count && self.objects("/uploads/").is_empty();
        until(&format!("the store has {count} segments"), is_done).await;
    }

    pub(crate) fn inject(&self, effect: Effect, operations: impl IntoIterator<Item = Operation>) {
        self.0.faults().replace(vec![Rule::new("fault", effect).on(operations)]).unwrap();
    }

    pub(crate) fn repair(&self) {
        self.0.faults().clear();
    }
}

/// The directory with the data of the segment that a manifest describes.
pub(crate) fn data_of(manifest: &Path) -> PathBuf {
    let id = manifest.file_name().unwrap().to_str().unwrap().splitn(6, '_').last().unwrap();
    manifest.parent().unwrap().with_file_name("data").join(id)
}

/// Sets several configs of a topic at once. The error is the broker's message.
pub(crate) async fn alter(cluster: &Cluster, topic: &str, configs: &[(&str, &str)]) -> Result<(), String> {
    let config = |(key, value): &(&str, &str)| {
        AlterableConfig::default()
            .with_name((*key).to_owned().into())
            .with_value(Some((*value).to_owned().into()))
    };
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(topic.to_owned().into())
        .with_configs(configs.iter().map(config).collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = cluster.client(1).await.call(request).await.unwrap().responses.remove(0);
    if response.error_code == 0 { Ok(()) } else { Err(response.error_message.unwrap().to_string()) }
}

/// Produces one record for each of `offsets`, with the offset as its key. Four records fill a segment.
pub(crate) async fn append(cluster: &Cluster, topic: &str, offsets: Range<usize>) {
    for offset in offsets {
        cluster.produce_until_accepted(topic, &offset.to_string(), RECORD_BYTES).await;
    }
}

/// Creates a tiered topic with `count` segments, and waits until every replica has only the last segment on its local
/// disk.
pub(crate) async fn write_offloaded(cluster: &Cluster, topic: &str, replicas: &[i32], count: usize) {
    write(cluster, topic, replicas, count).await;
    alter(cluster, topic, &OFFLOAD).await.unwrap();
    for id in replicas {
        until_local_segments(cluster, *id, topic, 1).await;
    }
}

pub(crate) async fn until_local_segments(cluster: &Cluster, id: i32, topic: &str, count: usize) {
    let what = format!("broker {id} has {count} segments of {topic}");
    until(&what, async || segments(disk(cluster, id).path(), topic).len() == count).await;
}

/// The result of ListOffsets on a broker; `None` for an error.
pub(crate) async fn offset_at(cluster: &Cluster, id: i32, topic: &str, timestamp: i64) -> Option<i64> {
    let partitions = vec![ListOffsetsPartition {
        timestamp,
        current_leader_epoch: LeaderEpoch::NONE,
        ..Default::default()
    }];
    let topics = vec![ListOffsetsTopic { name: topic.into(), partitions }];
    let request = ListOffsetsRequest { replica_id: BrokerId::NONE, topics, ..Default::default() };
    let found = cluster.client(id).await.call(request).await.unwrap().topics.remove(0).partitions.remove(0);
    (found.error_code == 0).then_some(found.offset.0)
}

pub(crate) async fn until_offset(cluster: &Cluster, id: i32, topic: &str, timestamp: i64, offset: i64) {
    let what = format!("ListOffsets {timestamp} of {topic} is {offset}");
    until(&what, async || offset_at(cluster, id, topic, timestamp).await == Some(offset)).await;
}

pub(crate) async fn delete_before(cluster: &Cluster, topic: &str, offset: i64) {
    let leader = cluster.partition(topic, 1).await.unwrap().leader_id.0;
    let partitions = vec![DeleteRecordsPartition::default().with_offset(offset)];
    let topic = DeleteRecordsTopic::default()
        .with_name(TopicName(topic.to_owned().into()))
        .with_partitions(partitions);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let response = cluster.client(leader).await.call(request).await.unwrap();
    assert_eq!(
        (response.topics[0].partitions[0].error_code, response.topics[0].partitions[0].low_watermark),
        (0, offset)
    );
}

/// Waits until `plimsoll status` reports a problem that mentions `text`, or no problems if `text` is `None`.
pub(crate) async fn until_problem(cluster: &Cluster, text: Option<&str>) {
    until(&format!("the status has the problem {text:?}"), async || {
        let arguments = ["status", "--json", "--broker", &cluster.address(1).to_string()];
        let output = tokio::process::Command::new(PLIMSOLL).args(arguments).output().await.unwrap();
        let problems = serde_json::from_slice::<Value>(&output.stdout).unwrap()["problems"].to_string();
        text.map_or(problems == "[]", |text| {
            problems.contains("remote storage on broker") && problems.contains(text)
        })
    })
    .await;
}

pub(crate) async fn restart(cluster: &mut Cluster, id: i32) {
    cluster.stop_member(id).await;
    cluster.start_member(id).await;
}
