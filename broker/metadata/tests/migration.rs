//! Reading Apache Kafka's metadata log, and choosing among the logs of a quorum.

use std::collections::BTreeMap;
use std::fs;

use metadata::MetadataImage;
use metadata::quorum::migration::{Handover, MigrationError, SavedLog, superseded_files};
use metadata::quorum::{Snapshot, SnapshotId, Voter};
use tempfile::TempDir;
use wire::batch::BatchBuilder;
use wire::ids::{BrokerId, DirectoryId, LeaderEpoch, Offset, TopicId};
use wire::records::metadata::{BeginTransactionRecord, FeatureLevelRecord, MetadataRecord, TopicRecord};

/// The files of a Kafka controller in a static quorum of three.
struct KafkaLog(TempDir);

fn version() -> MetadataRecord {
    FeatureLevelRecord { name: "metadata.version".into(), feature_level: 21 }.into()
}

fn topic(name: &str) -> MetadataRecord {
    TopicRecord { name: name.into(), topic_id: TopicId::random() }.into()
}

fn batch(offset: i64, epoch: i32, record: &MetadataRecord) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Offset(offset)).leader_epoch(LeaderEpoch(epoch));
    builder.append(0, None, Some(&record.encode()));
    builder.build().into()
}

/// Encodes a `metadata.version` batch at offset 0, then one `TopicRecord` batch for each (epoch, name) pair.
fn batches(topics: &[(i32, &str)]) -> Vec<Vec<u8>> {
    let topics = topics.iter().zip(1..).map(|((epoch, name), offset)| batch(offset, *epoch, &topic(name)));
    [batch(0, 1, &version())].into_iter().chain(topics).collect()
}

impl KafkaLog {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn file(self, name: &str, content: impl AsRef<[u8]>) -> Self {
        fs::write(self.0.path().join(name), content).unwrap();
        self
    }

    fn segment(self, base_offset: i64, batches: &[Vec<u8>]) -> Self {
        self.file(&format!("{base_offset:020}.log"), batches.concat())
    }

    fn snapshot(self, end: i64, epoch: i32, name: &str) -> Self {
        let mut image = MetadataImage::default();
        [version(), topic(name)].into_iter().for_each(|record| image.apply(record));
        let id = SnapshotId { end: Offset(end), epoch: LeaderEpoch(epoch) };
        self.file(&format!("{end:020}-{epoch:010}.checkpoint"), Snapshot::new(id, &image, &[], 0).bytes)
    }

    fn read(&self, node: i32) -> Result<SavedLog, MigrationError> {
        let voters: BTreeMap<_, _> = (1..=3).map(|id| (BrokerId(id), Voter::default())).collect();
        SavedLog::read(self.0.path(), ("cluster", BrokerId(node), DirectoryId::UNASSIGNED), &voters)
    }

    fn topics(&self) -> Vec<String> {
        self.read(1).unwrap().image().topics().map(|topic| topic.name.to_string()).collect()
    }

    fn error(&self) -> String {
        self.read(1).unwrap_err().to_string()
    }
}

#[test]
fn the_newest_snapshot_and_the_log_after_it_are_replayed() {
    let log = batches(&[(1, "gone"), (1, "gone-too"), (1, "covered"), (2, "later")]);
    let files = KafkaLog::new()
        .segment(0, &log[..2])
        .segment(2, &log[2..])
        .snapshot(2, 1, "old")
        .snapshot(4, 1, "kept");
    assert_eq!(files.topics(), ["kept", "later"]);
    let superseded = superseded_files(files.0.path()).unwrap();
    assert_eq!(superseded.len(), 2);
    superseded.iter().for_each(|path| fs::remove_file(path).unwrap());
    assert_eq!(files.topics(), ["kept", "later"]);
}

#[test]
fn a_log_that_a_fetched_snapshot_replaces_is_ignored() {
    let log = batches(&[(1, "a"), (1, "uncommitted"), (1, "uncommitted-too")]);
    assert_eq!(KafkaLog::new().segment(0, &log).snapshot(3, 2, "kept").topics(), ["kept"]);
}

