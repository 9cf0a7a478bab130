//! Share groups whose persister is slow or fails, and the state of share partitions.

use coordinator::group::{Client, PersisterOperation, ShareHeartbeat};
use coordinator::journal::Reply;
use coordinator::share::{
    AcknowledgeType, Acknowledgement, AcquireSize, Deliveries, DeliveryLimits, ShareStates, StateWrite,
};
use kafka_protocol::ResponseError::{self, CoordinatorNotAvailable};
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse as Response};
use kafka_protocol::protocol::StrBytes;
use tokio::sync::oneshot::Receiver;
use uuid::Uuid;
use wire::ids::{LeaderEpoch, Offset, TopicId};
use wire::records::share_state::{SharePartitionKey, StateBatch};

use super::harness::{GROUP, Harness};
use crate::log::Log;

const FIRST: TopicId = TopicId(Uuid::from_u128(1));

type Answer = Reply<Result<(), ResponseError>>;

fn key() -> SharePartitionKey {
    SharePartitionKey { group_id: GROUP.into(), topic_id: FIRST, partition: 0 }
}

fn beat(member: &str, epoch: i32) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest::default()
        .with_group_id(StrBytes::from(GROUP).into())
        .with_member_id(member.to_owned().into())
        .with_member_epoch(epoch)
}

impl Harness {
    pub(super) fn send_share(&mut self, member: &str, epoch: i32, topics: &[&str]) -> Receiver<Response> {
        let topics = topics.iter().map(|it| StrBytes::from((*it).to_owned()).into()).collect();
        self.start_share(beat(member, epoch).with_subscribed_topic_names(Some(topics)))
    }

    fn start_share(&mut self, request: ShareGroupHeartbeatRequest) -> Receiver<Response> {
        let (reply, response) = Reply::channel();
        self.groups.share_heartbeat(ShareHeartbeat { request, client: Client::default(), reply }, self.now);
        response
    }

    /// Commits writes and answers persister requests for a while. Returns what the persister was asked.
    fn persist(&mut self, outcome: Result<(), ResponseError>) -> Vec<PersisterOperation> {
        let mut operations = Vec::new();
        for _ in 0..8 {
            self.wait(0);
            for request in self.groups.take_persister_requests() {
                operations.push(request.kind.clone());
                self.groups.returned(request, outcome, self.now);
            }
        }
        operations
    }

    fn share(&mut self, member: &str, epoch: i32, topics: &[&str]) -> Response {
        let response = self.send_share(member, epoch, topics);
        self.persist(Ok(()));
        self.finish(response)
    }
}

fn assigned(response: &Response) -> Vec<u128> {
    response
        .assignment
        .iter()
        .flat_map(|it| &it.topic_partitions)
        .map(|topic| topic.topic_id.as_u128())
        .collect()
}

#[test]
fn a_member_gets_its_assignment_once_from_a_new_coordinator() {
    let mut harness = Harness::new(&[("t", 1)]);
    let joined = harness.share("a", 0, &["t"]);
    assert_eq!(assigned(&joined), [1]);
    harness.reload();
    for assignment in [joined.assignment, None] {
        let response = harness.start_share(beat("a", joined.member_epoch));
        let response = harness.finish(response);
        assert_eq!((response.member_epoch, response.assignment), (joined.member_epoch, assignment));
    }
}

#[test]
fn members_with_different_topics_join_together() {
    let mut harness = Harness::new(&[("t", 1), ("u", 1)]);
    let joins = [harness.send_share("a", 0, &["t"]), harness.send_share("b", 0, &["u"])];
    harness.persist(Ok(()));
    assert_eq!(joins.map(|joined| assigned(&harness.finish(joined))), [[1], [2]]);
}

#[test]
fn a_member_loses_an_unsubscribed_topic_at_once() {
    let mut harness = Harness::new(&[("t", 1), ("u", 1)]);
    let joined = harness.share("a", 0, &["t"]);
    let changed = harness.share("a", joined.member_epoch, &["u"]);
    assert!(changed.assignment.is_some() && !assigned(&changed).contains(&1), "{changed:?}");
}

#[test]
fn a_group_that_is_deleted_while_its_partitions_are_initialized_leaves_no_state() {
    let mut harness = Harness::new(&[("t", 1)]);
    harness.groups.reset_shared(&GROUP.into(), vec![(FIRST, 0, Offset(0))], Reply::channel().0, harness.now);
    let deleted = harness.start_delete();
    let operations = harness.persist(Ok(()));
    assert_eq!(harness.finish(deleted), Ok(()));
    assert!(
        matches!(operations.last(), Some(PersisterOperation::Forget { partitions }) if *partitions == [(FIRST, 0)])
    );
}

#[test]
fn offsets_are_not_altered_while_their_deletion_waits_for_a_retry() {
    let mut harness = Harness::new(&[("t", 1)]);
    harness.share("a", 0, &["t"]);
    harness.share("a", -1, &["t"]);
    harness.groups.forget_shared(&GROUP.into(), [FIRST].into(), Reply::channel().0, harness.now);
    harness.persist(Err(CoordinatorNotAvailable));
    let (reply, altered) = Reply::channel();
    harness.groups.reset_shared(&GROUP.into(), vec![(FIRST, 0, Offset(0))], reply, harness.now);
    assert_eq!(harness.finish(altered), Err(CoordinatorNotAvailable));
}

