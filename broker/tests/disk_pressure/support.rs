//! Settings, commands and clients that these tests share.

use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Output;

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{FindCoordinatorRequest, OffsetCommitRequest};
use kafka_protocol::protocol::StrBytes;
use quotafs::QuotaDir;
use quotafs::quota::Limits;
use serde_json::Value;
use storage::MetaProperties;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::process::Command;
use wire::ids::{BrokerId, DirectoryId};

use crate::cluster::{Cluster, until};
pub(crate) use crate::librdkafka;

pub(crate) const MIB: u64 = 1 << 20;
/// The size of the records that [`write`] sends. Four fill a segment.
pub(crate) const RECORD_BYTES: usize = 250_000;
pub(crate) const PLIMSOLL: &str = env!("CARGO_BIN_EXE_plimsoll");
pub(crate) const ALL_BROKERS: (i8, &str) = (4, "");

/// Amounts of free space that each cross one disk watermark of [`settings`], but not the next.
pub(crate) const LOW: u64 = 28 * MIB;
pub(crate) const HIGH: u64 = 22 * MIB;
pub(crate) const CRITICAL: u64 = 12 * MIB;

pub(crate) type Settings = Vec<(&'static str, String)>;

/// Broker settings with disk watermarks at 32, 24 and 16 MiB of free space, small segments, and no file deletion
/// delay.
pub(crate) fn settings() -> Settings {
    let settings = [
        ("log.dir.watermark.low.ratio", 0),
        ("log.dir.watermark.high.ratio", 0),
        ("log.dir.watermark.critical.ratio", 0),
        ("log.dir.watermark.low.max.free.bytes", 32 * MIB),
        ("log.dir.watermark.high.max.free.bytes", 24 * MIB),
        ("log.dir.watermark.critical.max.free.bytes", 16 * MIB),
        ("log.dir.fill.window.ms", 1000),
        ("log.segment.bytes", MIB),
        ("log.segment.delete.delay.ms", 0),
        ("log.retention.check.interval.ms", 200),
        ("log.cleaner.backoff.ms", 200),
        ("offsets.topic.replication.factor", 1),
        ("offsets.topic.num.partitions", 1),
    ];
    settings.map(|(key, value)| (key, value.to_string())).into()
}

/// Broker settings under which an ACL for another user hides a topic, and everything else is allowed.
pub(crate) fn authorizer() -> Settings {
    let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    vec![("authorizer.class.name", class.to_owned()), ("allow.everyone.if.no.acl.found", "true".to_owned())]
}

pub(crate) async fn start(brokers: i32) -> Cluster {
    Cluster::start_with(brokers, |_| settings()).await
}

pub(crate) async fn add_with_directories(
    cluster: &mut Cluster,
    id: i32,
    cluster_id: &str,
    paths: [&Path; 2],
) {
    for path in paths {
        std::fs::create_dir_all(path).unwrap();
        let (cluster_id, directory_id) = (cluster_id.to_owned(), Some(DirectoryId::random()));
        MetaProperties { cluster_id, node_id: BrokerId(id), directory_id }.write(path).unwrap();
    }
    let paths = paths.map(|path| path.display().to_string()).join(",");
    cluster.add_member(id, cluster_id, [settings(), vec![("log.dirs", paths)]].concat()).await;
}

/// One broker with two log directories, each on a disk of its own.
pub(crate) async fn start_with_two_disks() -> (Cluster, [QuotaDir; 2]) {
    let disks = [(); 2].map(|()| QuotaDir::builder().quota(512 * MIB).build().unwrap());
    let mut cluster = Cluster { members: Vec::new(), controller: String::new() };
    add_with_directories(&mut cluster, 1, "test", disks.each_ref().map(QuotaDir::path)).await;
    (cluster, disks)
}

pub(crate) fn used_bytes(disk: &QuotaDir) -> u64 {
    disk.status().unwrap().mount.used_bytes
}

pub(crate) fn leave_free(disk: &QuotaDir, bytes: u64) {
    disk.set_quota(used_bytes(disk) + bytes).unwrap();
}

pub(crate) fn disk(cluster: &Cluster, id: i32) -> &QuotaDir {
    &cluster.members[id as usize - 1].disk
}

/// Creates a topic and writes `segments` full segments. Each record's key is its offset.
pub(crate) async fn write(cluster: &Cluster, topic: &str, replicas: &[i32], segments: usize) {
    cluster.create_topic_on(topic, replicas).await;
    for offset in 0..segments * 4 {
        cluster.produce_until_accepted(topic, &offset.to_string(), RECORD_BYTES).await;
    }
}

/// The segment files of a topic's only partition, the oldest first.
pub(crate) fn segments(directory: &Path, topic: &str) -> Vec<PathBuf> {
    let files = directory.join(format!("{topic}-0")).read_dir().unwrap().map(|entry| entry.unwrap().path());
    let mut segments: Vec<_> = files.filter(|path| path.extension().is_some_and(|it| it == "log")).collect();
    segments.sort();
    segments
}

/// Saturates a broker's only log directory: lowers the disk quota to leave no free space, then sends a write to
/// `topic`, which must fail.
pub(crate) async fn saturate(cluster: &Cluster, id: i32, topic: &str) {
    leave_free(disk(cluster, id), 0);
    cluster.produce(topic, "refused", RECORD_BYTES).await.unwrap_err();
    until_directory(cluster, id, 0, "state", "saturated").await;
}

/// Restarts a broker without its saved high watermarks, like one that was killed before its first checkpoint.
pub(crate) async fn restart_without_high_watermarks(cluster: &mut Cluster, id: i32) {
    cluster.stop_member(id).await;
    std::fs::write(disk(cluster, id).path().join("replication-offset-checkpoint"), "0\n0\n").unwrap();
    cluster.start_member(id).await;
}

pub(crate) async fn log_dirs(address: impl ToString, arguments: &[&str]) -> Output {
    let mut command = Command::new(PLIMSOLL);
    command.args(["log-dirs", "--broker", &address.to_string()]).args(arguments).output().await.unwrap()
}

pub(crate) fn stdout(output: Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

pub(crate) async fn json(address: impl ToString, arguments: &[&str]) -> Value {
    serde_json::from_str(&stdout(log_dirs(address, &[arguments, &["--json"]].concat()).await)).unwrap()
}

/// Waits until `plimsoll log-dirs --json` shows a value for a broker's directory.
pub(crate) async fn until_directory(
    cluster: &Cluster,
    id: i32,
    index: usize,
    field: &str,
    value: impl Into<Value>,
) {
    let value = value.into();
    until(&format!("directory {index} of broker {id} has {field} {value}"), async || {
        json(cluster.address(id), &[]).await["directories"][index][field] == value
    })
    .await;
}

/// The keys of a topic's records, as librdkafka reads them from the beginning.
pub(crate) async fn consume(cluster: &Cluster, topic: &str) -> Vec<usize> {
    let records = librdkafka::consume(cluster.address(1), topic, 0).await;
    records.iter().map(|record| record.key.parse().unwrap()).collect()
}

/// Commits a group's offset in a topic's only partition.
pub(crate) async fn commit(cluster: &Cluster, group: &str, topic: &str, offset: i64) {
    let group = StrBytes::from_string(group.to_owned());
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default().with_name(StrBytes::from_string(topic.to_owned()).into());
    let request = OffsetCommitRequest::default()
        .with_group_id(group.clone().into())
        .with_topics(vec![topic.with_partitions(vec![partition])]);
    until("the offset is committed", async || {
        let find = FindCoordinatorRequest::default().with_coordinator_keys(vec![group.clone()]);
        let found = cluster.client(1).await.call(find).await.unwrap().coordinators.remove(0);
        found.error_code == 0 && {
            let response = cluster.client(found.node_id.0).await.call(request.clone()).await.unwrap();
            response.topics[0].partitions[0].error_code == 0
        }
    })
    .await;
}

/// A loopback address that no other test is likely to have.
pub(crate) fn metrics_address() -> String {
    format!("127.{}.{}.1:19405", rand::random_range(1..255), rand::random_range(0..255))
}

pub(crate) async fn scrape(address: &str) -> String {
    let (mut stream, mut response) = (TcpStream::connect(address).await.unwrap(), String::new());
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.unwrap();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

/// The value of the first series whose name, after `plimsoll_`, begins with `name`.
pub(crate) async fn metric(address: &str, name: &str) -> Option<f64> {
    let metrics = scrape(address).await;
    let line =
        metrics.lines().find(|line| line.strip_prefix("plimsoll_").is_some_and(|it| it.starts_with(name)))?;
    line.rsplit_once(' ')?.1.parse().ok()
}

pub(crate) fn leave_free_inodes(disk: &QuotaDir, inodes: u64) {
    let inodes = Some(disk.status().unwrap().mount.used_inodes + inodes);
    disk.volume().set_limits(Limits { inodes, ..disk.volume().limits() }).unwrap();
}

/// Creates a topic with one small record in each of its segments. Each record's key is its offset.
pub(crate) async fn write_small_segments(cluster: &Cluster, topic: &str, segments: usize) {
    cluster.create_topic_with(topic, &[("segment.ms", "1")]).await;
    for offset in 0..segments {
        tokio::time::sleep(std::time::Duration::from_millis(3)).await;
        cluster.produce_until_accepted(topic, &offset.to_string(), 100).await;
    }
}

/// Saturates broker 1's log directory: leaves it no free inodes, then sends a write that must fail to roll a
/// segment. `topic` must come from [`write_small_segments`].
pub(crate) async fn use_up_inodes(cluster: &Cluster, topic: &str) {
    leave_free_inodes(disk(cluster, 1), 0);
    tokio::time::sleep(std::time::Duration::from_millis(3)).await;
    cluster.produce(topic, "refused", 100).await.unwrap_err();
    until_directory(cluster, 1, 0, "state", "saturated").await;
}

/// Changes a byte in the first segment of a topic's only replica, and waits until the scrubber has found that.
pub(crate) async fn damage_first_segment(cluster: &Cluster, topic: &str, position: u64) {
    let segment = std::fs::File::options().write(true).open(&segments(disk(cluster, 1).path(), topic)[0]);
    segment.unwrap().write_all_at(b"?", position).unwrap();
    until("the damage is unrepairable", async || {
        let report = json(cluster.address(1), &[]).await;
        let is_it = |it: &Value| it["partition"] == format!("{topic}-0") && it["state"] == "unrepairable";
        report["damaged"].as_array().unwrap().iter().any(is_it)
    })
    .await;
}
