//! Tests how requests are handled while a group has uncommitted changes, and how the group rolls back after a failed
//! write.

use coordinator::group::{Client, GroupConfig, Groups, ShareHeartbeat};
use coordinator::journal::{AppendError, CoordinatorShard, Reply};
use kafka_protocol::ResponseError::{
    self, CoordinatorNotAvailable, GroupIdNotFound, NonEmptyGroup, StaleMemberEpoch, UnknownMemberId,
};
use kafka_protocol::messages::ShareGroupHeartbeatRequest;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::protocol::StrBytes;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::sync::oneshot::Receiver;
use wire::ids::TopicPartition;

use super::consumer::{beat, join, owning, partitions, send, start};
use super::harness::{GROUP, Harness, PLAIN};

pub(super) const MANUAL: (&str, i32) = ("", -1);
const TRANSACTIONAL: (bool, i16) = (true, 6);

impl Harness {
    pub(super) fn fail(&mut self) {
        self.log.append(&mut self.groups, Err(AppendError::Unavailable), self.now);
    }

    pub(super) fn start_delete(&mut self) -> Receiver<Result<(), ResponseError>> {
        let (reply, response) = Reply::channel();
        self.groups.delete(&GROUP.into(), reply, self.now);
        response
    }

    pub(super) fn has_offset(&self) -> bool {
        self.groups.committed_offset(&GROUP.into(), &TopicPartition::new("t", 0), false).unwrap().is_some()
    }

    pub(super) fn consumer_members(&self) -> Vec<String> {
        let members =
            self.groups.describe_consumer_group(&GROUP.into()).into_iter().flat_map(|it| it.members);
        members.map(|member| member.member_id.to_string()).collect()
    }
}

#[test]
fn a_pending_join_is_not_described_but_protects_the_group_and_its_offsets() {
    let mut harness = Harness::new(&[("t", 1)]);
    harness.commit(MANUAL, ("t", 0), PLAIN).unwrap();

    let mut joined = start(&mut harness, join("a"));
    assert!(joined.try_recv().is_err());
    assert_eq!(harness.group_types(), ["classic"]);
    assert!(harness.groups.topics_in_use(&GROUP.into()).unwrap().contains("t"));
    let mut deleted = harness.start_delete();
    assert!(deleted.try_recv().is_err());
    assert_eq!(harness.start_commit(MANUAL, ("t", 0), PLAIN).try_recv().unwrap(), Err(UnknownMemberId));

    // Let the offset retention period pass while the join is uncommitted. The member does not expire, because its
    // session starts only when it gets the response.
    harness.wait(GroupConfig::default().offsets_retention_ms);
    assert_eq!(harness.finish(joined).error_code, 0);
    assert_eq!(harness.finish(deleted), Err(NonEmptyGroup));
    assert_eq!(harness.consumer_members(), ["a"]);
    assert!(harness.has_offset());
}

#[test]
fn a_member_cannot_commit_a_partition_whose_release_is_pending() {
    let mut harness = Harness::new(&[("t", 2)]);
    send(&mut harness, join("a"));
    send(&mut harness, join("b"));
    let kept = partitions(&send(&mut harness, beat("a", 2)))[0];

    start(&mut harness, owning(beat("a", 2), &[kept]));
    let taken = start(&mut harness, beat("b", 3));
    let late = harness.start_commit(("a", 2), ("t", 1 - kept), TRANSACTIONAL);
    assert_eq!(harness.finish(late), Err(StaleMemberEpoch));
    assert_eq!(partitions(&harness.finish(taken)), [1 - kept]);
}

#[test]
fn a_failed_write_fails_the_changes_that_were_made_since() {
    let mut harness = Harness::new(&[("t", 1)]);
    send(&mut harness, join("a"));

    let left = start(&mut harness, beat("a", -1));
    let joined = start(&mut harness, join("b"));
    harness.fail();
    assert!(harness.groups.take_entries().is_empty());
    assert_eq!(harness.finish(left).error_code, CoordinatorNotAvailable.code());
    assert_eq!(harness.finish(joined).error_code, CoordinatorNotAvailable.code());
    assert_eq!(harness.consumer_members(), ["a"]);
    assert_eq!(harness.commit(("a", 2), ("t", 0), PLAIN), Ok(()));
}

