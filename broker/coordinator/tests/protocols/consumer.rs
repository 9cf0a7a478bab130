//! Epochs, offset commits and records of consumer groups.

use coordinator::group::{Client, ConsumerHeartbeat, Join, MigrationPolicy};
use coordinator::journal::{Content, CoordinatorShard, Reply};
use kafka_protocol::ResponseError::{
    GroupIdNotFound, IllegalGeneration, InvalidRegularExpression, StaleMemberEpoch, UnsupportedAssignor,
    UnsupportedVersion,
};
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest as Request, ConsumerGroupHeartbeatResponse as Response, JoinGroupRequest,
};
use kafka_protocol::protocol::StrBytes;
use tokio::sync::oneshot::Receiver;
use uuid::Uuid;
use wire::records::group::GroupRecord;

use super::harness::{GROUP, Harness, PLAIN};

pub(super) fn beat(member: &'static str, epoch: i32) -> Request {
    Request::default()
        .with_group_id(StrBytes::from(GROUP).into())
        .with_member_id(member.into())
        .with_member_epoch(epoch)
}

pub(super) fn join(member: &'static str) -> Request {
    let topics = vec![StrBytes::from("t").into()];
    beat(member, 0)
        .with_rebalance_timeout_ms(30_000)
        .with_subscribed_topic_names(Some(topics))
        .with_topic_partitions(Some(Vec::new()))
}

pub(super) fn owning(request: Request, partitions: &[i32]) -> Request {
    let topic =
        TopicPartitions::default().with_topic_id(Uuid::from_u128(1)).with_partitions(partitions.to_vec());
    request.with_topic_partitions(Some(vec![topic]))
}

pub(super) fn start(harness: &mut Harness, request: Request) -> Receiver<Response> {
    let (reply, response) = Reply::channel();
    harness
        .groups
        .consumer_heartbeat(ConsumerHeartbeat { request, client: Client::default(), reply }, harness.now);
    response
}

pub(super) fn send(harness: &mut Harness, request: Request) -> Response {
    let response = start(harness, request);
    harness.finish(response)
}

pub(super) fn partitions(response: &Response) -> Vec<i32> {
    response
        .assignment
        .iter()
        .flat_map(|assignment| &assignment.topic_partitions)
        .flat_map(|topic| topic.partitions.clone())
        .collect()
}

#[test]
fn an_earlier_epoch_commits_only_partitions_that_were_owned_since() {
    let mut harness = Harness::new(&[("t", 2)]);
    assert_eq!(send(&mut harness, join("a")).member_epoch, 2);
    send(&mut harness, join("b"));
    let kept = partitions(&send(&mut harness, beat("a", 2)))[0];
    let moved = 1 - kept;
    assert_eq!(send(&mut harness, owning(beat("a", 2), &[kept])).member_epoch, 3);
    assert_eq!(harness.commit(("a", 2), ("t", moved), PLAIN), Err(StaleMemberEpoch));
    send(&mut harness, beat("b", -1));
    assert_eq!(partitions(&send(&mut harness, beat("a", 3))), [0, 1]);
    for _ in 0..2 {
        assert_eq!(harness.commit(("a", 2), ("t", kept), PLAIN), Ok(()));
        assert_eq!(harness.commit(("a", 2), ("t", kept), (true, 5)), Ok(()));
        assert_eq!(harness.commit(("a", 1), ("t", kept), PLAIN), Err(StaleMemberEpoch));
        assert_eq!(harness.commit(("a", 5), ("t", kept), PLAIN), Err(StaleMemberEpoch));
        assert_eq!(harness.commit(("a", 3), ("t", moved), (true, 6)), Err(StaleMemberEpoch));
        assert_eq!(harness.commit(("a", 3), ("t", moved), (true, 5)), Err(IllegalGeneration));
        assert_eq!(harness.commit(("a", 4), ("t", moved), (false, 8)), Err(UnsupportedVersion));
        harness.reload();
    }
}

#[test]
fn the_error_for_a_missing_group_depends_on_the_version() {
    let mut harness = Harness::new(&[("t", 1)]);
    for (version, error) in [
        ((false, 8), IllegalGeneration),
        (PLAIN, GroupIdNotFound),
        ((true, 5), IllegalGeneration),
        ((true, 6), GroupIdNotFound),
    ] {
        assert_eq!(harness.commit(("a", 1), ("t", 0), version), Err(error));
    }
    assert_eq!(send(&mut harness, beat("a", 1)).error_code, GroupIdNotFound.code());
}

#[test]
fn a_refused_first_heartbeat_changes_no_group() {
    let mut harness = Harness::new(&[("t", 1)]);
    let invalid = || join("a").with_subscribed_topic_regex(Some("(".into()));
    assert_eq!(send(&mut harness, invalid()).error_code, InvalidRegularExpression.code());
    assert_eq!(harness.group_types(), [""; 0]);
    harness.commit(("", -1), ("t", 0), PLAIN).unwrap();
    send(&mut harness, invalid());
    assert_eq!(harness.group_types(), ["classic"]);
}

#[test]
fn a_static_member_returns_without_a_rebalance() {
    let mut harness = Harness::new(&[("t", 2)]);
    let with_instance = |request: Request| request.with_instance_id(Some("one".into()));
    send(&mut harness, with_instance(join("a")));
    send(&mut harness, with_instance(beat("a", -2)));
    let back = send(&mut harness, with_instance(join("b")));
    assert_eq!((back.member_epoch, partitions(&back)), (2, vec![0, 1]));
}

