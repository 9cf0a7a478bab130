//! Applies the same operations to a real log and to an in-memory model (a list of records), and compares the two.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use wire::batch::Marker;
use wire::ids::{ProducerEpoch, ProducerId};

use super::*;

/// One thing that the broker does to a log.
#[derive(Clone, Debug)]
pub(super) enum Step {
    Append {
        records: usize,
    },
    /// A batch of a transaction.
    Write {
        producer: i64,
    },
    End {
        producer: i64,
        committed: bool,
    },
    /// Resends the producer's last batch, as a client does after a lost response.
    Repeat {
        producer: i64,
    },
    Replicate {
        gap: i64,
    },
    Roll,
    Flush,
    Truncate {
        back: i64,
    },
    Restart {
        ahead: i64,
    },
    Acknowledge,
    DeleteRecords {
        part: f64,
    },
    Reclaim {
        delete_first: bool,
    },
    Reopen {
        clean: bool,
    },
}

pub(super) fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (1_usize..5).prop_map(|records| Step::Append { records }),
        4 => (0_i64..3).prop_map(|producer| Step::Write { producer }),
        2 => (0_i64..3, any::<bool>()).prop_map(|(producer, committed)| Step::End { producer, committed }),
        1 => (0_i64..3).prop_map(|producer| Step::Repeat { producer }),
        2 => (0_i64..3).prop_map(|gap| Step::Replicate { gap }),
        1 => Just(Step::Roll),
        1 => Just(Step::Flush),
        1 => (0_i64..30).prop_map(|back| Step::Truncate { back }),
        1 => (0_i64..3).prop_map(|ahead| Step::Restart { ahead }),
        3 => Just(Step::Acknowledge),
        1 => (0.0..=1.0).prop_map(|part| Step::DeleteRecords { part }),
        1 => any::<bool>().prop_map(|delete_first| Step::Reclaim { delete_first }),
        2 => any::<bool>().prop_map(|clean| Step::Reopen { clean }),
    ]
}

pub(super) fn config() -> LogConfig {
    let limits = LogConfig { segment_bytes: 600, retention_bytes: Some(1_500), ..LogConfig::default() };
    LogConfig { index_interval_bytes: 100, ..limits }
}

/// The model's state for one producer.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Writer {
    next_sequence: i32,
    transaction_start: Option<Offset>,
    last_offset: Offset,
}

/// The log's expected content.
#[derive(Debug)]
pub(super) struct Model {
    pub(super) log: Option<Log>,
    pub(super) dir: TempDir,
    records: BTreeMap<Offset, String>,
    start: Offset,
    end: Offset,
    acknowledged: Offset,
    producers: BTreeMap<i64, Writer>,
    aborted: BTreeSet<(Offset, Offset)>,
    written: usize,
    recovery_point: Offset,
    /// The offset from which records may or may not remain after a failed truncation.
    uncertain: Offset,
}

impl Model {
    pub(super) fn new() -> Self {
        let dir = in_memory();
        Self {
            log: Some(create(&dir, config())),
            dir,
            records: BTreeMap::new(),
            start: Offset(0),
            end: Offset(0),
            acknowledged: Offset(0),
            producers: BTreeMap::new(),
            aborted: BTreeSet::new(),
            written: 0,
            recovery_point: Offset(0),
            uncertain: Offset(0),
        }
    }

    fn value(&mut self) -> String {
        self.written += 1;
        format!("value {}", self.written)
    }

    fn log(&mut self) -> &mut Log {
        self.log.as_mut().unwrap()
    }

    fn note(&mut self, first: Offset, values: Vec<String>) {
        for (i, value) in values.into_iter().enumerate() {
            self.records.insert(first.plus(i as i64), value);
        }
    }

