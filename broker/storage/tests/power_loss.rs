//! After a power loss, synced records are present, and unsynced ones are intact or absent.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::{RngSeed, TestRunner};
use quotafs::QuotaDir;
use quotafs::durability::Survives;
use quotafs::fault::{Aftermath, Effect, ErrorNumber, Operation, Rule};
use rustix::io::Errno;
use storage::log::{LastStop, Log, LogConfig, Offsets, Origin};
use wire::batch::{BatchBuilder, Batches};
use wire::ids::{LeaderEpoch, Offset, TopicId};

const TOPIC_ID: &str = "topic-0/partition.metadata";
const NOW_MS: i64 = 1_700_000_000_000;
/// Each step of a topic id's sync: its error on a lack of descriptors or space, its operation and its path.
const LACKS: [Lack; 3] = [
    (Errno::MFILE, Operation::Open, TOPIC_ID),
    (Errno::NOSPC, Operation::Fdatasync, TOPIC_ID),
    (Errno::NOSPC, Operation::Fsyncdir, "topic-0"),
];

type Lack = (Errno, Operation, &'static str);

#[derive(Clone, Debug)]
enum Step {
    Append {
        value_bytes: usize,
    },
    /// An append during which the topic id cannot be synced.
    AppendLacking(Lack),
    Roll,
    Flush,
    /// A sync of the records fails and leaves their pages clean, and the process is started again.
    FailedFlush,
    Truncate {
        back: i64,
    },
    /// The directory's checkpoints are written.
    Checkpoint,
    /// The process is killed, and the page cache stays.
    Restart,
    PowerLoss {
        survives: Survives,
    },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let survives = prop_oneof![Just(Survives::Nothing), any::<u64>().prop_map(Survives::SomeBlocks)];
    let step = prop_oneof![
        10 => (1_usize..6000).prop_map(|value_bytes| Step::Append { value_bytes }),
        2 => prop::sample::select(&LACKS).prop_map(Step::AppendLacking),
        1 => Just(Step::Roll),
        2 => Just(Step::Flush),
        1 => Just(Step::FailedFlush),
        1 => (1_i64..6).prop_map(|back| Step::Truncate { back }),
        1 => Just(Step::Checkpoint),
        1 => Just(Step::Restart),
        1 => survives.prop_map(|survives| Step::PowerLoss { survives }),
    ];
    prop::collection::vec(step, 1..50)
}

fn config() -> LogConfig {
    LogConfig { segment_bytes: 20_000, index_interval_bytes: 100, ..LogConfig::default() }
}

struct Run {
    log: Option<Log>,
    /// The log's records by offset.
    written: Vec<u64>,
    /// The number of records that must survive.
    synced: usize,
    /// The records truncated since the last sync. The test allows them to reappear after a power loss, because a real
    /// follower would truncate them again.
    cut_off: BTreeMap<usize, Vec<u64>>,
    checkpointed: Offsets,
    next: u64,
    must_keep_id: bool,
    /// Whether a fault has postponed the sync of the topic id.
    is_id_postponed: bool,
    disk: QuotaDir,
}

impl Run {
    fn new() -> Self {
        let disk = QuotaDir::builder().quota(64 << 20).power_loss().build().unwrap();
        let folder = disk.path().join("topic-0");
        let log = Log::create(&folder, TopicId::random(), Offset(0), config(), NOW_MS).unwrap();
        let (written, cut_off, checkpointed) = Default::default();
        Self {
            log: Some(log),
            written,
            synced: 0,
            cut_off,
            checkpointed,
            next: 0,
            must_keep_id: false,
            is_id_postponed: false,
            disk,
        }
    }

    fn step(&mut self, step: Step) {
        let log = self.log.as_mut().unwrap();
        match step {
            Step::Append { value_bytes } => {
                self.append(value_bytes);
                self.must_keep_id = true;
            }
            Step::AppendLacking(_) if self.must_keep_id => self.append(1),
            Step::AppendLacking((errno, operation, path)) => {
                let lack = Rule::new("lack", Effect::Errno(ErrorNumber(errno))).on([operation]).at(path);
                self.disk.faults().add(lack).unwrap();
                self.append(1);
                self.is_id_postponed |= self.disk.faults().wait_for_hits("lack", 1, Duration::ZERO);
                self.disk.faults().clear();
            }
            Step::Roll => log.roll(NOW_MS).unwrap(),
            Step::Flush => {
                let has_new = log.reader().offsets().recovery_point < log.reader().end_offset();
                log.flush().unwrap();
                self.synced = self.written.len();
                if has_new {
                    self.cut_off.clear();
                    self.must_keep_id = true;
                }
            }
            Step::FailedFlush => {
                let failure = Rule::new("failure", Effect::FailedSync(Aftermath::Clean));
                self.disk.faults().add(failure.at("topic-0/*.{log,snapshot}")).unwrap();
                let has_new = log.reader().offsets().recovery_point < log.reader().end_offset();
                assert_eq!(log.flush().is_err(), has_new);
                self.disk.faults().clear();
                self.step(Step::Restart);
            }
            Step::Truncate { back } => {
                let end = self.written.len().saturating_sub(back as usize);
                log.truncate_to(Offset(end as i64), NOW_MS).unwrap();
                for (offset, value) in self.written.drain(end..).enumerate() {
                    self.cut_off.entry(end + offset).or_default().push(value);
                }
                self.synced = self.synced.min(end);
            }
            Step::Checkpoint => self.checkpointed = log.reader().offsets(),
            Step::Restart => {
                self.log = None;
                self.log = Some(self.open());
            }
            Step::PowerLoss { survives } => self.lose_power(survives),
        }
    }

    fn append(&mut self, value_bytes: usize) {
        self.next += 1;
        let value = [&self.next.to_be_bytes()[..], &vec![7; value_bytes]].concat();
        let mut batch = BatchBuilder::new(Offset(0));
        batch.append(NOW_MS, None, Some(&value));
        let log = self.log.as_mut().unwrap();
        log.append_leader(batch.build(), LeaderEpoch(0), Origin::Client, NOW_MS).unwrap();
        self.written.push(self.next);
    }

    fn open(&self) -> Log {
        let last_stop = LastStop { clean: false, offsets: self.checkpointed };
        Log::open(&self.disk.path().join("topic-0"), config(), last_stop, NOW_MS).unwrap()
    }

    fn has_topic_id(&self) -> bool {
        let content = fs::read(self.disk.path().join(TOPIC_ID));
        content.is_ok_and(|content| content.starts_with(b"version"))
    }

    fn lose_power(&mut self, survives: Survives) {
        self.disk.crash(survives).unwrap();
        self.log = None;
        let folder = self.disk.path().join("topic-0");
        if self.has_topic_id() {
            return self.recover(&folder);
        }
        assert!(!self.must_keep_id, "a log that has taken records has no topic id");
        assert_eq!(self.synced, 0, "synced records have no topic id");
        if folder.exists() {
            self.recover(&folder);
            self.log = None;
            fs::remove_dir_all(&folder).unwrap();
            fs::File::open(self.disk.path()).unwrap().sync_all().unwrap();
        }
        self.written.clear();
        (self.synced, self.checkpointed) = (0, Offsets::default());
        self.log = Some(Log::create(&folder, TopicId::random(), Offset(0), config(), NOW_MS).unwrap());
    }

    /// Opens the log, and checks its records.
    fn recover(&mut self, folder: &Path) {
        let log = self.open();
        assert_whole_batches(folder);
        let found = numbers(&log);
        assert_eq!(log.reader().end_offset(), Offset(found.len() as i64));
        assert!(found.len() >= self.synced, "{} of {} synced records", found.len(), self.synced);
        assert_eq!(found[..self.synced], self.written[..self.synced]);
        for (offset, value) in found.iter().enumerate().skip(self.synced) {
            let may_be = self.cut_off.get(&offset).into_iter().flatten().chain(self.written.get(offset));
            assert!(may_be.clone().any(|known| known == value), "{value} at {offset}, not {may_be:?}");
        }
        (self.synced, self.written) = (found.len(), found);
        self.log = Some(log);
    }
}

/// Apache Kafka takes any other bytes for the end of the log.
fn assert_whole_batches(folder: &Path) {
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.extension().is_some_and(|extension| extension == "log") {
            let mut batches = Batches::new(fs::read(&path).unwrap().into());
            assert!(batches.all(|batch| batch.is_ok()), "{}", path.display());
        }
    }
}

