//! Tests how the ways to free disk space are sized and ranked, given snapshots of a cluster's state.

use super::usage::{CompactionGain, SegmentUsage};
use super::*;

const MIB: u64 = 1 << 20;

/// A replica of broker 0 in `/d` whose segments have 100 records and 10 MiB each.
fn replica(topic: &str, partition: i32, segments: i64) -> ReplicaUsage {
    let segment = |index| SegmentUsage {
        next_offset: index * 100,
        size_bytes: 10 * MIB,
        disk_bytes: 10 * MIB,
        inodes: 3,
        ..SegmentUsage::default()
    };
    ReplicaUsage {
        directory: "/d".into(),
        topic: topic.to_owned(),
        partition,
        deletes: true,
        high_watermark: segments * 100,
        segments: (1..=segments).map(segment).collect(),
        ..ReplicaUsage::default()
    }
}

/// A cluster whose leaders have the same records as `replicas`.
fn cluster(replicas: Vec<ReplicaUsage>) -> (Snapshot, Inventory) {
    let mut inventory = Inventory::default();
    replicas.iter().for_each(|it| inventory.insert(it.name(), it.start_offset..it.high_watermark, &[]));
    let assignments = replicas.iter().map(|it| (it.name(), vec![BrokerId(0)])).collect();
    let middles =
        replicas.iter().map(|it| (it.name(), middle(&(it.start_offset..it.high_watermark)))).collect();
    (Snapshot { assignments, replicas, middles, ..Snapshot::default() }, inventory)
}

fn advise((snapshot, inventory): &(Snapshot, Inventory), is_saturated: bool, missing_mib: u64) -> Advice {
    let need = Need { is_saturated, missing: Freed::bytes(missing_mib * MIB), deleted_bytes: 0 };
    snapshot.advise(inventory, Path::new("/d"), need)
}

/// The risk, the freed MiB and the deleted records of each remedy.
fn summary(cluster: &(Snapshot, Inventory), is_saturated: bool, missing_mib: u64) -> Vec<(Risk, u64, u64)> {
    let remedies = advise(cluster, is_saturated, missing_mib).remedies.into_iter();
    remedies.map(|it| (it.risk, it.freed.bytes / MIB, it.loss(&cluster.1).records_max().unwrap())).collect()
}

fn t(partition: i32) -> TopicPartition {
    TopicPartition::new("t", partition)
}

#[test]
fn trims_of_other_partitions_are_not_united() {
    let trim = |partition| {
        let remedies = advise(&cluster(vec![replica("t", partition, 8)]), true, 4).remedies;
        remedies.into_iter().find(|it| it.risk == Risk::OldestRecords).unwrap()
    };
    assert!(trim(0).absorb(&trim(0)) && !trim(0).absorb(&trim(1)));
}

#[test]
fn the_consumed_part_of_a_small_segment_is_offered() {
    let mut small = replica("t", 0, 1);
    (small.segments[0].size_bytes, small.positions) = (MIB, vec![(90, MIB / 10 * 9)]);
    let mut cluster = cluster(vec![small]);
    cluster.1.insert(t(0), 0..100, &[("reader", 90)]);
    assert_eq!(summary(&cluster, true, 4)[0], (Risk::ConsumedRecords, 0, 90));
}

#[test]
fn trims_have_the_size_of_the_need_and_losses_count_all_brokers() {
    let mut cluster = cluster(vec![replica("t", 0, 8)]);
    cluster.0.assignments.insert(t(1), vec![BrokerId(1)]);
    cluster.0.targets.directories.push(Target {
        broker: BrokerId(1),
        room_bytes: 80 * MIB,
        ..Target::default()
    });
    cluster.1.insert(t(0), 0..800, &[("fast", 800), ("slow", 150)]);
    cluster.1.insert(t(1), 0..600, &[("fast", 600)]);

    let expected = [
        (Risk::Lossless, 80, 0),
        (Risk::ConsumedRecords, 10, 100),
        (Risk::OldestRecords, 20, 200),
        (Risk::AllRecords, 80, 800),
        (Risk::WholeTopic, 80, 1400),
    ];
    assert_eq!(summary(&cluster, true, 12), expected);
    let deletion = advise(&cluster, true, 12).remedies.pop().unwrap().loss(&cluster.1);
    assert_eq!(Vec::from_iter(deletion.unread()), [("slow", 650 + 600)]);
}