#[test]
fn a_failed_removal_of_an_expired_member_is_repeated() {
    let mut harness = Harness::new(&[("t", 1)]);
    send(&mut harness, join("a"));

    harness.now += GroupConfig::default().consumer_session_timeout_ms;
    harness.groups.tick(harness.now);
    harness.fail();
    assert_eq!(harness.consumer_members(), ["a"]);
    harness.wait(1_000);
    assert!(harness.consumer_members().is_empty());
}

#[test]
fn a_member_that_does_not_revoke_is_removed_although_the_first_removal_fails() {
    let mut harness = Harness::new(&[("t", 2)]);
    send(&mut harness, join("a"));
    send(&mut harness, join("b"));
    send(&mut harness, beat("a", 2));

    harness.now += 30_000;
    harness.groups.tick(harness.now);
    harness.fail();
    assert_eq!(send(&mut harness, beat("a", 2)).error_code, 0);
    harness.wait(1_000);
    assert_eq!(harness.consumer_members(), ["b"]);
}

#[test]
fn offset_delete_waits_for_the_departure_that_allows_it() {
    for succeeds in [true, false] {
        let mut harness = Harness::new(&[("t", 1)]);
        send(&mut harness, join("a"));
        harness.commit(("a", 2), ("t", 0), PLAIN).unwrap();

        start(&mut harness, beat("a", -1));
        let (reply, deleted) = Reply::channel();
        harness.groups.delete_offsets(&GROUP.into(), vec![TopicPartition::new("t", 0)], reply);
        let [departure] = <[_; 1]>::try_from(harness.groups.take_entries()).unwrap();
        let appended =
            if succeeds { Ok(harness.log.write(departure.content)) } else { Err(AppendError::Unavailable) };
        harness.groups.appended(departure.then, appended, harness.now);
        assert_eq!(harness.finish(deleted).is_ok(), succeeds);
        assert_eq!(harness.has_offset(), !succeeds);
    }
}

#[test]
fn a_failed_deletion_brings_no_classic_member_back() {
    let (mut harness, joined) = Harness::with_classic_leader();
    let synced = harness.sync(&joined, b"");
    harness.finish(synced);
    let member = MemberIdentity::default().with_member_id(joined.member_id.clone());
    harness.groups.leave(&GROUP.into(), &member, harness.now).unwrap();
    harness.fail();

    harness.start_delete();
    harness.fail();
    assert_eq!(harness.classic_heartbeat(&joined), Err(UnknownMemberId));
    let deleted = harness.start_delete();
    assert_eq!(harness.finish(deleted), Ok(()));
}

#[test]
fn offsets_without_members_expire_by_their_commit_time_after_a_failover() {
    let mut harness = Harness::new(&[("t", 1)]);
    harness.commit(MANUAL, ("t", 0), PLAIN).unwrap();
    harness.now += GroupConfig::default().offsets_retention_ms;
    harness.reload();
    harness.wait(GroupConfig::default().offsets_retention_check_interval_ms);
    assert!(!harness.has_offset());
}

#[test]
fn a_failed_first_write_of_a_share_group_leaves_its_id_to_others() {
    let mut harness = Harness::new(&[("t", 1)]);
    harness.commit(MANUAL, ("t", 0), PLAIN).unwrap();
    let (reply, deleted) = Reply::channel();
    harness.groups.delete_offsets(&GROUP.into(), vec![TopicPartition::new("t", 0)], reply);
    harness.finish(deleted).unwrap();

    let request = ShareGroupHeartbeatRequest::default()
        .with_group_id(StrBytes::from(GROUP).into())
        .with_member_id("a".into())
        .with_subscribed_topic_names(Some(vec![StrBytes::from("missing").into()]));
    let (reply, joined) = Reply::channel();
    harness.groups.share_heartbeat(ShareHeartbeat { request, client: Client::default(), reply }, harness.now);
    harness.fail();
    assert_eq!(harness.finish(joined).error_code, CoordinatorNotAvailable.code());
    assert_eq!(harness.commit(MANUAL, ("t", 0), PLAIN), Ok(()));
}

