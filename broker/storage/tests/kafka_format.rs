//! Apache Kafka and this broker read each other's logs. Needs Java and Kafka's libraries:
//! `system-tests/compat/kafka-format` provides them.

use crate::support;
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::AtomicBool;
use std::time::{SystemTime, UNIX_EPOCH};

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use storage::log::{LastStop, Log, LogConfig, LogReader, Origin};
use wire::batch::{BatchBuilder, Batches, Compression, Marker};
use wire::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId};

const TOPICS: [&str; 7] = ["none", "gzip", "snappy", "lz4", "zstd", "transactions", "compacted"];

fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64
}

fn java() -> Command {
    let libraries = std::env::var("KAFKA_LIBS")
        .expect("KAFKA_LIBS names no folder: run system-tests/compat/kafka-format");
    let mut java = Command::new("java");
    java.args(["-Xmx512m", "-cp", &format!("{libraries}/*")]);
    java
}

fn output(command: &mut Command) -> String {
    let output = command.stderr(Stdio::inherit()).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{command:?}: {text}");
    text
}

/// The committed records, as `offset key=value`.
fn committed(reader: &LogReader) -> Vec<String> {
    let (mut from, end_offset) = (reader.start_offset(), reader.end_offset());
    let aborted = reader.aborted_transactions(from, end_offset).unwrap();
    let mut found = Vec::new();
    while from < end_offset {
        let bytes = reader.read(from, 1 << 20, end_offset).unwrap().read().unwrap();
        for batch in Batches::new(bytes).map(Result::unwrap) {
            batch.verify_crc().unwrap();
            let header = batch.header;
            from = header.next_offset();
            let is_aborted = aborted.iter().any(|transaction| {
                transaction.producer_id == header.producer_id
                    && (transaction.first_offset..transaction.last_offset).contains(&header.base_offset)
            });
            if header.attributes.is_control() || is_aborted {
                continue;
            }
            for record in batch.records(1 << 20).unwrap() {
                let text = |field: Option<bytes::Bytes>| {
                    field.map_or("null".to_owned(), |field| String::from_utf8_lossy(&field).into_owned())
                };
                found.push(format!("{} {}={}", record.offset, text(record.key), text(record.value)));
            }
        }
    }
    found
}

/// The committed records of each topic, from what `KafkaSide` prints.
fn by_topic(text: &str) -> BTreeMap<String, Vec<String>> {
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for line in text.lines() {
        if let Some((topic, record)) = line.strip_prefix("record ").and_then(|line| line.split_once(' ')) {
            found.entry(topic.to_owned()).or_default().push(record.to_owned());
        }
    }
    found
}

#[test]
fn directories_that_kafka_wrote_are_read() {
    let written = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/kafka_format/written_by_kafka");
    let expected = by_topic(&std::fs::read_to_string(written.join("records.txt")).unwrap());
    assert_eq!(expected.len(), TOPICS.len());
    // Open Kafka's logs three ways: as after a clean shutdown, as after a crash, and with the offset index
    // missing.
    for (clean, without) in [(true, ""), (false, ""), (true, ".index")] {
        let copies = tempfile::tempdir().unwrap();
        for (topic, expected) in &expected {
            let folder = copies.path().join(topic);
            std::fs::create_dir(&folder).unwrap();
            for file in std::fs::read_dir(written.join(format!("{topic}-0"))).unwrap() {
                let file = file.unwrap();
                if without.is_empty() || !file.file_name().to_str().unwrap().ends_with(without) {
                    std::fs::copy(file.path(), folder.join(file.file_name())).unwrap();
                }
            }
            let last_stop = LastStop { clean, ..LastStop::default() };
            let log = Log::open(&folder, LogConfig::default(), last_stop, now_ms()).unwrap();
            assert!(log.topic_id().is_some());
            assert_eq!(&committed(&log.reader()), expected, "{topic}");
        }
    }
}

/// Writes random batches of every kind. Producer sequence numbers start over with each call.
fn write_randomly(log: &mut Log, random: &mut SmallRng, epoch: LeaderEpoch, batches: usize) {
    let mut sequences = BTreeMap::<i64, i32>::new();
    for _ in 0..batches {
        let codec = Compression::from_id(random.random_range(0..5)).unwrap();
        let mut builder = BatchBuilder::new(Offset(0)).compression(codec);
        let producer = random.random_range(100_000_i64..100_004);
        let is_transactional = producer < 100_002;
        let count = random.random_range(1..20);
        if random.random_bool(0.7) {
            let sequence = sequences.entry(producer).or_default();
            builder = builder.producer(ProducerId(producer), ProducerEpoch(epoch.0 as i16), *sequence);
            builder = if is_transactional { builder.transactional() } else { builder };
            *sequence += count;
        }
        for _ in 0..count {
            let key = format!("key {}", random.random_range(0..50));
            let value = "value ".repeat(random.random_range(0..20));
            builder.append(
                now_ms() - random.random_range(0..1000),
                Some(key.as_bytes()),
                Some(value.as_bytes()),
            );
        }

        log.append_leader(builder.build(), epoch, Origin::Client, now_ms()).unwrap();
        if random.random_bool(0.2) {
            end_transactions(log, random, epoch);
        }
        if random.random_bool(0.05) {
            log.roll(now_ms()).unwrap();
        }
    }
    end_transactions(log, random, epoch);
}