    /// Applies the step to the log and, if it succeeds, to the model.
    pub(super) fn take(&mut self, step: &Step) -> Result<(), AppendError> {
        let end = self.end;
        match *step {
            Step::Append { records } => {
                let values: Vec<_> = (0..records).map(|_| self.value()).collect();
                let bytes = batch(&values.iter().map(String::as_str).collect::<Vec<_>>());
                let appended = self.log().append_leader(bytes, EPOCH, Origin::Client, NOW_MS)?;
                assert_eq!(appended.first_offset, end);
                self.end = appended.last_offset.plus(1);
                self.note(end, values);
            }
            Step::Write { producer } => {
                let value = self.value();
                let writer = self.producers.get(&producer).copied().unwrap_or_default();
                let bytes = transactional(producer, writer.next_sequence, &value);
                self.log().append_leader(bytes, EPOCH, Origin::Client, NOW_MS)?;
                let next_sequence = writer.next_sequence + 1;
                let transaction_start = writer.transaction_start.or(Some(end));
                self.producers
                    .insert(producer, Writer { next_sequence, transaction_start, last_offset: end });
                self.end = end.plus(1);
                self.note(end, vec![value]);
            }
            Step::Repeat { producer } => {
                let Some(writer) = self.producers.get(&producer).copied() else { return Ok(()) };
                if writer.next_sequence == 0 || writer.last_offset < self.start {
                    return Ok(());
                }
                let bytes =
                    transactional(producer, writer.next_sequence - 1, &self.records[&writer.last_offset]);
                match self.log().append_leader(bytes, EPOCH, Origin::Client, NOW_MS) {
                    Err(AppendError::Producer(_)) => assert_eq!(writer.transaction_start, None),
                    appended => {
                        assert_eq!(appended?.last_offset, writer.last_offset);
                        assert!(
                            writer.transaction_start.is_some(),
                            "a batch of an ended transaction is acknowledged"
                        );
                    }
                }
            }
            Step::End { producer, committed } => {
                let writer = self.producers.get(&producer).copied().unwrap_or_default();
                let Some(start) = writer.transaction_start else { return Ok(()) };
                let marker = Marker { committed, coordinator_epoch: 0 };
                let bytes = BatchBuilder::marker(ProducerId(producer), ProducerEpoch(0), marker, NOW_MS);
                self.log().append_leader(bytes, EPOCH, Origin::Coordinator, NOW_MS)?;
                self.producers.entry(producer).and_modify(|writer| writer.transaction_start = None);
                self.end = end.plus(1);
                self.note(end, vec![String::from_utf8_lossy(&marker.value()).into_owned()]);
                if !committed {
                    self.aborted.insert((start, end));
                }
            }
            Step::Replicate { gap } => {
                let value = self.value();
                let mut builder = BatchBuilder::new(end.plus(gap)).leader_epoch(EPOCH);
                builder.append(NOW_MS, key(&value), Some(value.as_bytes()));
                self.log().append_follower(builder.build(), EPOCH, NOW_MS)?;
                self.end = end.plus(gap + 1);
                self.note(end.plus(gap), vec![value]);
            }
            Step::Roll => self.log().roll(NOW_MS)?,
            Step::Flush => drop(self.log().flush()?),
            Step::Acknowledge => {
                self.acknowledged = end;
                let reader = self.log().reader();
                assert_eq!(reader.set_high_watermark(end), end);
                let unstable = self.producers.values().filter_map(|writer| writer.transaction_start).min();
                assert_eq!(reader.last_stable_offset(), unstable.unwrap_or(end).max(self.start));
            }
            Step::Truncate { back } => {
                // Never truncate acknowledged records, since a real leader would not ask for that.
                let offset = end.plus(-back).max(self.acknowledged).max(self.start);
                // If the truncation fails partway, the records from `uncertain` onward may or may not survive. Allow
                // a margin of four records, because `offset` may be inside a batch, which is then removed whole.
                self.uncertain = offset.plus(-4);
                let found = self.log().truncate_to(offset, NOW_MS)?;
                assert!(found <= offset, "{found} {offset}");
                self.cut(found);
            }
            Step::Restart { ahead } => {
                self.uncertain = Offset(0);
                self.log().truncate_fully_and_start_at(end.plus(ahead), NOW_MS)?;
                self.cut(Offset(0));
                self.producers.clear();
                (self.start, self.end) = (end.plus(ahead), end.plus(ahead));
                self.acknowledged = self.end;
            }
            Step::DeleteRecords { part } => {
                let span = (self.acknowledged.0 - self.start.0) as f64 * part;
                let offset = self.start.plus(span as i64);
                self.start = self.log().set_start_offset(offset);
                assert_eq!(self.start, offset);
            }
            Step::Reclaim { delete_first } => {
                let result = self.log().reclaim(NOW_MS, delete_first);
                let start = self.log().reader().start_offset();
                assert!(start >= self.start && start <= self.acknowledged.max(self.start), "{start}");
                self.start = start;
                result?;
            }
            Step::Reopen { clean } => {
                let log = self.log.take().unwrap();
                self.recovery_point = log.recovery_point();
                let clean = clean && log.close().is_ok();
                self.open(clean)?;
            }
        }
        self.uncertain = self.end;
        Ok(())
    }