#[test]
fn a_share_group_is_joined_after_the_persister_has_failed_its_deletion() {
    let mut harness = Harness::new(&[("t", 1)]);
    let heartbeat = |harness: &mut Harness, epoch| {
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(StrBytes::from(GROUP).into())
            .with_member_id("a".into())
            .with_member_epoch(epoch)
            .with_subscribed_topic_names(Some(vec![StrBytes::from("t").into()]));
        let (reply, response) = Reply::channel();
        harness
            .groups
            .share_heartbeat(ShareHeartbeat { request, client: Client::default(), reply }, harness.now);
        response
    };
    let persist = |harness: &mut Harness, outcome| {
        harness.wait(0);
        let request = harness.groups.take_persister_requests().remove(0);
        harness.groups.returned(request, outcome, harness.now);
    };
    let joined = heartbeat(&mut harness, 0);
    persist(&mut harness, Ok(()));
    harness.finish(joined);
    let left = heartbeat(&mut harness, -1);
    harness.finish(left);

    let (reply, deleted) = Reply::channel();
    harness.groups.delete(&GROUP.into(), reply, harness.now);
    let joined = heartbeat(&mut harness, 0);
    persist(&mut harness, Err(CoordinatorNotAvailable));
    assert_eq!(harness.finish(deleted), Err(CoordinatorNotAvailable));
    assert_eq!(harness.finish(joined).error_code, 0);
}

#[test]
fn a_deletion_shares_the_outcome_of_the_last_members_departure() {
    for succeeds in [true, false] {
        let mut harness = Harness::new(&[("t", 1)]);
        send(&mut harness, join("a"));
        harness.commit(("a", 2), ("t", 0), PLAIN).unwrap();

        start(&mut harness, beat("a", -1));
        let deleted = harness.start_delete();
        let repeated = harness.start_delete();
        let mut overtaking = harness.start_commit(MANUAL, ("t", 0), PLAIN);
        assert_eq!(overtaking.try_recv().unwrap(), Err(CoordinatorNotAvailable));
        if !succeeds {
            harness.fail();
        }
        assert_eq!(harness.finish(deleted), if succeeds { Ok(()) } else { Err(CoordinatorNotAvailable) });
        assert_eq!(
            harness.finish(repeated),
            Err(if succeeds { GroupIdNotFound } else { CoordinatorNotAvailable })
        );

        harness.reload();
        assert_eq!(harness.has_offset(), !succeeds);
        assert_eq!(harness.group_types().is_empty(), succeeds);
    }
}

#[test]
fn a_member_that_joins_behind_a_deletion_starts_a_new_group() {
    let mut harness = Harness::new(&[("t", 1)]);
    send(&mut harness, join("a"));
    harness.commit(("a", 2), ("t", 0), PLAIN).unwrap();
    send(&mut harness, beat("a", -1));

    let deleted = harness.start_delete();
    assert_eq!(harness.groups.topics_in_use(&GROUP.into()), Err(GroupIdNotFound));
    let joined = start(&mut harness, join("b"));
    assert_eq!(harness.finish(joined).member_epoch, 2);
    assert_eq!(harness.finish(deleted), Ok(()));

    harness.log.compact();
    harness.reload();
    assert_eq!(harness.consumer_members(), ["b"]);
    assert!(!harness.has_offset());
}

#[test]
fn a_stable_fetch_sees_a_pending_commit_and_shares_its_outcome() {
    for succeeds in [true, false] {
        let mut harness = Harness::new(&[("t", 1)]);
        harness.start_commit(MANUAL, ("t", 0), PLAIN);

        let (reply, mut written) = Reply::channel();
        let read = |groups: &Groups| groups.committed_partitions(&GROUP.into()).len();
        assert_eq!(harness.groups.read_latest_offsets(&GROUP.into(), read, reply), 1);
        assert!(written.try_recv().is_err());
        assert!(!harness.has_offset() && harness.group_types().is_empty());
        if !succeeds {
            harness.fail();
        }
        assert_eq!(harness.finish(written).is_ok(), succeeds);
        assert_eq!(harness.has_offset(), succeeds);
    }
}

#[test]
fn a_failed_first_commit_leaves_no_group() {
    let mut harness = Harness::new(&[("t", 1)]);
    let committed = harness.start_commit(MANUAL, ("t", 0), PLAIN);
    harness.fail();
    assert_eq!(harness.finish(committed), Err(CoordinatorNotAvailable));
    assert_eq!(harness.start_delete().try_recv().unwrap(), Err(GroupIdNotFound));
}

