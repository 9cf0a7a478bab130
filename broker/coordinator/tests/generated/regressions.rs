//! Minimized plans that reproduce fixed bugs. Unlike seeds, they stay valid when the generator changes.

use coordinator::share::{AcknowledgeType, DeliveryLimits};

use super::plan::Event::*;
use super::plan::{Component, Event, Health, MemberSetup, PeriodicCommit, Plan, Protocol, Setup, TopicSet};

/// Runs members with these subscriptions, and expects no fault.
fn check(protocol: Protocol, subscriptions: &[TopicSet], events: &[Event]) {
    check_members(&subscriptions.iter().map(|topics| (protocol, *topics)).collect::<Vec<_>>(), events);
}

fn check_members(members: &[(Protocol, TopicSet)], events: &[Event]) {
    let member = |(protocol, topics): &(Protocol, TopicSet)| MemberSetup {
        protocol: *protocol,
        is_static: false,
        topics: *topics,
        repeats_fields: false,
        periodic_commit: PeriodicCommit::Never,
    };
    let setup = Setup {
        members: members.iter().map(member).collect(),
        partitions: [1, 1, 1],
        delays_assignments: true,
        offsets_retention_ms: 604_800_000,
        limits: DeliveryLimits { deliveries_max: 5, in_flight_max: 10, lock_ms: 4_000 },
        has_dead_letter_queue: false,
        group_log: Health::Healthy,
    };
    let faults = super::world::run(&Plan { setup, events: events.to_vec() });
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn share_members_with_different_topics_join_together() {
    check(Protocol::Share, &[0b01, 0b10], &[Set(Component::Persister, Health::Slow), Step(0), Step(1)]);
}

#[test]
fn a_share_group_is_deleted_while_its_partitions_are_initialized() {
    let alter = AlterOffsets { topic: 0, percent: 0 };
    check(Protocol::Share, &[0b01], &[Set(Component::ShareLog, Health::Slow), Step(0), alter, DeleteGroup]);
}

#[test]
fn a_share_member_loses_an_unsubscribed_topic_at_once() {
    check(Protocol::Share, &[0b01], &[Step(0), Subscribe(0, 0b10), Step(0)]);
}

#[test]
fn offset_delete_reads_a_subscription_that_lacks_later_fields() {
    check(Protocol::Classic(1, 0), &[0b01], &[Rounds(6), DeleteOffsets { topic: 1 }]);
}

#[test]
fn a_share_partition_resumes_inside_a_large_batch() {
    let events = [
        Produce { topic: 0, partition: 0, records: 36, gap: 0, poison: None },
        Step(0),
        ShareFetch { member: 0, records_max: 20, is_limit_strict: true },
        Acknowledge(0, AcknowledgeType::Release, 1),
        ChangeLeaders { topic: 0 },
    ];
    check(Protocol::Share, &[0b01], &events);
}

#[test]
fn a_member_that_is_being_removed_cannot_commit() {
    for protocol in [Protocol::Consumer, Protocol::Streams] {
        for commit in [Commit(0), CommitInTransaction(0)] {
            check(
                protocol,
                &[0b01],
                &[Rounds(6), Set(Component::GroupLog, Health::Slow), Wait(11_000), commit],
            );
        }
    }
}

#[test]
fn share_offsets_are_altered_while_their_deletion_waits_for_a_retry() {
    let deletion_fails = [
        Step(0),
        AllLeave,
        Set(Component::Persister, Health::Failing),
        DeleteOffsets { topic: 0 },
        Set(Component::Persister, Health::Healthy),
    ];
    check(
        Protocol::Share,
        &[0b01],
        &[&deletion_fails[..], &[AlterOffsets { topic: 0, percent: 0 }]].concat(),
    );
}

#[test]
fn a_former_group_type_does_not_return_when_its_tombstones_were_refused() {
    let members = [(Protocol::Classic(2, 2), 0b01), (Protocol::Streams, 0b10)];
    let refused =
        [Step(1), Wait(11_000), Set(Component::GroupLog, Health::Failing), Step(0), AllLeave, Step(0)];
    check_members(&members, &refused);
}

#[test]
fn a_commit_to_a_deleted_group_does_not_overtake_an_earlier_offset_deletion() {
    let events = [
        Step(0),
        Set(Component::GroupLog, Health::Slow),
        AllLeave,
        DeleteGroup,
        DeleteOffsets { topic: 0 },
        Complete(Component::GroupLog),
        AlterOffsets { topic: 0, percent: 100 },
    ];
    check(Protocol::Consumer, &[0b01], &events);
}
