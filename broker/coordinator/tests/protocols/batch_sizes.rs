//! Changes that exceed one batch together, or alone.

use coordinator::group::GroupConfig;
use coordinator::journal::{AppendError, CoordinatorShard as _, Reply};
use kafka_protocol::ResponseError::{CoordinatorNotAvailable, InvalidCommitOffsetSize};
use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicPartition;

use super::consumer::{join, start};
use super::harness::{GROUP, Harness, PLAIN};
use super::pending_writes::MANUAL;

const BYTES_MAX: usize = 2_000;
const COUNT: i32 = 200;

impl Harness {
    fn with_small_batches() -> Self {
        let mut harness = Self::new(&[("t", 1)]);
        harness.groups.set_batch_bytes_max(BYTES_MAX);
        harness
    }

    fn with_many_offsets() -> Self {
        let mut harness = Self::with_small_batches();
        (0..COUNT).for_each(|partition| harness.commit(MANUAL, ("t", partition), PLAIN).unwrap());
        harness
    }

    fn append_what_fits(&mut self) {
        self.log.append_up_to(&mut self.groups, BYTES_MAX, self.now);
    }

    fn offsets_after_failover(&mut self) -> usize {
        self.append_what_fits();
        self.reload();
        self.groups.committed_partitions(&GROUP.into()).len()
    }
}

#[test]
fn members_that_join_and_expire_together_take_several_batches() {
    let mut harness = Harness::with_small_batches();
    let request = |number: i32| join("").with_member_id(number.to_string().into());
    let joins: Vec<_> = (0..COUNT).map(|number| start(&mut harness, request(number))).collect();
    harness.append_what_fits();
    assert!(joins.into_iter().all(|mut joined| joined.try_recv().unwrap().error_code == 0));

    harness.now += GroupConfig::default().consumer_session_timeout_ms;
    for _ in 0..COUNT {
        harness.now += 1;
        harness.groups.tick(harness.now);
        harness.append_what_fits();
    }
    harness.reload();
    assert_eq!(harness.consumer_members(), [""; 0]);
}

#[test]
fn share_members_that_wait_for_the_persister_take_several_batches() {
    let mut harness = Harness::with_small_batches();
    let joins: Vec<_> = (0..20).map(|number| harness.send_share(&number.to_string(), 0, &["t"])).collect();
    harness.append_what_fits();
    let request = harness.groups.take_persister_requests().remove(0);
    harness.groups.returned(request, Ok(()), harness.now);
    harness.append_what_fits();
    assert!(joins.into_iter().all(|mut joined| joined.try_recv().unwrap().error_code == 0));
}

#[test]
fn an_oversized_join_fails_alone() {
    let mut harness = Harness::with_small_batches();
    let large =
        join("large").with_subscribed_topic_names(Some(vec![StrBytes::from("t".repeat(BYTES_MAX)).into()]));
    let [a, b, large] = [join("a"), join("b"), large].map(|request| start(&mut harness, request));
    let (reply, mut read) = Reply::channel();
    harness.groups.after_changes(&GROUP.into(), reply);
    let joins = [a, b, large, start(&mut harness, join("c"))];
    harness.append_what_fits();
    assert_eq!(read.try_recv(), Ok(Err(CoordinatorNotAvailable)));
    let codes = joins.map(|mut joined| joined.try_recv().unwrap().error_code);
    assert_eq!(codes, [0, 0, InvalidCommitOffsetSize.code(), CoordinatorNotAvailable.code()]);
}

#[test]
fn many_offsets_expire() {
    let mut harness = Harness::with_many_offsets();
    harness.now += GroupConfig::default().offsets_retention_ms;
    harness.groups.tick(harness.now);
    assert_eq!(harness.offsets_after_failover(), 0);
}

#[test]
fn many_offsets_are_deleted_alone_or_with_their_group() {
    for is_alone in [true, false] {
        let mut harness = Harness::with_many_offsets();
        let (reply, mut deleted) = Reply::channel();
        if is_alone {
            let partitions = (0..COUNT).map(|partition| TopicPartition::new("t", partition)).collect();
            harness.groups.delete_offsets(&GROUP.into(), partitions, reply);
        } else {
            harness.groups.delete(&GROUP.into(), reply, harness.now);
        }
        assert_eq!((harness.offsets_after_failover(), deleted.try_recv()), (0, Ok(Ok(()))));
    }
}

#[test]
fn a_deletion_fails_if_one_of_its_batches_does() {
    let mut harness = Harness::with_many_offsets();
    let mut deleted = harness.start_delete();
    for (index, entry) in harness.groups.take_entries().into_iter().enumerate() {
        let outcome =
            if index == 0 { Err(AppendError::Unavailable) } else { Ok(harness.log.write(entry.content)) };
        harness.groups.appended(entry.then, outcome, harness.now);
    }
    assert_eq!(deleted.try_recv(), Ok(Err(CoordinatorNotAvailable)));
    harness.start_delete();
    assert_eq!(harness.offsets_after_failover(), 0);
}

#[test]
fn members_that_join_behind_a_deletion_take_several_batches() {
    let mut harness = Harness::with_small_batches();
    harness.commit(MANUAL, ("t", 0), PLAIN).unwrap();
    harness.start_delete();
    let request = |number: i32| join("").with_member_id(number.to_string().into());
    let joins: Vec<_> = (0..COUNT).map(|number| start(&mut harness, request(number))).collect();
    harness.append_what_fits();
    assert!(joins.into_iter().all(|mut joined| joined.try_recv().unwrap().error_code == 0));
    harness.reload();
    assert_eq!(harness.consumer_members().len(), COUNT as usize);
}