#[test]
fn a_partition_resumes_inside_a_large_batch() {
    let limits = DeliveryLimits { deliveries_max: 5, in_flight_max: 10, lock_ms: 4_000 };
    let released =
        StateBatch { first_offset: Offset(0), last_offset: Offset(19), delivery_state: 0, delivery_count: 1 };
    let mut deliveries = Deliveries::new(limits, Offset(0), false, &[released]);
    let size = AcquireSize { records_max: 20, is_limit_strict: true, portion: 20 };
    let acquired =
        deliveries.acquire(&"a".into(), (Offset(0), Offset(36)), &[(Offset(0), Offset(35))], size, 0);
    assert_eq!(acquired.first().map(|it| it.first), Some(Offset(0)));
}

#[test]
fn a_failed_write_gives_no_record_back_to_a_member_that_has_left() {
    let limits = DeliveryLimits { deliveries_max: 5, in_flight_max: 1, lock_ms: 60_000 };
    let mut deliveries = Deliveries::new(limits, Offset(0), false, &[]);
    let size = AcquireSize { records_max: 1, is_limit_strict: true, portion: 1 };
    deliveries.acquire(&"a".into(), (Offset(0), Offset(1)), &[(Offset(0), Offset(0))], size, 0);
    let accepted = Acknowledgement { first: Offset(0), last: Offset(0), verdict: AcknowledgeType::Accept };
    deliveries.acknowledge(&"a".into(), &[accepted], Reply::channel().0, 1);
    deliveries.take_write(1).unwrap();

    deliveries.abandon(&"a".into());
    deliveries.tick(2);
    assert_eq!(deliveries.next(), None, "the write may still succeed");
    deliveries.written(Err(CoordinatorNotAvailable), 3);
    deliveries.tick(3);
    assert_eq!(deliveries.next(), Some(Offset(0)));
}

#[test]
fn a_full_window_that_compaction_has_removed_does_not_stop_the_partition() {
    let limits = DeliveryLimits { deliveries_max: 5, in_flight_max: 10, lock_ms: 4_000 };
    let released =
        StateBatch { first_offset: Offset(0), last_offset: Offset(9), delivery_state: 0, delivery_count: 1 };
    for first in [10, 15].map(Offset) {
        let mut deliveries = Deliveries::new(limits, Offset(0), false, std::slice::from_ref(&released));
        let size = AcquireSize { records_max: 5, is_limit_strict: true, portion: 5 };
        let acquired =
            deliveries.acquire(&"a".into(), (Offset(0), Offset(20)), &[(first, Offset(19))], size, 0);
        assert_eq!(acquired.first().map(|it| it.first), Some(first));
    }
}

#[test]
fn reinitialization_fences_older_state_epochs() {
    let (mut states, mut log, now) = (ShareStates::default(), Log::default(), 1);
    let mut send = |step: &mut dyn FnMut(&mut ShareStates, Answer)| {
        let (reply, mut response) = Reply::channel();
        step(&mut states, reply);
        log.append(&mut states, Ok(()), now);
        response.try_recv().expect("an answer")
    };
    let write = |state_epoch| StateWrite {
        state_epoch,
        leader_epoch: LeaderEpoch(0),
        start: Offset(9),
        batches: Vec::new(),
    };
    let unknown = Err(ResponseError::InvalidRequest);
    assert_eq!(send(&mut |states, reply| states.write(key(), write(1), reply, now)), unknown);
    assert_eq!(send(&mut |states, reply| states.initialize(key(), 1, Offset(-1), reply, now)), Ok(()));
    assert_eq!(send(&mut |states, reply| states.write(key(), write(1), reply, now)), Ok(()));
    assert_eq!(send(&mut |states, reply| states.initialize(key(), 2, Offset(4), reply, now)), Ok(()));
    let fenced = Err(ResponseError::FencedStateEpoch);
    assert_eq!(send(&mut |states, reply| states.write(key(), write(1), reply, now)), fenced);
    assert_eq!(send(&mut |states, reply| states.initialize(key(), 1, Offset(0), reply, now)), fenced);
    assert_eq!(send(&mut |states, reply| states.delete(key(), reply, now)), Ok(()));
    assert_eq!(send(&mut |states, reply| states.initialize(key(), 1, Offset(0), reply, now)), Ok(()));
    assert_eq!(states.get(&key()).map(|state| state.start), Some(Offset(0)));
}

#[test]
fn an_added_partition_starts_at_its_first_record() {
    for is_reloaded in [false, true] {
        let mut harness = Harness::new(&[("t", 1), ("u", 1)]);
        let joined = harness.share("a", 0, &["t"]);
        harness.cluster.add_partition("t");
        if is_reloaded {
            harness.reload();
        }
        harness.send_share("a", joined.member_epoch, &["t", "u"]);
        let starts = harness.persist(Ok(())).into_iter().flat_map(|operation| match operation {
            PersisterOperation::Initialize { partitions, .. } => partitions,
            other => panic!("{other:?}"),
        });
        let second = TopicId(Uuid::from_u128(2));
        assert_eq!(Vec::from_iter(starts), [(FIRST, 1, Offset(0)), (second, 0, Offset(-1))]);
    }
}