fn end_transactions(log: &mut Log, random: &mut SmallRng, epoch: LeaderEpoch) {
    for producer in [100_000, 100_001] {
        let marker = Marker { committed: random.random(), coordinator_epoch: 0 };
        let marker =
            BatchBuilder::marker(ProducerId(producer), ProducerEpoch(epoch.0 as i16), marker, now_ms());
        log.append_leader(marker, epoch, Origin::Coordinator, now_ms()).unwrap();
    }
}

#[test]
#[ignore = "needs Apache Kafka: run system-tests/compat/kafka-format"]
fn with_java_kafka_finds_no_fault_in_a_randomized_log() {
    let folder = tempfile::tempdir().unwrap();
    let config = LogConfig { segment_bytes: 20_000, index_interval_bytes: 500, ..LogConfig::default() };
    let config = LogConfig { compact: true, delete_retention_ms: 0, ..config };
    for seed in 0..4 {
        let mut random = SmallRng::seed_from_u64(seed);
        let folder = folder.path().join(format!("random-{seed}"));
        let mut log = Log::create(&folder, TopicId::random(), Offset(0), config.clone(), now_ms()).unwrap();
        for epoch in 1..4 {
            write_randomly(&mut log, &mut random, LeaderEpoch(epoch), 150);
            let reader = log.reader();
            reader.set_high_watermark(reader.end_offset());
            if seed % 2 == 0 {
                let plan = log.plan_compaction(now_ms()).unwrap().unwrap();
                let compacted = plan.run(1 << 20, &AtomicBool::new(false)).unwrap();
                assert!(log.install(compacted, now_ms()).unwrap());
            }
        }
        log.remove_deleted(i64::MAX).unwrap();
        let expected = reader_count(&log.reader());
        log.close().unwrap();
        assert_eq!(dump(&[folder]), expected);
    }
}

#[tokio::test]
#[ignore = "needs Apache Kafka: run system-tests/compat/kafka-format"]
async fn with_java_kafka_finds_no_fault_in_logs_that_were_split_on_a_full_disk() {
    let disk = quotafs::QuotaDir::builder().quota(16 * support::MIB).build().unwrap();
    let manager = support::start(&[disk.path()]).await;
    manager.hold_return(true);
    let trimmed = support::create(&manager, "trimmed", LogConfig::default()).await;
    let compacted =
        support::create(&manager, "compacted", LogConfig { compact: true, ..LogConfig::default() }).await;
    const KEYS: i64 = 100;
    'filling: for number in 0.. {
        let mut batch = BatchBuilder::new(Offset(0));
        batch.append(now_ms(), Some(&(number % KEYS).to_be_bytes()), Some(&[7; 20_000]));
        let batch = batch.build();
        for log in [&trimmed, &compacted] {
            if log.append_leader(batch.clone(), LeaderEpoch(0), Origin::Client).await.is_err() {
                break 'filling;
            }
        }
    }
    [&trimmed, &compacted].iter().for_each(|log| log.set_high_watermark(log.end_offset()));
    trimmed.set_start_offset(trimmed.end_offset().plus(-KEYS)).await.unwrap();
    support::wait_until("space is freed", || trimmed.size_bytes().max(compacted.size_bytes()) < 2_020_000)
        .await;
    manager.stop(None).await;
    let folders = ["trimmed-0", "compacted-0"].map(|name| disk.path().join(name));
    assert_eq!(dump(&folders), 2 * KEYS as usize);
}

fn reader_count(reader: &LogReader) -> usize {
    let (mut from, mut count) = (reader.start_offset(), 0);
    while from < reader.end_offset() {
        let bytes = reader.read(from, 1 << 20, reader.end_offset()).unwrap().read().unwrap();
        for batch in Batches::new(bytes).map(Result::unwrap) {
            count += batch.header.record_count as usize;
            from = batch.header.next_offset();
        }
    }
    count
}