#[test]
fn within_one_risk_the_smallest_loss_goes_first() {
    let mut dense = replica("dense", 0, 4);
    dense.segments.iter_mut().for_each(|segment| segment.next_offset *= 50);
    dense.high_watermark *= 50;
    let remedies = advise(&cluster(vec![dense, replica("sparse", 0, 2)]), true, 4).remedies;
    assert_eq!(Vec::from_iter(remedies.iter().map(|it| it.topic.as_str())), ["sparse", "dense"].repeat(3));
}

#[test]
fn a_replica_that_fell_behind_costs_only_its_own_oldest_records() {
    let mut cluster = cluster(vec![replica("t", 0, 2)]);
    cluster.1.insert(t(0), 0..5000, &[]);

    let expected =
        [(Risk::OldestRecords, 10, 100), (Risk::AllRecords, 20, 200), (Risk::WholeTopic, 20, 5000)];
    assert_eq!(summary(&cluster, true, 6), expected);
    assert!(matches!(
        &advise(&cluster, true, 6).remedies[0].action,
        Action::Trim(Trim { lasting: None, .. })
    ));
}

#[test]
fn a_follower_with_an_old_high_watermark_is_trimmed_like_any_other() {
    let mut cluster = cluster(vec![replica("t", 0, 4)]);
    let expected = summary(&cluster, true, 6);
    cluster.0.replicas[0].high_watermark = 0;
    assert_eq!(summary(&cluster, true, 6), expected);
}

#[test]
fn a_trim_through_remote_storage_or_beyond_half_of_a_log_risks_all_records() {
    let mut tiered = ReplicaUsage { is_tiered: true, local_start_offset: Some(5000), ..replica("t", 0, 4) };
    tiered.segments.iter_mut().for_each(|segment| segment.next_offset += 5000);
    tiered.high_watermark += 5000;
    let mut tiered = cluster(vec![tiered]);
    tiered.1.insert(t(0), 0..5400, &[("group", 5400)]);
    assert_eq!(summary(&tiered, false, 6)[0], (Risk::AllRecords, 10, 5100));

    let plain = summary(&cluster(vec![replica("t", 0, 4)]), false, 20);
    assert_eq!(plain[..2], [(Risk::OldestRecords, 20, 200), (Risk::AllRecords, 30, 300)]);
}

#[test]
fn records_count_as_consumed_only_if_every_coordinator_responded() {
    let mut cluster = cluster(vec![replica("t", 0, 4)]);
    cluster.1.insert(t(0), 0..400, &[("group", 400)]);
    cluster.1.add_unknown_groups("broker 2", "it is down");
    let remedies = advise(&cluster, true, 4).remedies;
    assert_eq!(remedies.len(), 3);
    assert!(
        remedies
            .iter()
            .all(|it| it.risk > Risk::ConsumedRecords && it.loss(&cluster.1).is_unread_incomplete())
    );
}

#[test]
fn part_of_a_segment_is_freed_only_in_a_saturated_directory() {
    let mut cluster = cluster(vec![ReplicaUsage { positions: vec![(50, 9 * MIB)], ..replica("t", 0, 1) }]);
    assert_eq!(summary(&cluster, false, 2)[0], (Risk::AllRecords, 10, 100));
    assert_eq!(summary(&cluster, true, 2)[0], (Risk::OldestRecords, 9, 50));
    let wanted = SplitQuery { partition: "t-0".into(), offsets: 0..50, position_min: 3 * MIB };
    assert_eq!(advise(&cluster, true, 2).wanted_splits, [wanted]);

    cluster.0.replicas[0].positions.push((7, 3 * MIB));
    assert_eq!(summary(&cluster, true, 2)[0], (Risk::OldestRecords, 3, 7));
}