    /// Truncates the model at `end`.
    fn cut(&mut self, end: Offset) {
        self.end = end;
        self.records.split_off(&end);
        self.aborted.retain(|(_, marker)| *marker < end);
        // The model cannot roll its producers back, so it rebuilds them from the log.
        let log = self.log.as_ref().unwrap();
        self.producers = log
            .active_producers()
            .map(|(id, producer)| {
                let writer = Writer {
                    next_sequence: producer.last_sequence() + 1,
                    transaction_start: producer.transaction_start,
                    last_offset: producer.last_offset().unwrap_or(end.plus(-1)),
                };
                (id.0, writer)
            })
            .collect();
    }

    fn open(&mut self, clean: bool) -> Result<(), AppendError> {
        let last_stop = LastStop {
            clean,
            offsets: Offsets { recovery_point: self.recovery_point, start: self.start, ..Offsets::default() },
        };
        let mut log = Log::open_replica(&self.dir.path().join("t-0"), config(), last_stop, NOW_MS)
            .map_err(file_error)?;
        log.reader().set_high_watermark(self.acknowledged);
        // Set the log start offset again. Recovery trusts a checkpointed log start offset only if the leader epoch
        // checkpoint confirms it, and this test advances the offset without writing that file.
        log.set_start_offset(self.start);
        assert_eq!(log.reader().damage(), [], "an interrupted operation is no damage");
        self.log = Some(log);
        Ok(())
    }

    /// Reopens the log after an error that left the disk state uncertain. It may have an unacknowledged last
    /// batch, or be partly truncated.
    pub(super) fn recover(&mut self) {
        if let Some(log) = self.log.take() {
            self.recovery_point = log.recovery_point();
        }
        self.open(false).unwrap();
        let end = self.end;
        let found = self.log().truncate_to(end, NOW_MS).unwrap();
        assert!(found >= self.uncertain, "{found} {}", self.uncertain);
        let reader = self.log().reader();
        (self.start, self.acknowledged) = (reader.start_offset(), reader.high_watermark());
        self.cut(found);
        self.uncertain = found;
    }

    /// Compares the log with the model.
    pub(super) fn check(&self) {
        let log = self.log.as_ref().unwrap();
        let reader = log.reader();
        assert_eq!((reader.start_offset(), reader.end_offset()), (self.start, self.end));
        let expected: Vec<_> =
            self.records.range(self.start..).map(|(offset, value)| format!("{offset}={value}")).collect();
        let found = records(log, self.start.0);
        // Compare only the last records read, because the first batch may begin before the log start offset.
        assert_eq!(found.get(found.len().saturating_sub(expected.len())..).unwrap(), expected);
        for &(first, marker) in self.aborted.iter().filter(|(first, _)| *first >= self.start) {
            let aborted = reader.aborted_transactions(marker, self.end).unwrap();
            assert!(
                aborted.iter().any(|a| (a.first_offset, a.last_offset) == (first, marker)),
                "{first} {marker}"
            );
        }
        for (id, writer) in &self.producers {
            let Some(producer) = log.producers.get(ProducerId(*id)) else {
                // The log may forget a producer only if all of that producer's records were deleted. It does so when
                // the disk is too full to write a producer snapshot.
                assert!(writer.last_offset < self.start, "{id}: {writer:?}");
                continue;
            };
            assert_eq!(producer.last_sequence() + 1, writer.next_sequence, "{id}");
            assert_eq!(producer.transaction_start, writer.transaction_start, "{id}");
        }
    }
}

fn file_error(error: OpenError) -> AppendError {
    match error {
        OpenError::File(error) => AppendError::File(error),
        damaged => panic!("{damaged}"),
    }
}

pub(super) fn transactional(producer: i64, sequence: i32, value: &str) -> Bytes {
    let builder = BatchBuilder::new(Offset(0)).producer(ProducerId(producer), ProducerEpoch(0), sequence);
    let mut builder = builder.transactional();
    builder.append(NOW_MS, key(value), Some(value.as_bytes()));
    builder.build()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]
    #[test]
    fn a_log_holds_what_its_model_holds(steps in proptest::collection::vec(step(), 1..60)) {
        let mut model = Model::new();
        for step in &steps {
            model.take(step).unwrap();
            model.check();
        }
        model.take(&Step::Reopen { clean: false }).unwrap();
        model.check();
    }
}
