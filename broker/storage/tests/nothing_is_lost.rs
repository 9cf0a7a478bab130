//! Tests that under any disk fault, acknowledged records are read back exactly once and in order.

use std::sync::Arc;

use crate::support::*;
use proptest::prelude::*;
use proptest::test_runner::{RngSeed, TestCaseError, TestRunner};
use quotafs::QuotaDir;
use quotafs::fault::{Effect, ErrorNumber, Operation, Rule};
use rustix::io::Errno;
use storage::{LogConfig, LogManager, PartitionError, PartitionLog, State};

#[derive(Clone, Debug)]
enum Step {
    Append {
        log: usize,
        size_bytes: usize,
    },
    Flush {
        log: usize,
    },
    /// The topic is deleted and re-created.
    Delete {
        log: usize,
    },
    Quota {
        mib: u64,
    },
    /// Makes every filesystem call of one kind fail from now on.
    Fault {
        operation: Operation,
        errno: Errno,
    },
    Restart {
        is_clean: bool,
    },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    use Operation::{Create, Fdatasync, Rename, Truncate, Unlink, Write};
    let log = 0..LOGS;
    let size = prop_oneof![Just(10), Just(10_000), Just(900_000)];
    let operation = prop::sample::select(vec![Write, Create, Fdatasync, Rename, Truncate, Unlink]);
    let errno = prop::sample::select(vec![Errno::IO, Errno::NOSPC, Errno::DQUOT, Errno::ROFS]);
    let step = prop_oneof![
        20 => (log.clone(), size).prop_map(|(log, size_bytes)| Step::Append { log, size_bytes }),
        2 => log.clone().prop_map(|log| Step::Flush { log }),
        1 => log.prop_map(|log| Step::Delete { log }),
        3 => (4_u64..32).prop_map(|mib| Step::Quota { mib }),
        1 => (operation, errno).prop_map(|(operation, errno)| Step::Fault { operation, errno }),
        2 => any::<bool>().prop_map(|is_clean| Step::Restart { is_clean }),
    ];
    prop::collection::vec(step, 1..60)
}

const LOGS: usize = 3;
const ROOMY: u64 = 256 * MIB;

/// The clients' view of one log.
#[derive(Default)]
struct Known {
    acknowledged: Vec<u64>,
    /// Records whose append or deletion failed. Each may be present at most once.
    refused: Vec<u64>,
}

impl Known {
    fn doubt(&mut self) {
        self.refused.append(&mut self.acknowledged);
    }
}

struct Run {
    manager: Arc<LogManager>,
    logs: [Option<PartitionLog>; LOGS],
    known: [Known; LOGS],
    next: u64,
    has_failed: bool,
    /// Dropped last, because unmounting needs all files to be closed.
    disk: QuotaDir,
}

fn topic(log: usize) -> String {
    format!("topic-{log}")
}

impl Run {
    async fn new() -> Self {
        let disk = QuotaDir::builder().quota(32 * MIB).build().unwrap();
        let manager = start(&[disk.path()]).await;
        let mut run = Self {
            disk,
            manager,
            logs: Default::default(),
            known: Default::default(),
            next: 0,
            has_failed: false,
        };
        run.find_logs().await;
        run
    }

    /// Opens or creates the logs, with small segments, so that they roll often.
    async fn find_logs(&mut self) {
        for (index, log) in self.logs.iter_mut().enumerate() {
            let config = LogConfig { segment_bytes: MIB, ..LogConfig::default() };
            let partition = partition(&topic(index));
            *log = self.manager.create(&partition, storage::Placement::Any, config).await.ok();
        }
    }

