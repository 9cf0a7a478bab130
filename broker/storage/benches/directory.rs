//! Benchmarks a log directory against plain system calls. Run it with `cargo bench -p storage`; it writes to the
//! directory in `BENCH_DIR`. To reduce noise, each measurement alternates with its baseline, and the fastest run of
//! each is reported.
#![allow(clippy::disallowed_methods, reason = "the baseline writes to the disk directly")]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "a benchmark may panic"
)]

use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use storage::{LogConfig, LogManager, Origin, PartitionLog, Placement, StorageConfig};
use wire::batch::BatchBuilder;
use wire::ids::{LeaderEpoch, Offset, TopicId, TopicIdPartition, TopicPartition};

const MIB: usize = 1024 * 1024;
const ROUNDS: usize = 5;
const TOTAL_BYTES: usize = 256 * MIB;
const WRITERS: usize = 4;
const PARTITIONS: usize = 4000;

fn main() {
    let parent = std::env::var_os("BENCH_DIR").map_or_else(std::env::temp_dir, PathBuf::from);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    for size_bytes in [16 << 10, 64 << 10, MIB] {
        let folder = tempfile::tempdir_in(&parent).unwrap();
        runtime.block_on(append_and_read(folder.path(), size_bytes));
    }
    let folder = tempfile::tempdir_in(&parent).unwrap();
    runtime.block_on(open_many(folder.path()));
}

async fn start(path: &Path) -> Arc<LogManager> {
    let config = StorageConfig {
        log_dirs: vec![path.to_owned()],
        cluster_id: Some("bench".to_owned()),
        ballast_bytes: 0,
        ..StorageConfig::default()
    };
    let locks = storage::DirectoryLocks::acquire(&config.log_dirs).unwrap();
    LogManager::start(locks, config).await.unwrap()
}

async fn create(manager: &LogManager, topic: &str) -> PartitionLog {
    let partition =
        TopicIdPartition { topic_id: TopicId::random(), topic_partition: TopicPartition::new(topic, 0) };
    manager.create(&partition, Placement::Any, LogConfig::default()).await.unwrap()
}

fn batch(size_bytes: usize) -> Bytes {
    let mut batch = BatchBuilder::new(Offset(0));
    let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
    batch.append(now_ms as i64, None, Some(&vec![7; size_bytes - 80]));
    batch.build()
}

fn mib_per_s(elapsed: Duration) -> f64 {
    TOTAL_BYTES as f64 / MIB as f64 / elapsed.as_secs_f64()
}

async fn append_and_read(path: &Path, size_bytes: usize) {
    let manager = start(path).await;
    let batch = batch(size_bytes);
    let mut best = [Duration::MAX; 4];

    for round in 0..ROUNDS {
        let file_path = path.join("yardstick");
        let written = write_plainly(&file_path, &batch);
        let read = read_plainly(&file_path, size_bytes);
        std::fs::remove_file(&file_path).unwrap();

        let mut logs = Vec::new();
        for writer in 0..WRITERS {
            logs.push(create(&manager, &format!("topic-{round}-{writer}")).await);
        }
        let appended = each(&logs, |log| append_all(log, batch.clone())).await;
        let fetched = each(&logs, |log| read_all(log, size_bytes)).await;

        for log in &logs {
            manager.delete(log.topic_partition()).await.unwrap();
        }
        for (best, elapsed) in best.iter_mut().zip([written, appended, read, fetched]) {
            *best = elapsed.min(*best);
        }
    }

    let [written, appended, read, fetched] = best.map(mib_per_s);
    println!(
        "{:>4} KiB  append {appended:.0} MiB/s, {:.2} of pwrite   read {fetched:.0} MiB/s, {:.2} of pread",
        size_bytes >> 10,
        appended / written,
        fetched / read
    );
    manager.stop(None).await;
}

/// The baseline: plain writes from one thread.
fn write_plainly(path: &Path, batch: &[u8]) -> Duration {
    let file = std::fs::File::create(path).unwrap();
    let started = Instant::now();
    for number in 0..TOTAL_BYTES / batch.len() {
        file.write_all_at(batch, (number * batch.len()) as u64).unwrap();
    }
    started.elapsed()
}

fn read_plainly(path: &Path, size_bytes: usize) -> Duration {
    let file = std::fs::File::open(path).unwrap();
    let started = Instant::now();
    for number in 0..TOTAL_BYTES / size_bytes - 1 {
        let mut buffer = vec![0; size_bytes];
        file.read_exact_at(&mut buffer, (number * size_bytes) as u64).unwrap();
        std::hint::black_box(buffer);
    }
    started.elapsed()
}

/// Runs `work` on all logs concurrently.
async fn each<F>(logs: &[PartitionLog], work: impl Fn(PartitionLog) -> F) -> Duration
where
    F: Future<Output = ()> + Send + 'static,
{
    let started = Instant::now();
    let running: Vec<_> = logs.iter().map(|log| tokio::spawn(work(log.clone()))).collect();
    for running in running {
        running.await.unwrap();
    }
    started.elapsed()
}

async fn append_all(log: PartitionLog, batch: Bytes) {
    for _ in 0..TOTAL_BYTES / WRITERS / batch.len() {
        log.append_leader(batch.clone(), LeaderEpoch(0), Origin::Client).await.unwrap();
    }
}

async fn read_all(log: PartitionLog, size_bytes: usize) {
    let mut next = log.start_offset();
    while next < log.end_offset() {
        let records = log.read(next, size_bytes, log.end_offset(), true).await.unwrap();
        next = next.plus((records.size_bytes() / size_bytes).max(1) as i64);
        std::hint::black_box(records);
    }
}

async fn open_many(path: &Path) {
    let manager = start(path).await;
    for number in 0..PARTITIONS {
        let log = create(&manager, &format!("topic-{number}")).await;
        log.append_leader(batch(1024), LeaderEpoch(0), Origin::Client).await.unwrap();
    }
    manager.stop(None).await;
    drop(manager);
    let before_bytes = resident_bytes();
    let started = Instant::now();
    let manager = start(path).await;
    let elapsed_ms = started.elapsed().as_millis();
    let each_bytes = resident_bytes().saturating_sub(before_bytes) / PARTITIONS;
    println!(
        "{PARTITIONS} partitions open in {elapsed_ms} ms after a clean stop, {each_bytes} bytes of memory each"
    );
    manager.stop(None).await;
}

fn resident_bytes() -> usize {
    let status = std::fs::read_to_string("/proc/self/statm").unwrap();
    status.split(' ').nth(1).unwrap().parse::<usize>().unwrap() * 4096
}