#[test]
fn the_log_and_the_members_get_the_first_assignment_of_a_generation() {
    let (mut harness, joined) = Harness::with_classic_leader();
    harness.sync(&joined, b"first");
    let second = harness.sync(&joined, b"second");
    assert_eq!(harness.finish(second).assignment, b"first"[..]);

    harness.reload();
    let after_failover = harness.sync(&joined, b"third");
    assert_eq!(harness.finish(after_failover).assignment, b"first"[..]);
}

#[test]
fn a_static_member_keeps_its_place_if_its_replacement_is_not_written() {
    let (mut harness, joined) = Harness::with_classic_leader();
    let synced = harness.sync(&joined, b"");
    harness.finish(synced);

    let replaced = harness.join_static();
    assert_eq!(harness.classic_heartbeat(&joined), Err(ResponseError::FencedInstanceId));
    harness.fail();
    assert_eq!(harness.finish(replaced).error_code, CoordinatorNotAvailable.code());
    assert_eq!(harness.classic_heartbeat(&joined), Ok(()));
}

#[test]
fn a_failed_upgrade_leaves_a_classic_group() {
    let (mut harness, joined) = Harness::with_classic_leader();
    let synced = harness.sync(&joined, b"");
    harness.finish(synced);

    let upgraded = start(&mut harness, join("a"));
    harness.fail();
    assert_eq!(harness.finish(upgraded).error_code, CoordinatorNotAvailable.code());
    assert_eq!(harness.group_types(), ["classic"]);
    assert_eq!(harness.classic_heartbeat(&joined), Ok(()));
}

#[test]
fn leave_group_waits_for_the_record_of_the_empty_group() {
    let (mut harness, joined) = Harness::with_classic_leader();
    let member = MemberIdentity::default().with_member_id(joined.member_id);
    harness.groups.leave(&GROUP.into(), &member, harness.now).unwrap();

    let (reply, mut left) = Reply::channel();
    harness.groups.after_changes(&GROUP.into(), reply);
    assert!(left.try_recv().is_err());
    assert_eq!(harness.finish(left), Ok(()));
}

/// Uses a group large enough that its member map spans several tree nodes, so that computing the changes has to skip
/// nodes shared with the committed snapshot. The groups in the randomized tests are too small to cover this.
#[test]
fn the_log_has_every_change_of_a_large_group() {
    let mut harness = Harness::new(&[("t", 50)]);
    harness.configure(|settings| settings.consumer_assignment_interval_ms = 1_000);
    let mut random = StdRng::seed_from_u64(1);
    let describe = |groups: &Groups| groups.describe_consumer_group(&GROUP.into());

    for step in 1..=1_500 {
        let request = if random.random_ratio(3, 4) { join("") } else { beat("", -1) };
        start(&mut harness, request.with_member_id(format!("m{}", random.random_range(0..400)).into()));
        match random.random_range(0..10) {
            0 => harness.fail(),
            1..4 => harness.wait(50),
            _ => {}
        }

        if step % 300 == 0 {
            harness.wait(0);
            harness.wait(0);
            let loaded = harness.log.load(Groups::new(Default::default(), harness.cluster.clone(), 0), 0);
            assert_eq!(describe(&loaded), describe(&harness.groups), "step {step}");
        }
    }
    assert!(harness.consumer_members().len() > 200);
}

#[test]
fn a_member_that_is_being_removed_cannot_commit() {
    for request in [PLAIN, TRANSACTIONAL] {
        let mut harness = Harness::new(&[("t", 1)]);
        let epoch = send(&mut harness, join("a")).member_epoch;
        harness.now += GroupConfig::default().consumer_session_timeout_ms;
        harness.groups.tick(harness.now);
        assert_eq!(harness.commit(("a", epoch), ("t", 0), request), Err(UnknownMemberId));
    }
}

#[test]
fn a_commit_does_not_overtake_an_earlier_offset_deletion() {
    let mut harness = Harness::new(&[("t", 1)]);
    send(&mut harness, join("a"));
    start(&mut harness, beat("a", -1));
    harness.start_delete();
    harness.groups.delete_offsets(&GROUP.into(), vec![TopicPartition::new("t", 0)], Reply::channel().0);
    harness.wait(0);
    let committed = harness.commit(MANUAL, ("t", 0), PLAIN);
    harness.wait(0);
    assert_eq!(harness.has_offset(), committed.is_ok());
}