    async fn step(&mut self, step: Step) -> Result<(), TestCaseError> {
        match step {
            Step::Append { log, size_bytes } => self.append(log, size_bytes).await?,
            Step::Flush { log } => {
                if let Some(log) = &self.logs[log] {
                    let _ = log.flush().await;
                }
            }
            Step::Delete { log } => {
                let name = partition(&topic(log)).topic_partition;
                match self.manager.delete(&name).await {
                    Ok(false) => {}
                    Ok(true) => {
                        self.known[log] = Known::default();
                        self.find_logs().await;
                    }
                    Err(_) => self.known[log].doubt(),
                }
            }
            Step::Quota { mib } => self.disk.set_quota(mib * MIB).unwrap(),
            Step::Fault { operation, errno } => {
                self.has_failed = true;
                let rule = Rule::new("fault", Effect::Errno(ErrorNumber(errno))).on([operation]);
                let _ = self.disk.faults().add(rule);
            }
            Step::Restart { is_clean } => {
                self.disk.faults().clear();
                self.restart(is_clean).await;
            }
        }
        Ok(())
    }

    async fn append(&mut self, index: usize, size_bytes: usize) -> Result<(), TestCaseError> {
        let Some(log) = &self.logs[index] else { return Ok(()) };
        self.next += 1;
        match append(log, self.next, size_bytes).await {
            Ok(_) => self.known[index].acknowledged.push(self.next),
            Err(PartitionError::Unavailable(why)) => {
                self.known[index].refused.push(self.next);
                let may_be = why.state != State::Offline || self.has_failed;
                prop_assert!(may_be, "a full disk is no broken one: {why}");
            }
            Err(error) => return Err(TestCaseError::fail(error.to_string())),
        }
        Ok(())
    }

    async fn restart(&mut self, is_clean: bool) {
        if is_clean {
            self.manager.stop(None).await;
        }
        self.logs = Default::default();
        // Swap in a placeholder manager to drop the old one, which must release the log directory before the new one
        // opens it.
        let placeholder = tempfile::tempdir().unwrap();
        self.manager = start(&[placeholder.path()]).await;
        self.manager = start(&[self.disk.path()]).await;
        self.find_logs().await;
    }

    async fn check(mut self) -> Result<(), TestCaseError> {
        self.disk.faults().clear();
        self.disk.set_quota(ROOMY).unwrap();
        self.restart(false).await;
        wait_for(&self.manager, 0, State::Online).await;
        self.find_logs().await;
        for (log, known) in self.logs.iter().zip(&self.known) {
            let found = numbers(log.as_ref().unwrap()).await;
            let (refused, acknowledged): (Vec<u64>, Vec<u64>) =
                found.iter().partition(|number| known.refused.contains(number));
            prop_assert_eq!(&acknowledged, &known.acknowledged);
            prop_assert!(
                refused.is_sorted_by(|a, b| a < b),
                "a refused record is there twice: {:?}",
                refused
            );
        }
        Ok(())
    }
}

fn run(steps: Vec<Step>) -> Result<(), TestCaseError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let mut run = Run::new().await;
        for step in steps {
            run.step(step).await?;
        }
        run.check().await
    })
}

fn runs(cases: u32, rng_seed: RngSeed) {
    let config = ProptestConfig {
        cases,
        rng_seed,
        max_shrink_iters: 100,
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    TestRunner::new(config).run(&steps(), run).unwrap();
}

/// A log deletion that reports an error may still have taken effect. Here the disk fails after the partition
/// directory was renamed for deletion, so the records are gone.
#[test]
fn a_deletion_that_fails_half_way_may_have_deleted() {
    let fault = Step::Fault { operation: Operation::Truncate, errno: Errno::IO };
    let append = |log| Step::Append { log, size_bytes: 10 };
    run(vec![append(1), Step::Quota { mib: 4 }, append(2), fault, Step::Delete { log: 1 }]).unwrap();
}

#[test]
fn acknowledged_records_are_read_back_once_and_in_order() {
    runs(8, RngSeed::Fixed(6));
}

#[test]
#[ignore = "long"]
fn soak_acknowledged_records_are_read_back_once_and_in_order() {
    runs(500, RngSeed::Random);
}