#[test]
fn a_member_gets_its_assignment_once_from_a_coordinator_that_lost_its_revocation() {
    let mut harness = Harness::new(&[("t", 2)]);
    send(&mut harness, join("a"));
    let snapshot = harness.log.clone();
    send(&mut harness, join("b"));
    let revoked = send(&mut harness, beat("a", 2));
    assert_eq!((revoked.member_epoch, partitions(&revoked).len()), (2, 1));

    harness.log = snapshot;
    harness.reload();
    assert_eq!(partitions(&send(&mut harness, beat("a", 2))), [0, 1]);
    assert_eq!(send(&mut harness, beat("a", 2)).assignment, None);
}

#[test]
fn each_revocation_has_the_whole_rebalance_timeout() {
    let mut harness = Harness::new(&[("t", 4)]);
    send(&mut harness, join("a"));
    send(&mut harness, join("b"));
    let kept = partitions(&send(&mut harness, beat("a", 2)));
    harness.wait(20_000);
    send(&mut harness, join("c"));
    send(&mut harness, join("d"));
    let kept = partitions(&send(&mut harness, owning(beat("a", 2), &kept)));
    assert_eq!(kept.len(), 1);
    harness.wait(20_000);
    assert_eq!(send(&mut harness, owning(beat("a", 2), &kept)).error_code, 0);
}

#[test]
fn the_assignment_interval_batches_joins() {
    let mut harness = Harness::new(&[("t", 2)]);
    harness.configure(|settings| settings.consumer_assignment_interval_ms = 1_000);
    send(&mut harness, join("a"));
    assert_eq!(send(&mut harness, join("b")).member_epoch, 2);
    harness.wait(1_000);
    assert_eq!(send(&mut harness, beat("b", 2)).member_epoch, 3);
}

#[test]
fn members_are_written_in_the_encoding_that_every_broker_reads() {
    // `tags` is the expected end of the member record. Kafka's encoding has a tagged field with null classic
    // metadata; the encoding of Plimsoll's first release has no tagged fields.
    for (has_first_release, tags, stable) in [(false, &[1, 0, 1, 0][..], 0), (true, &[0, 0][..], 1)] {
        let mut harness = Harness::new(&[("t", 1)]);
        harness.configure(|settings| settings.has_first_release_brokers = has_first_release);
        start(&mut harness, join("a"));
        let Content::Records(_, records) = harness.groups.take_entries().remove(0).content else {
            panic!("no records")
        };
        let mut checked = 0;
        for record in records {
            match GroupRecord::decode(&record.key, record.value.as_deref()).unwrap().unwrap() {
                GroupRecord::ConsumerGroupMemberMetadata(..) => {
                    assert!(record.value.unwrap().ends_with(tags))
                }
                GroupRecord::ConsumerGroupCurrentMemberAssignment(_, value) => {
                    assert_eq!(value.unwrap().state, stable)
                }
                _ => continue,
            }
            checked += 1;
        }
        assert_eq!(checked, 2);
    }
}

#[test]
fn only_the_configured_assignors_are_used_and_the_first_is_the_default() {
    let mut harness = Harness::new(&[("t", 2)]);
    harness.configure(|settings| settings.consumer_assignors = vec!["range"]);
    let refused = send(&mut harness, join("a").with_server_assignor(Some("uniform".into())));
    assert_eq!(refused.error_code, UnsupportedAssignor.code());
    assert_eq!(partitions(&send(&mut harness, join("a"))), [0, 1]);
    assert_eq!(&*harness.groups.describe_consumer_group(&GROUP.into()).unwrap().assignor_name, "range");
}

/// Joins with the classic protocol and a subscription to `t`, and returns the error code.
fn join_classic(harness: &mut Harness) -> i16 {
    let subscription = b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff";
    let protocol =
        JoinGroupRequestProtocol::default().with_name("range".into()).with_metadata(subscription[..].into());
    let request = JoinGroupRequest::default()
        .with_group_id(StrBytes::from(GROUP).into())
        .with_session_timeout_ms(30_000)
        .with_rebalance_timeout_ms(30_000)
        .with_protocol_type("consumer".into())
        .with_protocols(vec![protocol]);
    let join = Join { request, client: Client::default(), takes_id_first: false, can_skip_assignment: false };
    let (reply, response) = Reply::channel();
    harness.groups.join(join, reply, harness.now);
    harness.wait(3_000);
    harness.finish(response).error_code
}

#[test]
fn the_migration_policy_decides_which_conversions_happen() {
    for (policy, after_upgrade, after_downgrade) in [
        (MigrationPolicy::Bidirectional, "consumer", "classic"),
        (MigrationPolicy::Upgrade, "consumer", "consumer"),
        (MigrationPolicy::Downgrade, "classic", "classic"),
        (MigrationPolicy::Disabled, "classic", "consumer"),
    ] {
        let new = || {
            let harness = Harness::new(&[("t", 2)]);
            harness.configure(|settings| settings.migration_policy = policy);
            harness
        };
        let mut harness = new();
        assert_eq!(join_classic(&mut harness), 0);
        let is_refused = send(&mut harness, join("a")).error_code == GroupIdNotFound.code();
        assert_eq!((&*harness.group_types()[0], is_refused), (after_upgrade, after_upgrade == "classic"));

        let mut harness = new();
        send(&mut harness, join("a"));
        assert_eq!(join_classic(&mut harness) != 0, policy == MigrationPolicy::Disabled);
        send(&mut harness, beat("a", -1));
        assert_eq!(harness.group_types(), [after_downgrade], "{policy:?}");
    }
}