#[test]
fn a_replica_that_lags_behind_a_trim_is_work_under_way() {
    let mut cluster = cluster(vec![replica("t", 0, 8)]);
    cluster.1.insert(t(0), 200..800, &[]);
    assert_eq!(advise(&cluster, true, 6).work, [Work::new(WorkKind::Trim, "t", 20 * MIB)]);
    assert_eq!(summary(&cluster, true, 6)[0], (Risk::OldestRecords, 10, 100));
}

#[test]
fn a_compacted_topic_gets_compaction_and_an_internal_one_gets_nothing() {
    let compaction = Some(CompactionGain { bytes: 25 * MIB, is_lower_bound: false });
    let compacted = ReplicaUsage { deletes: false, compacts: true, compaction, ..replica("t", 0, 4) };
    let mut cluster = cluster(vec![compacted, replica("__consumer_offsets", 0, 9)]);
    cluster.1.insert(t(0), 0..400, &[("group", 400)]);

    let expected =
        [(Risk::SupersededRecords, 25, 400), (Risk::AllRecords, 10, 100), (Risk::WholeTopic, 40, 400)];
    assert_eq!(summary(&cluster, false, 6), expected);
    assert_eq!(
        advise(&cluster, false, 6).notes,
        [Note::NoRoomElsewhere, Note::OnlyCompacted("t".to_owned())]
    );
    assert_eq!(advise(&cluster, true, 6).work, [Work::new(WorkKind::Compaction, "t", 25 * MIB)]);
}

#[test]
fn a_tiny_segment_does_not_announce_a_compaction_for_which_the_others_are_too_large() {
    let compaction = Some(CompactionGain { bytes: 5 * MIB, is_lower_bound: false });
    let mut compacted = ReplicaUsage {
        deletes: false,
        compacts: true,
        compaction,
        split_bytes_max: Some(2 * MIB),
        ..replica("t", 0, 4)
    };
    compacted.segments[3].size_bytes = 1000;
    assert_eq!(advise(&cluster(vec![compacted]), true, 6).work, []);
}

#[test]
fn moves_include_the_smallest_that_is_enough_and_need_room_for_the_largest_replica() {
    let mut cluster =
        cluster((0..9).map(|partition| replica("t", partition, i64::from(partition) + 1)).collect());
    cluster.0.targets.directories.push(Target {
        broker: BrokerId(1),
        room_bytes: 500 * MIB,
        ..Target::default()
    });
    let moved_mib = |cluster: &(Snapshot, Inventory)| {
        let moves = summary(cluster, true, 12).into_iter().filter(|it| it.0 == Risk::Lossless);
        Vec::from_iter(moves.map(|it| it.1))
    };
    assert_eq!(moved_mib(&cluster), [90, 80, 70, 60, 20]);

    cluster.0.largest_bytes = [(t(1), 501 * MIB), (t(8), 501 * MIB)].into();
    assert_eq!(moved_mib(&cluster), [80, 70, 60, 50, 30]);

    cluster.0.replicas.truncate(1);
    cluster.0.replicas[0].other_bytes = 4096;
    assert_eq!(moved_mib(&cluster), [10]);
    cluster.0.replicas[0].segments[0].is_expired = true;
    assert!(moved_mib(&cluster).is_empty());
}

#[test]
fn a_topic_is_not_deleted_for_segments_that_are_already_trimmed() {
    let trimmed = |start_offset| cluster(vec![ReplicaUsage { start_offset, ..replica("t", 0, 4) }]);
    assert_eq!(summary(&trimmed(300), false, 6).pop(), Some((Risk::WholeTopic, 10, 100)));
    assert_eq!(summary(&trimmed(400), false, 6), []);
}
