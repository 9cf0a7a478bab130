//! Classic members: their timeouts, and their groups' changes of type.

use coordinator::group::{Client, Join};
use coordinator::journal::{CoordinatorShard as _, Reply};
use kafka_protocol::ResponseError::{self, RebalanceInProgress};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, SyncGroupRequest, SyncGroupResponse,
};
use kafka_protocol::protocol::StrBytes;
use tokio::sync::oneshot::Receiver;

use super::consumer::{beat, join, send, start};
use super::harness::{GROUP, Harness, PLAIN};
use super::streams;

/// Version 0 of the consumer protocol, without topics and user data. An empty assignment has the same bytes.
const SUBSCRIPTION: &[u8] = &[0, 0, 0, 0, 0, 0, 255, 255, 255, 255];

impl Harness {
    pub(super) fn join_static(&mut self) -> Receiver<JoinGroupResponse> {
        self.join_static_with(SUBSCRIPTION.to_vec(), 3_000)
    }

    fn join_static_with(
        &mut self,
        subscription: Vec<u8>,
        rebalance_timeout_ms: i32,
    ) -> Receiver<JoinGroupResponse> {
        self.join_as(StrBytes::default(), subscription, rebalance_timeout_ms)
    }

    fn join_as(
        &mut self,
        member_id: StrBytes,
        subscription: Vec<u8>,
        rebalance_timeout_ms: i32,
    ) -> Receiver<JoinGroupResponse> {
        let protocol =
            JoinGroupRequestProtocol::default().with_name("range".into()).with_metadata(subscription.into());
        let request = JoinGroupRequest::default()
            .with_group_id(StrBytes::from(GROUP).into())
            .with_member_id(member_id)
            .with_group_instance_id(Some("instance".into()))
            .with_session_timeout_ms(30_000)
            .with_rebalance_timeout_ms(rebalance_timeout_ms)
            .with_protocol_type("consumer".into())
            .with_protocols(vec![protocol]);
        let (reply, response) = Reply::channel();
        let join =
            Join { request, client: Client::default(), takes_id_first: true, can_skip_assignment: true };
        self.groups.join(join, reply, self.now);
        response
    }

    /// A classic group whose only member has its JoinGroup response.
    pub(super) fn with_classic_leader() -> (Self, JoinGroupResponse) {
        let mut harness = Self::new(&[("t", 1)]);
        let joined = harness.join_static();
        harness.wait(3_000);
        let joined = harness.finish(joined);
        (harness, joined)
    }

    pub(super) fn sync(
        &mut self,
        joined: &JoinGroupResponse,
        assignment: &'static [u8],
    ) -> Receiver<SyncGroupResponse> {
        let assignment = SyncGroupRequestAssignment::default()
            .with_member_id(joined.member_id.clone())
            .with_assignment(assignment.into());
        let request = SyncGroupRequest::default()
            .with_group_id(StrBytes::from(GROUP).into())
            .with_member_id(joined.member_id.clone())
            .with_generation_id(joined.generation_id)
            .with_assignments(vec![assignment]);
        let (reply, response) = Reply::channel();
        self.groups.sync(request, reply, self.now);
        response
    }

    pub(super) fn classic_heartbeat(&mut self, joined: &JoinGroupResponse) -> Result<(), ResponseError> {
        let request = HeartbeatRequest::default()
            .with_group_id(StrBytes::from(GROUP).into())
            .with_member_id(joined.member_id.clone())
            .with_group_instance_id(Some("instance".into()))
            .with_generation_id(joined.generation_id);
        self.groups.heartbeat(&request, self.now)
    }

    /// A consumer group with the classic member that is returned, and the member `new`.
    fn with_mixed_group() -> (Self, JoinGroupResponse) {
        let (mut harness, joined) = Self::with_classic_leader();
        let synced = harness.sync(&joined, SUBSCRIPTION);
        harness.finish(synced);
        assert_eq!(send(&mut harness, join("new")).error_code, 0);
        (harness, joined)
    }
}

#[test]
fn no_rebalance_timeout_makes_a_timer_loop() {
    for timeout_ms in [0, -1, -5, 1] {
        let mut harness = Harness::new(&[("t", 1)]);
        let joined = harness.join_static_with(SUBSCRIPTION.to_vec(), timeout_ms);
        harness.wait(3_000);
        let joined = harness.finish(joined);
        let synced = harness.sync(&joined, SUBSCRIPTION);
        harness.finish(synced);
        // The member's rebalance begins when a member of the other protocol has come and gone.
        send(&mut harness, join("new"));
        send(&mut harness, beat("new", -1));
        for _ in 0..2 {
            harness.wait(10);
            assert!(harness.groups.deadline() > Some(harness.now + 500), "{timeout_ms}");
            harness.reload();
        }
    }
}

#[test]
fn a_downgraded_group_rebalances_after_a_failover() {
    let (mut harness, _) = Harness::with_mixed_group();
    let joined = harness.join_static();
    let joined = harness.finish(joined);
    send(&mut harness, beat("new", -1));
    harness.reload();
    assert_eq!(harness.group_types(), ["classic"]);
    assert_eq!(harness.classic_heartbeat(&joined), Err(RebalanceInProgress));
}

#[test]
fn a_member_that_is_being_removed_gets_no_assignment() {
    let (mut harness, _) = Harness::with_mixed_group();
    let joined = harness.join_static();
    let joined = harness.finish(joined);
    harness.now += 31_000;
    harness.groups.tick(harness.now);
    let synced = harness.sync(&joined, SUBSCRIPTION);
    assert_eq!(harness.finish(synced).error_code, ResponseError::UnknownMemberId.code());
}