/// Has Kafka read every file; returns the number of records that it finds.
fn dump(folders: &[PathBuf]) -> usize {
    let files = folders.iter().flat_map(|folder| std::fs::read_dir(folder).unwrap());
    let files: Vec<_> = files.map(|entry| entry.unwrap().path()).collect();
    let known = ["log", "index", "timeindex", "txnindex", "snapshot"];
    let files =
        files.iter().filter(|path| known.iter().any(|kind| path.extension().is_some_and(|e| e == *kind)));
    let files: Vec<_> = files.map(|path| path.to_str().unwrap()).collect();
    let text = output(
        java()
            .args(["org.apache.kafka.tools.DumpLogSegments", "--deep-iteration"])
            .args(["--files", &files.join(",")]),
    );
    for fault in ["ismatch", "not found", "out of order", "orrupt", "isvalid: false", "xception", "invalid"] {
        let line = text.lines().find(|line| line.contains(fault));
        assert_eq!(line, None, "{folders:?}");
    }
    text.lines().filter(|line| line.trim_start().starts_with("| offset:")).count()
}

/// An Apache Kafka node, broker and controller in one.
struct Kafka {
    folder: PathBuf,
    listener: String,
    process: Option<Child>,
}

impl Kafka {
    fn format(folder: &Path) -> Self {
        // The listeners stay open until both ports are known, so that they differ.
        let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let [broker, controller] = listeners.map(|listener| listener.local_addr().unwrap());
        let properties = format!(
            "process.roles=broker,controller\nnode.id=1\nlog.dirs={}/logs\n\
             listeners=PLAINTEXT://{broker},CONTROLLER://{controller}\ncontroller.listener.names=CONTROLLER\n\
             controller.quorum.bootstrap.servers={controller}\noffsets.topic.replication.factor=1\n\
             transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n\
             log.cleaner.backoff.ms=100\nlog.cleaner.dedupe.buffer.size=10485760\n",
            folder.display()
        );
        std::fs::write(folder.join("server.properties"), properties).unwrap();
        let id = TopicId::random().to_string();
        let format = ["kafka.tools.StorageTool", "format", "--standalone", "-t", &id, "-c"];
        output(java().args(format).arg(folder.join("server.properties")));
        Self { folder: folder.to_owned(), listener: broker.to_string(), process: None }
    }

    fn start(&mut self) {
        let log =
            std::fs::File::options().append(true).create(true).open(self.folder.join("kafka.txt")).unwrap();
        let mut command = java();
        command.arg("kafka.Kafka").arg(self.folder.join("server.properties"));
        self.process = Some(command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
    }

    fn client(&self, arguments: &[&str]) -> String {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/kafka_format/KafkaSide.java");
        output(java().arg(source).arg(arguments[0]).arg(&self.listener).args(&arguments[1..]))
    }

    fn read(&self) -> BTreeMap<String, Vec<String>> {
        by_topic(&self.client(&[&["read"], &TOPICS[..]].concat()))
    }

    fn stop(&mut self, signal: &str) {
        let Some(mut process) = self.process.take() else { return };
        let _ = Command::new("kill").args([signal, &process.id().to_string()]).status();
        let _ = process.wait();
    }

    fn open(&self, topic: &str, clean: bool) -> Log {
        let folder = self.folder.join("logs").join(format!("{topic}-0"));
        let last_stop = LastStop { clean, ..LastStop::default() };
        Log::open(&folder, LogConfig::default(), last_stop, now_ms()).unwrap()
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        self.stop("-KILL");
    }
}

#[test]
#[ignore = "needs Apache Kafka: run system-tests/compat/kafka-format"]
fn with_java_logs_go_to_and_from_kafka() {
    let folder = tempfile::tempdir().unwrap();
    let mut kafka = Kafka::format(folder.path());
    kafka.start();
    kafka.client(&["write"]);
    let mut expected = kafka.read();
    assert_eq!(expected.len(), TOPICS.len());
    for (signal, clean) in [("-TERM", true), ("-KILL", false)] {
        kafka.stop(signal);
        let mut folders = Vec::new();
        for (topic, expected) in &mut expected {
            let mut log = kafka.open(topic, clean);
            assert_eq!(&committed(&log.reader()), expected, "{topic} after {signal}");
            let mut builder = BatchBuilder::new(Offset(0));
            builder.append(now_ms(), Some(b"from"), Some(b"plimsoll"));
            let epoch = log.reader().latest_epoch().unwrap();
            let appended = log.append_leader(builder.build(), epoch, Origin::Client, now_ms()).unwrap();
            expected.push(format!("{} from=plimsoll", appended.first_offset));
            folders.push(log.folder().to_owned());
            log.close().unwrap();
        }
        dump(&folders);
        kafka.start();
        let mut found = kafka.read();
        // Compare only the last record of the compacted topic, which may have been compacted again meanwhile.
        let compacted = found.get_mut("compacted").unwrap();
        assert_eq!(compacted.last(), expected["compacted"].last());
        expected.insert("compacted".to_owned(), compacted.clone());
        assert_eq!(found, expected, "after {signal}");
    }
}
