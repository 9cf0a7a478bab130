//! Tests loading coordinator records captured from Apache Kafka and from Plimsoll's first release. The workload that
//! produced them is `system-tests/compat/CoordinatorRecords.java`, and
//! `system-tests/compat/kafka-coordinator-records` captures the Kafka records.

use coordinator::group::{Groups, Topics};
use coordinator::journal::{Content, CoordinatorShard, Record};
use coordinator::share::ShareStates;
use wire::ids::{Offset, TopicId, TopicPartition};
use wire::records::group::{GroupRecord, ObsoleteGroupRecord};
use wire::records::share_state::{SharePartitionKey, ShareStateRecord};
use wire::records::streams_group::StreamsGroupRecord;

use super::harness::Harness;

const KAFKA_3_9: &str = include_str!("recorded/kafka-3.9.1.txt");
const KAFKA_4_4: &str = include_str!("recorded/kafka-4.4.0.txt");
/// Records in the encoding of Plimsoll's first release.
const PLIMSOLL: &str = include_str!("recorded/plimsoll-first-encoding.txt");

fn records(recorded: &'static str, topic: &'static str) -> impl Iterator<Item = (Offset, Record)> {
    let bytes = |hex: &str| {
        (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
    };
    let lines = recorded.lines().filter_map(move |line| line.strip_prefix(topic)?.trim().split_once(' '));
    (0..).map(Offset).zip(
        lines
            .map(move |(key, value)| Record { key: bytes(key), value: (value != "-").then(|| bytes(value)) }),
    )
}

fn load(recorded: &'static str) -> Groups {
    let Harness { cluster, mut groups, now, .. } = Harness::new(&[]);
    for (at, record) in records(recorded, "__consumer_offsets") {
        let (key, value) = (&record.key, record.value.as_deref());
        let is_known = GroupRecord::decode(key, value).unwrap().is_some()
            || StreamsGroupRecord::decode(key, value).unwrap().is_some()
            || ObsoleteGroupRecord::decode(key, value).unwrap().is_some();
        assert!(is_known, "{record:?}");
        // Create each topic that an offset record refers to, because offsets with unknown topic ids are ignored.
        if let Some(GroupRecord::OffsetCommit(key, Some(value))) = GroupRecord::decode(key, value).unwrap()
            && value.topic_id != TopicId::default()
            && cluster.by_id(value.topic_id).is_none()
        {
            cluster.insert(value.topic_id, key.topic.as_str(), 2);
        }
        groups.replay(record, at, None, now);
    }
    groups.loaded(now);
    groups
}

/// Checks that exactly these groups exist, with these types, and that all are stable.
fn check_groups(groups: &Groups, expected: &[(&'static str, &str)]) {
    let listed: Vec<_> = groups.list().collect();
    let found: Vec<_> =
        listed.iter().map(|group| (group.group_id.as_str(), group.group_type.as_str())).collect();
    assert_eq!(found, expected);
    assert!(listed.iter().all(|group| group.group_state.as_str() == "Stable"), "{listed:?}");
    for (id, _) in expected.iter().filter(|(_, kind)| ["classic", "consumer"].contains(kind)) {
        let offset =
            groups.committed_offset(&(*id).into(), &TopicPartition::new("orders", 0), true).unwrap().unwrap();
        assert_eq!((offset.offset, offset.metadata.as_str()), (Offset(3), "note"));
    }
}

/// Returns each member's type (0 for classic), number of topics subscribed by name, and subscription regex.
fn members(groups: &Groups, id: &'static str) -> Vec<(i8, usize, String)> {
    let members = groups.describe_consumer_group(&id.into()).unwrap().members.into_iter();
    let mut members: Vec<_> = members
        .map(|member| {
            (
                member.member_type,
                member.subscribed_topic_names.len(),
                member.subscribed_topic_regex.unwrap().to_string(),
            )
        })
        .collect();
    members.sort();
    members
}

#[test]
fn the_groups_of_kafka_3_9_load_and_their_obsolete_record_is_deleted() {
    let mut groups = load(KAFKA_3_9);
    check_groups(&groups, &[("classic", "classic"), ("consumer", "consumer")]);
    assert_eq!(members(&groups, "consumer"), [(1, 1, String::new())]);
    let tombstone = Record { key: b"\0\x04\0\x08consumer".to_vec(), value: None };
    let written: Vec<_> = groups.take_entries().into_iter().map(|entry| entry.content).collect();
    assert_eq!(written, [Content::Records(None, vec![tombstone])]);
}

#[test]
fn consumer_and_share_groups_load_in_both_encodings() {
    let common = [
        ("classic", "classic"),
        ("consumer", "consumer"),
        ("mixed", "consumer"),
        ("regex", "consumer"),
        ("share", "share"),
    ];
    for (recorded, more, complete_count) in
        [(KAFKA_4_4, &[("streams", "streams")][..], 3), (PLIMSOLL, &[], -1)]
    {
        let groups = load(recorded);
        check_groups(&groups, &[&common[..], more].concat());
        assert_eq!(members(&groups, "regex"), [(1, 0, "ord.*".to_owned())]);
        assert_eq!(members(&groups, "mixed"), [(0, 1, String::new()), (1, 1, String::new())]);

        let mut states = ShareStates::default();
        for (at, record) in records(recorded, "__share_group_state") {
            assert!(ShareStateRecord::decode(&record.key, record.value.as_deref()).unwrap().is_some());
            states.replay(record, at, None, 0);
        }
        let (topic_id, _) = groups.shared_partitions(&"share".into()).unwrap()[0];
        let state =
            states.get(&SharePartitionKey { group_id: "share".into(), topic_id, partition: 0 }).unwrap();
        let accepted = state.batches().into_iter().filter(|batch| batch.delivery_state == 2);
        let accepted: Vec<_> = accepted.map(|batch| (batch.first_offset.0, batch.last_offset.0)).collect();
        assert_eq!((state.start, accepted, state.complete_count), (Offset(0), vec![(1, 3)], complete_count));
    }
}

#[test]
fn a_streams_group_of_kafka_loads_with_its_tasks() {
    let group = load(KAFKA_4_4).describe_streams_group(&"streams".into(), false).unwrap();
    assert_eq!(group.topology.unwrap().subtopologies.unwrap().len(), 2);
    let member = &group.members[0];
    assert_eq!(member.user_endpoint.as_ref().unwrap().port, 7070);
    assert_eq!(member.assignment.active_tasks.iter().map(|ids| ids.partitions.len()).sum::<usize>(), 4);
    assert_eq!(member.assignment, member.target_assignment);
}
