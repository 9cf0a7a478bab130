//! Fuzzes the manifest of a remote segment. The input is its JSON, to which the checksum is added.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use storage::{LogConfig, LogManager, Origin, PartitionLog, Placement, StorageConfig};
use tiered::{Mode, Policy, Situation, StoreConfig, Tier};
use tokio::runtime::{Builder, Runtime};
use wire::ids::{
    BrokerId, LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId, TopicIdPartition, TopicPartition,
};

use super::batches::{self, NOW_MS};

/// Stands for the segment's name, which has a random part.
const NAME: &str = "SEGMENT";

static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_current_thread().enable_all().build().unwrap());

fn connect(home: &Path) -> Arc<Tier> {
    let url = home.join("store").to_str().unwrap().to_owned();
    Tier::open(&StoreConfig { url, timeout: Duration::from_secs(3600), ..StoreConfig::default() }, "fuzz", 8)
        .unwrap()
}

/// Creates a log whose first segment, with an aborted transaction, is only in the store. Returns its manifest's path too.
async fn offloaded(home: &Path) -> (Arc<LogManager>, PartitionLog, PathBuf) {
    fs::create_dir(home.join("store")).unwrap();
    let storage = StorageConfig {
        log_dirs: vec![home.join("logs")],
        node_id: BrokerId(1),
        cluster_id: Some("fuzz".to_owned()),
        ballast_bytes: 0,
        ..StorageConfig::default()
    };
    let locks = storage::DirectoryLocks::acquire(&storage.log_dirs).unwrap();
    let manager = LogManager::start(locks, storage).await.unwrap();
    let id = TopicIdPartition { topic_id: TopicId::random(), topic_partition: TopicPartition::new("t", 0) };
    let transactional = batches::batch().producer(ProducerId(1), ProducerEpoch(0), 0).transactional().build();
    let marker = batches::marker(false);
    let segment_bytes = (transactional.len() + marker.len()) as u64;
    let config = LogConfig { segment_bytes, retention_ms: None, ..LogConfig::default() };
    let log = manager.create(&id, Placement::Any, config).await.unwrap();
    let plain = batches::batch().build();
    for (batch, origin) in
        [(transactional, Origin::Client), (marker, Origin::Coordinator), (plain, Origin::Client)]
    {
        log.append_leader(batch, LeaderEpoch(0), origin).await.unwrap();
    }
    log.set_high_watermark(log.end_offset());

    let policy = Policy {
        mode: Mode::Copy,
        local_retention_ms: None,
        local_retention_bytes: Some(0),
        copy_lag_ms: Some(0),
        copy_lag_bytes: None,
    };
    let situation = Situation { is_leader: true, ..Situation::default() };
    connect(home).log(log.clone()).maintain(&policy, &situation, &|_| Box::pin(async {})).await;
    let topic = wire::ids::uuid_to_string(id.topic_id.0);
    let mut manifests = fs::read_dir(home.join(format!("store/fuzz/v1/topics/{topic}/0/segments"))).unwrap();
    (manager, log, manifests.next().unwrap().unwrap().path())
}

fn name_of(manifest: &Path) -> &str {
    manifest.file_name().unwrap().to_str().unwrap()
}

/// The manifest that an upload writes.
pub fn seeds() -> Vec<Vec<u8>> {
    let scratch = super::scratch();
    let (manager, _, path) = RUNTIME.block_on(offloaded(scratch.path()));
    RUNTIME.block_on(manager.stop(None));
    let content = fs::read_to_string(&path).unwrap().replace(name_of(&path), NAME);
    vec![content.lines().next().unwrap().into()]
}

/// Reads and searches the segment. Returns whether it has records and an aborted transaction.
async fn read(tier: Arc<Tier>, log: PartitionLog) -> bool {
    let _ = tier.inspect(log.topic_id(), 0).await;
    let end = log.local_start_offset();
    let remote = tier.log(log);
    let _ = remote.offset_for_timestamp(NOW_MS, end).await;
    let _ = remote.max_timestamp(0, end).await;
    let _ = remote.producers_at(end).await;
    let records = remote.read(Offset(0), 1 << 20).await;
    records.is_ok_and(|records| !records.batches.is_empty() && !records.aborted.is_empty())
}

/// Whether the manifest describes the segment.
pub fn accepts(input: &[u8]) -> bool {
    let scratch = super::scratch();
    RUNTIME.block_on(async {
        let (manager, log, path) = offloaded(scratch.path()).await;
        let json = String::from_utf8_lossy(input).replace(NAME, name_of(&path));
        fs::write(&path, format!("{json}\n{:08x}\n", crc_fast::crc32_iscsi(json.as_bytes()))).unwrap();
        let reading = tokio::time::timeout(Duration::from_secs(50), read(connect(scratch.path()), log));
        let is_intact = reading.await.expect("reading ends");
        manager.stop(None).await;
        is_intact
    })
}

/// Checks that every read ends, and without a panic.
pub fn run(input: &[u8]) {
    accepts(input);
}