#[test]
fn a_refused_downgrade_leaves_no_member_behind() {
    let (mut harness, _) = Harness::with_mixed_group();
    start(&mut harness, beat("new", -1));
    start(&mut harness, join("newer"));
    harness.fail();
    send(&mut harness, join("newest"));
    let members = harness.consumer_members();
    harness.reload();
    assert_eq!((members.len(), harness.consumer_members()), (3, members));
}

#[test]
fn a_former_group_type_does_not_return_when_its_tombstones_were_refused() {
    let mut harness = Harness::new(&[("in", 1)]);
    for request in [streams::join("a", vec![streams::reading("0", &["in"])]), streams::beat("a", -1)] {
        let response = harness.send_streams(request);
        harness.finish(response);
    }
    harness.join_static();
    harness.fail();
    let joined = harness.join_static();
    harness.wait(3_000);
    let joined = harness.finish(joined);
    let synced = harness.sync(&joined, SUBSCRIPTION);
    harness.finish(synced);
    harness.log.compact();
    harness.reload();
    assert_eq!(harness.group_types(), ["classic"]);
}

#[test]
fn offset_delete_reads_a_subscription_that_lacks_later_fields() {
    let mut harness = Harness::new(&[("t", 1)]);
    // Version 1 with the topic `t`, which ends before its owned partitions.
    let joined = harness.join_static_with(vec![0, 1, 0, 0, 0, 1, 0, 1, b't', 255, 255, 255, 255], 3_000);
    harness.wait(3_000);
    harness.finish(joined);
    assert_eq!(harness.groups.topics_in_use(&GROUP.into()), Ok(["t".to_owned()].into()));
}

#[test]
fn a_member_has_its_whole_session_after_a_slow_load() {
    let (mut harness, joined) = Harness::with_classic_leader();
    let synced = harness.sync(&joined, SUBSCRIPTION);
    harness.finish(synced);
    harness.reload();
    harness.now += 60_000;
    harness.groups.loaded(harness.now);
    harness.wait(1);
    assert_eq!(harness.classic_heartbeat(&joined), Ok(()));
}

#[test]
fn a_group_whose_downgrade_is_too_large_stays_a_consumer_group() {
    let (mut harness, _) = Harness::with_mixed_group();
    harness.groups.set_batch_bytes_max(400);
    send(&mut harness, beat("new", -1));
    assert_eq!((harness.group_types(), harness.consumer_members().len()), (vec!["consumer".to_owned()], 1));
}

#[test]
fn a_group_whose_assignments_have_user_data_is_not_upgraded() {
    let assignments: [(&[u8], &str); 3] = [
        (SUBSCRIPTION, "consumer"),
        (&[0, 0, 0, 0, 0, 0, 0, 0, 0, 0], "consumer"),
        (&[0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 7], "classic"),
    ];
    for (assignment, group_type) in assignments {
        let (mut harness, joined) = Harness::with_classic_leader();
        let synced = harness.sync(&joined, assignment);
        harness.finish(synced);
        let is_refused = send(&mut harness, join("new")).error_code == ResponseError::GroupIdNotFound.code();
        assert_eq!((&*harness.group_types()[0], is_refused), (group_type, group_type == "classic"));
    }
}

#[test]
fn a_member_of_a_mixed_group_that_only_heartbeats_is_removed() {
    let (mut harness, joined) = Harness::with_mixed_group();
    for _ in 0..3 {
        assert_eq!(harness.classic_heartbeat(&joined), Err(RebalanceInProgress));
        harness.wait(1_000);
    }
    assert_eq!(harness.classic_heartbeat(&joined), Err(ResponseError::UnknownMemberId));
}

#[test]
fn a_member_of_a_mixed_group_that_rejoins_stays() {
    let (mut harness, joined) = Harness::with_mixed_group();
    assert_eq!(harness.classic_heartbeat(&joined), Err(RebalanceInProgress));
    let rejoined = harness.join_as(joined.member_id, SUBSCRIPTION.to_vec(), 3_000);
    let rejoined = harness.finish(rejoined);
    harness.wait(5_000);
    assert_eq!(harness.classic_heartbeat(&rejoined), Ok(()));
}

#[test]
fn offsets_expire_only_once_a_rebalance_has_ended() {
    let mut harness = Harness::new(&[("t", 1)]);
    let config = coordinator::group::GroupConfig::default();
    let has_offset = |harness: &Harness| {
        let partition = wire::ids::TopicPartition::new("t", 0);
        harness.groups.committed_offset(&GROUP.into(), &partition, false).unwrap().is_some()
    };
    harness.commit(("", -1), ("t", 0), PLAIN).unwrap();
    harness.wait(config.offsets_retention_ms - 1);
    // The member reads no topic. It keeps its session, and delays its SyncGroup beyond a check for expiry.
    let joined = harness.join_static_with(SUBSCRIPTION.to_vec(), i32::MAX);
    harness.wait(3_000);
    let joined = harness.finish(joined);
    let stay_for_an_hour = |harness: &mut Harness| {
        for _ in 0..360 {
            harness.wait(10_000);
            harness.classic_heartbeat(&joined).unwrap();
        }
    };
    stay_for_an_hour(&mut harness);
    assert!(has_offset(&harness));

    let synced = harness.sync(&joined, SUBSCRIPTION);
    harness.finish(synced);
    stay_for_an_hour(&mut harness);
    assert!(!has_offset(&harness));
}