fn numbers(log: &Log) -> Vec<u64> {
    let (reader, mut next, mut numbers) = (log.reader(), Offset(0), Vec::new());
    while next < reader.end_offset() {
        let bytes = reader.read(next, 1 << 20, reader.end_offset()).unwrap().read().unwrap();
        assert!(!bytes.is_empty(), "the log ends at {}, and has nothing from {next} on", reader.end_offset());
        for batch in Batches::new(bytes).map(Result::unwrap) {
            batch.verify_crc().unwrap();
            assert_eq!(batch.header.base_offset, next);
            next = batch.header.next_offset();
            let value = batch.records(1 << 20).unwrap()[0].value.clone().unwrap();
            numbers.push(u64::from_be_bytes(value[..8].try_into().unwrap()));
        }
    }
    numbers
}

fn runs(cases: u32, rng_seed: RngSeed) {
    let config = ProptestConfig {
        cases,
        rng_seed,
        max_shrink_iters: 200,
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    let run = |steps: Vec<Step>| {
        let mut run = Run::new();
        steps.into_iter().for_each(|step| run.step(step));
        run.lose_power(Survives::Nothing);
        Ok(())
    };
    TestRunner::new(config).run(&steps(), run).unwrap();
}

#[test]
fn a_torn_tail_that_recovery_has_cut_stays_cut_after_another_power_loss() {
    let mut run = Run::new();
    run.step(Step::Append { value_bytes: 1 });
    run.step(Step::Flush);
    let path = run.disk.path().join("topic-0/00000000000000000000.log");
    let mut file = fs::File::options().append(true).open(&path).unwrap();
    file.write_all(&[0; 3000]).and_then(|()| file.sync_all()).unwrap();
    drop(file);
    run.lose_power(Survives::Nothing);

    run.disk.crash(Survives::Nothing).unwrap();
    assert_whole_batches(path.parent().unwrap());
}

#[test]
fn a_log_that_was_truncated_fully_is_empty_after_a_power_loss() {
    for offset in [0, 100] {
        let mut run = Run::new();
        run.step(Step::Append { value_bytes: 1 });
        run.step(Step::Flush);
        run.log.as_mut().unwrap().truncate_fully_and_start_at(Offset(offset), NOW_MS).unwrap();
        run.disk.crash(Survives::Nothing).unwrap();
        assert_eq!(fs::read(run.disk.path().join(format!("topic-0/{offset:020}.log"))).unwrap(), b"");
    }
}

#[test]
fn a_new_log_keeps_its_topic_id_from_its_first_append() {
    let append = || Step::Append { value_bytes: 1 };
    for steps in [vec![append()], vec![Step::Restart, append(), Step::Flush]] {
        let mut run = Run::new();
        steps.into_iter().for_each(|step| run.step(step));
        run.lose_power(Survives::Nothing);
    }
}

#[test]
fn a_new_log_keeps_its_topic_id_once_it_starts_at_a_later_offset() {
    let mut run = Run::new();
    run.log.as_mut().unwrap().truncate_fully_and_start_at(Offset(100), NOW_MS).unwrap();
    run.disk.crash(Survives::Nothing).unwrap();
    assert!(run.has_topic_id());
}

#[test]
fn a_lack_of_space_or_descriptors_postpones_the_sync_of_a_topic_id() {
    let append = || Step::Append { value_bytes: 1 };
    for lack in LACKS {
        for steps in [vec![append()], vec![Step::Restart, append()], vec![Step::Restart, Step::Flush]] {
            let mut run = Run::new();
            run.step(Step::AppendLacking(lack));
            assert!(run.is_id_postponed, "{lack:?}");
            steps.iter().for_each(|step| run.step(step.clone()));
            assert!(run.must_keep_id, "{lack:?}, then {steps:?}");
            run.lose_power(Survives::Nothing);
        }
    }
}

#[test]
fn a_topic_id_is_written_again_after_a_failed_sync() {
    for aftermath in [Aftermath::Clean, Aftermath::Dropped] {
        let mut run = Run::new();
        let failure = Rule::new("failure", Effect::FailedSync(aftermath)).on([Operation::Fdatasync]);
        run.disk.faults().add(failure.at(TOPIC_ID)).unwrap();
        run.log.as_mut().unwrap().truncate_fully_and_start_at(Offset(100), NOW_MS).unwrap_err();
        run.disk.faults().clear();
        run.step(Step::Restart);
        run.append(1);
        run.disk.crash(Survives::Nothing).unwrap();
        assert!(run.has_topic_id(), "{aftermath:?}");
    }
}

#[test]
fn records_whose_sync_has_failed_are_written_again_by_recovery() {
    let append = || Step::Append { value_bytes: 9000 };
    for first in [vec![], vec![append(), Step::Flush, Step::Checkpoint]] {
        let mut run = Run::new();
        let rest = [append(), append(), Step::Roll, append(), Step::FailedFlush, append(), Step::Flush];
        first.into_iter().chain(rest).for_each(|step| run.step(step));
        run.lose_power(Survives::Nothing);
    }
}

#[test]
fn what_was_synced_survives_a_power_loss() {
    runs(12, RngSeed::Fixed(6));
}

#[test]
#[ignore = "long"]
fn soak_what_was_synced_survives_a_power_loss() {
    runs(600, RngSeed::Random);
}
