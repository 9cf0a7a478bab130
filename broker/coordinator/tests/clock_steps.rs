//! Tests jumps of the wall clock while a coordinator runs. Timeouts must be unaffected, and persisted timestamps must
//! use the new time.

use std::sync::Arc;

use coordinator::group::{Commit, CommittedOffset, Groups};
use coordinator::journal::{CoordinatorShard, Millis, Reply};
use coordinator::transaction::{Init, Sender, Status, Transactions};
use wire::ids::{LeaderEpoch, Offset, ProducerId, TopicPartition};

use crate::log::Log;
use crate::topics::FixedTopics;

const START: Millis = 1_800_000_000_000;
const HOUR: Millis = 3_600_000;
const MONTH: Millis = 30 * 24 * HOUR;
const TIMEOUT_MS: i32 = 20_000;

fn status_at(transactions: &mut Transactions, log: &mut Log, now: Millis) -> Status {
    transactions.tick(now);
    log.append(transactions, Ok(()), now);
    transactions.get(&"id".into()).unwrap().status
}

/// A coordinator whose wall clock was set ahead by `offset_ms` before a transaction began.
fn with_open_transaction(log: &mut Log, offset_ms: Millis) -> Transactions {
    let mut transactions = Transactions::new(Arc::default());
    transactions.set_wall_offset(offset_ms);
    let init =
        Init { transactional_id: "id".into(), timeout_ms: TIMEOUT_MS, expected: None, fresh: ProducerId(1) };
    let (reply, mut response) = Reply::channel();
    transactions.init(init, reply, START);
    log.append(&mut transactions, Ok(()), START);

    let producer = response.try_recv().unwrap().unwrap();
    let partitions = [TopicPartition::new("t", 0)].into();
    transactions.add_partitions(
        &"id".into(),
        producer,
        partitions,
        Sender::Producer,
        Reply::channel().0,
        START,
    );
    log.append(&mut transactions, Ok(()), START);
    transactions
}

#[test]
fn a_transaction_times_out_after_its_timeout_however_the_clock_is_set() {
    let deadline = START + Millis::from(TIMEOUT_MS);
    for offset_ms in [-MONTH, -2 * HOUR, 2 * HOUR, MONTH] {
        let mut log = Log::default();
        let mut transactions = with_open_transaction(&mut log, 0);
        transactions.set_wall_offset(offset_ms);
        assert_eq!(status_at(&mut transactions, &mut log, deadline - 1), Status::Ongoing);
        assert_ne!(status_at(&mut transactions, &mut log, deadline), Status::Ongoing);
    }
}

#[test]
fn the_next_coordinator_finds_the_corrected_start_time() {
    for offset_ms in [-2 * HOUR, 2 * HOUR] {
        let mut log = Log::default();
        with_open_transaction(&mut log, offset_ms);
        let wall = START + offset_ms;
        let next = log.load(Transactions::new(Arc::default()), wall + 5000);
        assert_eq!(next.get(&"id".into()).unwrap().started_at, Some(wall));
    }
}

#[test]
fn offsets_expire_by_the_corrected_clock() {
    // Boot once with the clock a month ahead, and once with it a month behind.
    for boot_error_ms in [MONTH, -MONTH] {
        let topics = FixedTopics::new(&[("t", 1)]);
        let now = START + boot_error_ms;
        let mut groups = Groups::new(Arc::default(), Arc::new(topics), now);
        groups.set_wall_offset(-boot_error_ms);
        let offset = CommittedOffset {
            offset: Offset(1),
            leader_epoch: LeaderEpoch::NONE,
            metadata: "".into(),
            committed_at: START,
            expires_at: None,
        };
        let commit = Commit {
            group_id: "g".into(),
            member_id: "".into(),
            instance_id: None,
            generation: -1,
            producer: None,
            offsets: vec![(TopicPartition::new("t", 0), offset)],
        };
        let mut log = Log::default();
        groups.commit(commit, Reply::channel().0, now);
        log.append(&mut groups, Ok(()), now);

        for (later_ms, kept) in [(24 * HOUR, 1), (8 * 24 * HOUR, 0)] {
            groups.tick(now + later_ms);
            log.append(&mut groups, Ok(()), now + later_ms);
            assert_eq!(groups.committed_partitions(&"g".into()).len(), kept, "{boot_error_ms} {later_ms}");
        }
    }
}
