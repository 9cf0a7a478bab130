//! Tests how the ways to free disk space are ranked, given snapshots of a cluster's state.

use super::usage::{CompactionGain, SegmentUsage};
use super::*;

const MIB: u64 = 1 << 20;

/// A replica in `/d` whose segments have 100 records and 10 MiB each.
fn replica(broker: i32, topic: &str, partition: i32, segments: i64) -> ReplicaUsage {
    let segment = |index| SegmentUsage {
        next_offset: index * 100,
        size_bytes: 10 * MIB,
        disk_bytes: 10 * MIB,
        inodes: 3,
        is_removed: false,
    };
    ReplicaUsage {
        broker,
        directory: "/d".into(),
        topic: topic.to_owned(),
        partition,
        deletes: true,
        high_watermark: segments * 100,
        segments: (1..=segments).map(segment).collect(),
        ..ReplicaUsage::default()
    }
}

/// Builds a cluster snapshot with `replicas`, for computing the advice for broker 0.
fn snapshot(replicas: Vec<ReplicaUsage>) -> Snapshot {
    let assignment =
        |it: &ReplicaUsage| (TopicPartition::new(&it.topic, it.partition), vec![BrokerId(it.broker)]);
    Snapshot { assignments: replicas.iter().map(assignment).collect(), replicas, ..Snapshot::default() }
}

fn summary(snapshot: &Snapshot, is_saturated: bool) -> Vec<(Risk, u64, Vec<u64>)> {
    let remedies = snapshot.advise(Path::new("/d"), is_saturated).remedies.into_iter();
    remedies
        .map(|it| (it.risk, it.freed.bytes / MIB, it.unread.iter().map(|it| it.records).collect()))
        .collect()
}

#[test]
fn options_are_ranked_with_their_bytes_and_the_losses_on_all_brokers() {
    let mut snapshot = snapshot(vec![replica(0, "t", 0, 4), replica(1, "t", 1, 6)]);
    snapshot.targets.directories.push(Target {
        broker: BrokerId(1),
        room_bytes: 40 * MIB,
        ..Target::default()
    });
    for (group, partition, offset) in [("fast", 0, 400), ("fast", 1, 600), ("slow", 0, 150)] {
        snapshot.groups.insert(group, "t", partition, offset);
    }
    assert_eq!(
        summary(&snapshot, true),
        [
            (Risk::Lossless, 40, vec![]),
            (Risk::ConsumedRecords, 10, vec![]),
            (Risk::OldestRecords, 20, vec![50 + 400]),
            (Risk::AllRecords, 40, vec![250]),
            (Risk::WholeTopic, 40, vec![250 + 600]),
        ]
    );
}

#[test]
fn records_count_as_consumed_only_if_every_coordinator_responded() {
    let mut snapshot = snapshot(vec![replica(0, "t", 0, 4)]);
    snapshot.groups.insert("group", "t", 0, 400);
    snapshot.groups.is_incomplete = true;
    let remedies = snapshot.advise(Path::new("/d"), true).remedies;
    assert!(
        remedies.len() == 3
            && remedies.iter().all(|it| it.risk > Risk::ConsumedRecords && it.is_unread_incomplete)
    );
}

#[test]
fn part_of_a_segment_is_freed_only_in_a_saturated_directory() {
    let mut snapshot =
        snapshot(vec![ReplicaUsage { positions: vec![(30, 3 * MIB)], ..replica(0, "t", 0, 1) }]);
    snapshot.groups.insert("group", "t", 0, 30);
    assert_eq!(summary(&snapshot, true).first(), Some(&(Risk::ConsumedRecords, 3, vec![])));
    assert_eq!(summary(&snapshot, false).first(), Some(&(Risk::AllRecords, 10, vec![70])));
    assert!(snapshot.advise(Path::new("/d"), true).notes.contains(&Note::LargeSegments("t".to_owned())));
}

#[test]
fn a_compacted_topic_gets_compaction_and_an_internal_one_gets_nothing() {
    let compaction = Some(CompactionGain { bytes: 25 * MIB, is_lower_bound: false });
    let compacted = ReplicaUsage { deletes: false, compacts: true, compaction, ..replica(0, "t", 0, 4) };
    let snapshot = snapshot(vec![compacted, replica(0, "__consumer_offsets", 0, 9)]);
    let advice = snapshot.advise(Path::new("/d"), false);
    let actions: Vec<_> = advice.remedies.iter().map(|it| (it.topic.as_str(), it.action.clone())).collect();
    let retain = Action::Retain { bytes: 20 * MIB, is_only_compacted: true };
    assert_eq!(
        actions,
        [("t", Action::Compact { has_lag: false }), ("t", retain), ("t", Action::DeleteTopic)]
    );
    assert_eq!(advice.notes, [Note::NoRoomElsewhere, Note::OnlyCompacted("t".to_owned())]);
}