#[test]
fn an_open_metadata_transaction_is_dropped() {
    let mut log = batches(&[(1, "a")]);
    log.extend([batch(2, 1, &BeginTransactionRecord::default().into()), batch(3, 1, &topic("b"))]);
    assert_eq!(KafkaLog::new().segment(0, &log).topics(), ["a"]);
}

#[test]
fn only_an_unfinished_last_write_is_dropped() {
    let log = batches(&[(1, "a"), (1, "b")]);
    let (whole, last) = (log.concat(), log[0].len() + log[1].len());
    for length in last..whole.len() {
        assert_eq!(KafkaLog::new().segment(0, &[whole[..length].to_vec()]).topics(), ["a"]);
    }
    for at in log[0].len()..whole.len() {
        let mut damaged = whole.clone();
        damaged[at] ^= 0x40;
        // Accept a successful read as long as no topic is lost. A damaged leader epoch can go undetected, because the
        // CRC does not cover it and a higher epoch in the last batch is valid.
        if let Ok(read) = KafkaLog::new().segment(0, &[damaged]).read(1) {
            assert_eq!(read.image().topics().count(), 2, "byte {at}");
        }
    }
}

#[test]
fn missing_and_unknown_parts_are_errors() {
    let log = batches(&[(1, "a"), (1, "b"), (1, "c")]);
    assert!(KafkaLog::new().segment(2, &log[2..]).error().contains("lacks the records from offset 0 to 1"));
    let gap = KafkaLog::new().segment(0, &log[..1]).segment(3, &log[3..]);
    assert!(gap.error().contains("lacks the records from offset 1 to 2"));
    assert!(
        KafkaLog::new().file("00000000000000000004-0000000001.checkpoint", "").error().contains("no footer")
    );
    let mut unknown = BatchBuilder::new(Offset(0)).leader_epoch(LeaderEpoch(1));
    unknown.append(0, None, Some(&[1, 99, 0, 0]));
    assert!(KafkaLog::new().segment(0, &[unknown.build().into()]).error().contains("newer Kafka"));
    let state = r#"{"leaderEpoch":3,"currentVoters":[{"voterId":1},{"voterId":2}]}"#;
    assert!(
        KafkaLog::new().segment(0, &log).file("quorum-state", state).error().contains("the voters 1, 2, but")
    );
}

#[test]
fn the_log_of_the_highest_epoch_is_chosen_from_all_voters() {
    let saved = |node, topics: &[_]| KafkaLog::new().segment(0, &batches(topics)).read(node).unwrap();
    let logs =
        [saved(1, &[(1, "a"), (1, "b"), (1, "c")]), saved(2, &[(1, "a"), (2, "d")]), saved(3, &[(1, "a")])];
    let choose = |logs: &[SavedLog], lost: &[i32]| {
        let chosen = Handover::choose(logs, &lost.iter().copied().map(BrokerId).collect());
        chosen.map(|it| (it.source().0, it.id().end.0, it.id().epoch.0)).map_err(|error| error.to_string())
    };
    assert_eq!(choose(&logs, &[]), Ok((2, 4, 3)));
    assert_eq!(choose(&logs[..2], &[3]), Ok((2, 4, 3)));
    assert!(choose(&logs[..2], &[]).unwrap_err().contains("controllers 3 are missing"));
    assert!(choose(&logs[..1], &[2, 3]).unwrap_err().contains("no majority"));
    let outdated = [&logs[..], &[saved(3, &[])]].concat();
    assert!(choose(&outdated, &[]).unwrap_err().contains("two logs of controller 3 differ"));
}

#[test]
fn a_saved_file_is_verified_and_replaces_no_other_file() {
    let files = KafkaLog::new().segment(0, &batches(&[(1, "a")])).file("other", "text");
    let (saved, path) = (files.read(1).unwrap(), files.0.path().join("1.saved"));
    assert!(saved.store(&files.0.path().join("other")).unwrap_err().to_string().contains("another name"));
    saved.store(&path).unwrap();
    assert_eq!(SavedLog::load(&path).unwrap(), saved);
    let content = fs::read(&path).unwrap();
    for length in 0..content.len() {
        fs::write(&path, &content[..length]).unwrap();
        assert!(SavedLog::load(&path).is_err());
    }
}
